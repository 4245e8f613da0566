"""The app that wrote `tests/formats/app-6c548342`."""

from collections import deque
from dataclasses import dataclass
from datetime import date, time
from decimal import Decimal
from enum import Enum
from types import SimpleNamespace
from uuid import UUID
from zoneinfo import ZoneInfo

from pydantic import BaseModel, SecretBytes, SecretStr
from typing_extensions import TypedDict

from actors import Request, handles
from actors.app import App
from actors.entities import Entity, EntitySettings

RELEASE = "6c548342"
PASSWORD = SecretStr("hunter2")
DECADES = 1e9
"""The longest request window, in seconds. The stored replies and results expire in 2052."""
TRACE_ID = int("a" * 32, 16)


class Tier(Enum):
    GOLD = "gold"


class Contact(BaseModel):
    """Without their marks, Pydantic would load all `tags` as strings."""

    tags: list[str | Tier | UUID | date | Decimal]
    visits: dict[str | date, int]
    token: SecretBytes
    calls_at: time
    recent: deque[int]


class Plan(TypedDict):
    seats: int


@dataclass
class Profile:
    password: SecretStr | None = None
    contact: Contact | None = None
    plan: Plan | None = None


PROFILE = Profile(
    PASSWORD,
    Contact(
        tags=["gold", Tier.GOLD, UUID(int=7), date(2020, 6, 1), Decimal("1.10")],
        visits={date(2020, 6, 1): 2},
        token=b"hunter2",
        calls_at=time(9, tzinfo=ZoneInfo("Europe/Berlin")),
        recent=deque([1, 2], maxlen=3),
    ),
    {"seats": 5, "undeclared": [1.5, None, b"\xff"]},
)


@dataclass
class Save(Request[Profile]):
    profile: Profile
    notifies: bool = False


@dataclass
class Load(Request[Profile]):
    pass


@dataclass
class Count(Request[int]):
    pass


def crm(url, run, *, capacity=10, schedule="0 0 1 1 *", **options):
    """Return a new `App` with its parts. Each job awaits `run` with its arguments."""
    app = App("crm", url, entity_settings=EntitySettings(partitions=4, request_window=DECADES), **options)

    async def work(label: str, profile: Profile, password: SecretStr) -> Profile:
        await run(label, profile, password)
        return profile

    made = SimpleNamespace(
        app=app,
        sync=app.job(name="sync", retries=0, keep_result=DECADES, global_concurrency=3)(work),
        notify=app.job(name="notify", capacity=capacity)(work),
        copied=app.job(name="copied")(work),
        rolled_back=app.job(name="rolled_back")(work),
    )

    @app.cron(schedule)
    async def report():
        await run("tick", PROFILE, PASSWORD)

    @app.entity
    class Customer(Entity[Save | Load, Profile]):
        @handles(Save)
        def save(self, msg):
            self.state = msg.profile
            if msg.notifies:
                self.remind("renew", Save(msg.profile), after=DECADES)
                for label in "outbox 1", "outbox 2":
                    self.enqueue(made.notify.options(lock="customer:7"), label, msg.profile, PASSWORD)
            return self.state

        @handles(Load)
        def load(self, msg):
            return self.state

    @app.entity
    class Counter(Entity[Count, int]):
        @handles(Count)
        def count(self, msg):
            self.state += 1
            return self.state

    made.customer, made.counter = app.ref(Customer, "a"), lambda key: app.ref(Counter, key)
    return made
