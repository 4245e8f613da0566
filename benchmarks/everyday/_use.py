"""One use with its two implementations, and the event loops on which those run."""

import asyncio
import tempfile
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import attrs
import trio

from actors import System, aio, open_system
from benchmarks._common._harness import Case, CaseFailed, Sample, Stopwatch

type Side = Callable[[Stopwatch, int], None]
"""Does the work for a size, times its essential part, and checks its result."""
type SystemBody = Callable[[System, Stopwatch, int], Awaitable[None]]


@attrs.frozen
class Use:
    """A task that is written twice. `size` is a number of operations or of bytes, which `--scale` multiplies."""

    name: str
    description: str
    size: int
    tenure: Side
    plain: Side
    target: float | None = None

    def cases(self) -> list[Case]:
        """Return its cases, `tenure.NAME` and `plain.NAME`."""
        sides = {"tenure": self.tenure, "plain": self.plain}
        return [Case(f"{who}.{self.name}", self.name, self.size, partial(sample, side)) for who, side in sides.items()]


def sample(side: Side, size: int) -> Sample:
    """Run one side of a use."""
    side(watch := Stopwatch(), size)
    return Sample(size, watch.wall, watch.cpu)


def on_asyncio(body: Callable[[Stopwatch, int], Awaitable[None]]) -> Side:
    """Give each run a new asyncio loop."""
    return lambda watch, size: asyncio.run(body(watch, size))


def on_trio(body: Callable[[Stopwatch, int], Awaitable[None]]) -> Side:
    """Give each run a new Trio loop."""
    return partial(trio.run, body)


def in_system(body: SystemBody) -> Side:
    """Give each run a new system on Trio."""
    return on_trio(partial(_with_system, open_system, body))


def in_guest_system(body: SystemBody) -> Side:
    """Give each run a new system inside an asyncio program."""
    return on_asyncio(partial(_with_system, aio.open_system, body))


async def _with_system(opener: Callable, body: SystemBody, watch: Stopwatch, size: int) -> None:
    async with opener() as system:
        await body(system, watch, size)


@contextmanager
def new_folder() -> Iterator[Path]:
    """Create a folder in `TMPDIR` for the duration of a block."""
    with tempfile.TemporaryDirectory(prefix="tenure-") as name:
        yield Path(name)


def expect(found: object, expected: object) -> None:
    """Raise `CaseFailed` for a wrong result, whose time would mean nothing."""
    if found != expected:
        raise CaseFailed(f"the result is {found!r:.200}, but it must be {expected!r:.200}")
