"""Replay a recording of file operations to generate the states that a power loss could leave."""

import random
from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path
from typing import final

import attrs

lazy from lifecycle import FileLayer

from ._crash_point import CrashPoint
from ._memory_files import Change, MemoryFiles, Synced
lazy from ._disk import Disk


@attrs.frozen
class Begun:
    """The event after which recovery may return `value`."""

    value: object


@attrs.frozen
class Acknowledged:
    """The event after which recovery must return `value` or a later one."""

    value: object


@attrs.frozen
class Called:
    """A file system change, with a description of the call that made it."""

    change: Change
    call: str


type Event = Begun | Acknowledged | Called


@final
@attrs.frozen
class CutState:
    """A crash state: the files left by a power loss, and the values that had been begun and acknowledged."""

    number: int
    """The position in the iteration, starting at 1."""
    after: int
    """The number of modifying calls that had started."""
    call: str
    """A description of the last such call, or an empty string."""
    begun: tuple[object, ...]
    """All values that had been begun, in order."""
    acknowledged: tuple[object, ...]
    """All values that had been acknowledged, in order."""
    lost: tuple[str, ...]
    """Descriptions of the changes that were lost."""
    _files: tuple[tuple[Path, bytes, int], ...] = attrs.field(alias="files", repr=False)
    _directories: tuple[Path, ...] = attrs.field(alias="directories", repr=False)
    _durable: int = attrs.field(alias="durable", default=0, repr=False)
    """The index in `begun` of the write that was acknowledged last. A later write may have an equal value."""

    @property
    def files(self) -> Mapping[Path, bytes]:
        """The content of each file."""
        return {path: content for path, content, _ in self._files}

    @property
    def possible(self) -> tuple[object, ...]:
        """The valid results for a single replaced value: the last acknowledged one (or None), and any begun later."""
        return self.begun[self._durable :] if self.acknowledged else (None, *self.begun)

    def layer(self) -> FileLayer:
        """Return a new in-memory copy of the files, which recovery may modify."""
        return MemoryFiles(self._files, self._directories)


@final
class CutStates:
    """A reusable iterable of the crash states that a power loss could leave."""

    def __init__(self, new_disk: Callable[[], Disk], events: Iterable[Event], seed: int, limit: int) -> None:
        self.seed = seed
        self.limit = limit
        self._new_disk = new_disk
        self._events = tuple(events)
        self._counts = [moment.count() for moment, _ in self._crash_points()]

    def __repr__(self) -> str:
        kind = "all" if self.exhaustive else f"by seed {self.seed}, {self.limit} of"
        return f"<CutStates {kind} {self.total}>"

    @property
    def total(self) -> int:
        """The number of states, including duplicates. For very large counts, an upper bound."""
        return sum(self._counts)

    @property
    def exhaustive(self) -> bool:
        """Whether iteration yields every state, as opposed to a reproducible sample of up to `limit`."""
        return self.total <= self.limit

    def __iter__(self) -> Iterator[CutState]:
        rng = random.Random(self.seed)
        shares = self._counts if self.exhaustive else _shares(self._counts, self.limit, rng)
        seen: set[int] = set()
        number = 0
        for (moment, history), share, count in zip(self._crash_points(), shares, self._counts, strict=True):
            images = moment.enumerate_all() if share >= count else moment.sample(share, rng) if share else ()
            for image in images:
                key = hash((len(history.begun), len(history.acknowledged), image.files, image.directories))
                if key not in seen:
                    seen.add(key)
                    number += 1
                    yield attrs.evolve(
                        history, number=number, lost=image.lost, files=image.files, directories=image.directories
                    )

    def _crash_points(self) -> Iterator[tuple[CrashPoint, CutState]]:
        """Yield each point at which a power loss can leave a state that no later one can, and the history up to it.

        Writes only add possible states, so it is enough to stop before each sync, `begin` and `acknowledge`.
        """
        disk = self._new_disk()
        history = CutState(0, after=0, call="", begun=(), acknowledged=(), lost=(), files=(), directories=())
        for event in self._events:
            if not isinstance(event, Called) or isinstance(event.change, Synced):
                yield CrashPoint(disk), history
            match event:
                case Called(change, call):
                    disk.apply(change, call)
                    history = attrs.evolve(history, after=history.after + 1, call=call)
                case Begun(value):
                    history = attrs.evolve(history, begun=(*history.begun, value))
                case Acknowledged(value):
                    durable = max(place for place, begun in enumerate(history.begun) if begun == value)
                    history = attrs.evolve(history, acknowledged=(*history.acknowledged, value), durable=durable)
        yield CrashPoint(disk), history


def _shares(counts: list[int], limit: int, rng: random.Random) -> list[int]:
    """Divide `limit` among the crash points. Small ones are covered fully, and the rest get equal shares."""
    shares = [0] * len(counts)
    order = sorted(range(len(counts)), key=counts.__getitem__)
    if len(order) > limit:
        last = len(counts) - 1
        order = sorted([*rng.sample(range(last), limit - 1), last], key=counts.__getitem__)
    for place, moment in enumerate(order):
        shares[moment] = min(counts[moment], limit // (len(order) - place))
        limit -= shares[moment]
    return shares
