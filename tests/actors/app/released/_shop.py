"""The app that wrote the fixtures, and the jobs that they hold.

Never change a name, a signature, a type or a row of `JOBS`: they describe stored data.
"""

import enum
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from uuid import UUID

import attrs
import pydantic

from actors import Backoff, Request, handles
from actors.app import App
from actors.entities import Entity, EntitySettings

RELEASE = "89f4a21d"

WRITTEN = datetime(2020, 6, 3, 13, tzinfo=UTC)
"""The writer's clock ran from June 1, 2020, until shortly before this time."""

DUE = datetime(2119, 1, 1, tzinfo=UTC)
"""When the jobs in the state `delayed` are due."""

LONG_BACKOFF = timedelta(days=99 * 365)
"""The delay before a retry of `sync`, which ends in May 2119."""


class Size(enum.Enum):
    SMALL = 1
    LARGE = 2


@dataclass
class Line:
    item: str
    size: Size
    quantity: int = 1


@attrs.frozen
class Card:
    digits: str


@attrs.frozen
class Voucher:
    code: str


class Address(pydantic.BaseModel):
    city: str
    floor: int = 0


@dataclass
class Checkout(Request[str]):
    label: str
    delay: float
    priority: int


@dataclass
class GetCheckouts(Request[int]):
    pass


@dataclass(frozen=True)
class StoredJob:
    """One call of the job `name`. Its first argument is its label in `JOBS`, and `args` and `kwargs` follow."""

    name: str
    state: str
    args: tuple = ()
    kwargs: dict = field(default_factory=dict)
    priority: int = 0
    delay: float = 0.0
    """In seconds. A job in the state `delayed` instead waits until `DUE`."""
    failures: int = 0
    error: str = ""
    in_outbox: bool = False


VALUES = {
    "text": "größe \0 🙂",
    "numbers": (-(2**63), 1.5, True),
    "data": b"\0\xff",
    "nothing": None,
    "when": datetime(2020, 2, 29, 1, 2, 3, 456789, tzinfo=UTC),
    "day": date(2020, 2, 29),
    "price": Decimal("19.90"),
    "key": UUID(int=7),
    "tags": frozenset({"a", "b"}),
    "lines": {"gift": [Line("tea", Size.LARGE, 2)]},
    "payment": Voucher("SPRING"),
    "address": Address(city="Berlin"),
}

CRASH_ERROR = "3 deliveries have failed, and the process died during the last"

JOBS = {
    "low priority": StoredJob("ship", "waiting", (Line("tea", Size.SMALL),), priority=-5),
    "default priority": StoredJob("ship", "waiting", (Line("rice", Size.LARGE, 3),), {"express": True}),
    "high priority": StoredJob("ship", "waiting", (Line("salt", Size.SMALL),), priority=7),
    "delay elapsed": StoredJob("ship", "waiting", (Line("oil", Size.SMALL),), priority=3, delay=3600),
    "delayed": StoredJob("ship", "delayed", (Line("wine", Size.LARGE),), priority=9),
    "value types": StoredJob("audit.values", "waiting", kwargs=VALUES),
    "variadic": StoredJob("attach", "waiting", (b"one", b"two"), {"width": 3, "height": 4}),
    # Above 4 KiB, the arguments are in the payload store.
    "large": StoredJob("attach", "waiting", (bytes(range(256)) * 17,)),
    # These four were enqueued together, so finished and unfinished jobs share a batch.
    "finished": StoredJob("charge", "finished", (100,)),
    "retrying": StoredJob("charge", "waiting", (200,), failures=2),
    "not retried": StoredJob("charge", "failed", (300,), failures=1, error="DoNotRetry: card expired"),
    "retried by an operator": StoredJob("charge", "waiting", (400,)),
    "out of retries": StoredJob("email", "failed", failures=2, error="ConnectionError: no route to the mail server"),
    "in backoff": StoredJob("sync", "backoff", failures=1),
    # These two were in different sub-channels of two workers, which then shut down.
    "first worker": StoredJob("index", "waiting"),
    "second worker": StoredJob("index", "waiting"),
    "crashed once": StoredJob("backup", "waiting"),
    "failed by crashes": StoredJob("resize", "failed", failures=3, error=CRASH_ERROR),
    # It has crashed as often as the previous one, but no worker has started since.
    "crashed three times": StoredJob("resize", "crashed", failures=3, error=CRASH_ERROR),
    # These three fill their queue, which keeps the next three in the outbox.
    **{f"fills the queue {number}": StoredJob("notify", "waiting") for number in (1, 2, 3)},
    "outbox": StoredJob("notify", "waiting", in_outbox=True),
    "outbox with options": StoredJob("notify", "waiting", priority=4, delay=60, in_outbox=True),
    "outbox delayed": StoredJob("notify", "delayed", in_outbox=True),
}
"""The stored jobs by label. The state is what a worker finds at `WRITTEN`."""

