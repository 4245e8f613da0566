"""The app that wrote `tests/formats/app-182ee1da`."""

from dataclasses import dataclass
from datetime import UTC, datetime
from decimal import Decimal
from types import SimpleNamespace

from actors import Request, handles
from actors.app import App, JobEnded, current_job
from actors.entities import Entity, EntitySettings

RELEASE = "182ee1da"
AMOUNT = Decimal("12.50")
MISSED_TICK = datetime(2021, 1, 1, tzinfo=UTC)
WRITTEN = datetime(2021, 1, 2, tzinfo=UTC)
"""The time at which an operator ran the schedule. The jobs on SQLite are from the following seconds."""
PAST, FUTURE = datetime(2020, 1, 1, tzinfo=UTC), datetime(2119, 1, 1, tzinfo=UTC)
FROM_ENTITY = ["entity 1", "entity 2", "entity 3"]


@dataclass
class Issue(Request[list[str]]):
    pass


@dataclass
class Note:
    text: str


@dataclass
class History(Request[list[str]]):
    pass


def billing(url, run, *, has_schedule=False):
    """Return a new `App` with its parts. Each job awaits `run` with a label and its other argument."""
    app = App("billing", url, entity_settings=EntitySettings(partitions=4))
    notes = app.topic("notes", Note)

    async def work(label: str, data) -> None:
        await run(label, data)

    send, notify = app.job(name="send")(work), app.job(name="notify", capacity=2)(work)

    @app.job
    async def charge() -> Decimal:
        return AMOUNT

    async def report():
        await run(current_job().id, current_job().scheduled_at)

    if has_schedule:
        app.cron("0 0 1 1 *")(report)

    @app.entity
    class Invoice(Entity[Issue | Note | History | JobEnded, list[str]]):
        @handles(Issue)
        def issue(self, msg):
            self.tell(Invoice, "ledger", Note("told"))
            for text in "first", "second":
                self.publish(notes, Note(text))
            self.enqueue(charge)
            return [self.enqueue(notify.options(lock="invoice:7"), label, (1, "é")) for label in FROM_ENTITY]

        @handles(Note)
        def note(self, msg):
            self.state.append(msg.text)
            if msg.text == "publish":
                self.publish(notes, msg)

        @handles(JobEnded)
        def ended(self, msg):
            self.state.append(repr(msg.result(charge)) if msg.name == charge.name else f"{msg.id} {msg.state}")

        @handles(History)
        def history(self, msg):
            return self.state

    invoice, ledger = app.ref(Invoice, "7"), app.ref(Invoice, "ledger")
    return SimpleNamespace(app=app, send=send, notify=notify, invoice=invoice, ledger=ledger)
