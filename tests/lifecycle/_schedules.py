"""Schedule test helpers: recording jobs, an adjustable wall clock and a driver."""

import functools
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import asynccontextmanager
from datetime import UTC, datetime, timedelta

import trio
import trio.testing

from lifecycle import RuntimeConfig, Schedule, ServiceContext, open_runtime


class FakeWallClock:
    """A settable wall clock that advances with the Trio clock."""

    def __init__(self, start: datetime) -> None:
        self.zone = start.tzinfo
        self.start = start.astimezone(UTC)  # local time arithmetic would ignore DST transitions
        self.began = trio.current_time()
        self.steps = timedelta()

    def __call__(self) -> datetime:
        return self.start + timedelta(seconds=trio.current_time() - self.began) + self.steps

    def step(self, **by: float) -> None:
        self.steps += timedelta(**by)


class Job:
    """A job that records its start and end times. The first run takes `first` seconds, later ones `seconds`."""

    def __init__(self, seconds: float = 0.0, *, first: float | None = None, wall: FakeWallClock | None = None) -> None:
        self.seconds = seconds
        self.first = first
        self.wall = wall
        self.began = trio.current_time()
        self.starts: list[float] = []
        self.ends: list[float] = []
        self.times: list[str] = []
        self.active = 0
        self.most = 0

    async def __call__(self) -> object:
        takes = self.seconds if self.first is None or self.starts else self.first
        self.starts.append(trio.current_time() - self.began)
        if self.wall is not None:
            self.times.append(f"{self.wall().astimezone(self.wall.zone):%d %H:%M:%S}")
        self.active += 1
        self.most = max(self.most, self.active)
        try:
            await trio.sleep(takes)
        finally:
            self.active -= 1
            self.ends.append(trio.current_time() - self.began)
        return None


async def fails() -> None:
    raise ValueError("planted")


@asynccontextmanager
async def running_schedule(schedule: Schedule) -> AsyncGenerator[Schedule]:
    """Run the schedule for the duration of the block."""
    async with trio.open_nursery() as nursery:
        nursery.start_soon(schedule.run)
        yield schedule
        nursery.cancel_scope.cancel()


@asynccontextmanager
async def component() -> AsyncGenerator[ServiceContext]:
    """Yield a runtime component, leaving injected failures for the test to inspect."""
    try:
        async with open_runtime(RuntimeConfig(signals=False, on_poison="degrade")) as context:
            yield context.component("schedules")
    except* ValueError:
        pass


def run_on_virtual_clock(simulated: Callable[[], Awaitable[None]]) -> None:
    """Run one property test example in a new Trio run with a virtual clock."""
    trio.run(simulated, clock=trio.testing.MockClock(autojump_threshold=0))


def virtual(test: Callable[..., Awaitable[None]]) -> Callable[..., None]:
    """Run the test on an autojumping virtual clock that starts at 0."""

    @functools.wraps(test)
    def run(**fixtures: object) -> None:
        run_on_virtual_clock(functools.partial(test, **fixtures))

    return run


def jump(seconds: float) -> None:
    """Simulate an event loop stall."""
    clock = trio.lowlevel.current_clock()
    assert isinstance(clock, trio.testing.MockClock)
    clock.jump(seconds)


def utc(*fields: int) -> datetime:
    return datetime(*fields, tzinfo=UTC)  # type: ignore[misc, arg-type]