FAILED_TICK = datetime(2020, 6, 2, 1, tzinfo=UTC)
WAITING_TICK = datetime(2020, 6, 3, 1, tzinfo=UTC)
"""The two ticks of `report`. `cleanup` has a record, but has had no tick."""

TICK_ERROR = "ValueError: no sales data"


class Shop:
    """The app, and its `jobs` by name. Every job calls `await run(label, args, kwargs)`; a tick's label is None.

    With `entities=False` it has no `Cart`, as on etcd. With `schedules=False` it has no cron schedules.
    """

    def __init__(self, url, run, *, entities=True, schedules=True):
        self.app = app = App("shop", url, entity_settings=EntitySettings(partitions=2))

        @app.job(concurrency=1)
        async def ship(label: str, line: Line, *, express: bool = False):
            await run(label, (line,), {"express": True} if express else {})

        @app.job(name="audit.values")
        async def audit(
            label: str,
            text: str,
            numbers: tuple[int, float, bool],
            data: bytes,
            nothing: int | None,
            when: datetime,
            day: date,
            price: Decimal,
            key: UUID,
            tags: frozenset[str],
            lines: dict[str, list[Line]],
            payment: Card | Voucher,
            address: Address,
        ):
            values = text, numbers, data, nothing, when, day, price, key, tags, lines, payment, address
            await run(label, (), dict(zip(VALUES, values, strict=True)))

        @app.job
        async def attach(label: str, /, *files: bytes, **sizes: int):
            await run(label, files, sizes)

        # The first retry is immediate, and the second one follows after an hour.
        @app.job(retries=2, backoff=Backoff(0.01, factor=360_000, max=3600))
        async def charge(label: str, cents: int):
            await run(label, (cents,), {})

        async def labeled(label: str):
            await run(label, (), {})

        jobs = (
            *(ship, audit, attach, charge),
            app.job(name="email", retries=1, backoff=Backoff(0.01))(labeled),
            app.job(name="sync", backoff=Backoff(LONG_BACKOFF, max=LONG_BACKOFF))(labeled),
            app.job(name="index")(labeled),
            app.job(name="backup")(labeled),
            app.job(name="resize", retries=0)(labeled),
            notify := app.job(name="notify", capacity=3)(labeled),
        )
        self.jobs = {job.name: job for job in jobs}

        async def tick():
            await run(None, (), {})

        if schedules:
            app.cron("0 3 * * *", name="report", zone="Europe/Berlin")(tick)
            app.cron("0 4 * * *", name="cleanup", catch_up=False, overlap=True)(tick)

        class Cart(Entity[Checkout | GetCheckouts, int]):
            @handles(Checkout)
            def checkout(self, msg):
                self.state += 1
                return self.enqueue(notify.options(delay=msg.delay, priority=msg.priority), msg.label)

            @handles(GetCheckouts)
            def checkouts(self, msg):
                return self.state

        self.cart = app.entity(Cart) if entities else None


app = Shop(None, None).app
"""For `tenure jobs`, which runs no job."""
