"""Counters and ID sequences in memory that the processes of a server share.

A file lock serializes ID allocation. A killed process cannot leave inconsistent state: the kernel releases its lock,
and each update is a single 64-bit write.
"""

import fcntl
import mmap
import os
from array import array
from collections import Counter, deque
from collections.abc import Iterable
from pathlib import Path
from typing import Final, final

import trio

from actors.tubes._datadir._fence import Fence
from actors.tubes._datadir._ids import ID_BLOCK_SIZE
from actors.tubes._errors import JobIdsExhausted
from actors.tubes._frontend._connection_counters import COUNTED
from transport._beanstalk import Put, RefusedPut

UNLIMITED: Final = 2**64 - 1

NEXT, END, NEEDED, FAILING, TUBE, GENERATION, DRAINING, DRAINED, OPEN_UNTIL, HEAD = range(10)
"""Indexes of the server-wide values. `HEAD` is their count."""

KINDS: Final[dict[type[object], int]] = {kind: index for index, kind in enumerate(COUNTED.values())}
CONNECTIONS, PRODUCERS, WORKERS, WAITING, TOTAL = range(len(KINDS), len(KINDS) + 5)
WIDTH: Final = TOTAL + 1
"""The number of counters per frontend."""

MAX_SLOTS: Final = 4096

ID_POLL_INTERVAL: Final = 0.001
"""Seconds between checks for newly reserved IDs."""


@final
class SharedCounters:
    """One process's mapping of the shared counters."""

    def __init__(self, folder: Path, frontends: int, *, create: bool = False) -> None:
        size = 8 * (HEAD + frontends * WIDTH + MAX_SLOTS)
        path, wakeup_fd = folder / "board", folder / "bell"
        if create:
            path.write_bytes(bytes(size))
            os.mkfifo(wakeup_fd, 0o600)
        self._file = os.open(path, os.O_RDWR | os.O_CLOEXEC)
        self.wakeup_fd = os.open(wakeup_fd, os.O_RDWR | os.O_NONBLOCK | os.O_CLOEXEC)
        """A FIFO that becomes readable when any process calls `wake`."""
        self.numbers = memoryview(mmap.mmap(self._file, size)).cast("Q")
        self._frontends = frontends

    def close(self) -> None:
        """Close the descriptors. The mapping stays valid while it is referenced."""
        os.close(self._file)
        os.close(self.wakeup_fd)

    def take(self, index: int, count: int = 1) -> int:
        """Atomically add `count` to a counter and return its previous value.

        Raises `JobIdsExhausted` if too few job IDs are reserved.
        """
        numbers = self.numbers
        fcntl.lockf(self._file, fcntl.LOCK_EX)
        try:
            found = numbers[index]
            if index == NEXT and found + count > numbers[END]:
                raise JobIdsExhausted(numbers[END] - 1)
            numbers[index] = found + count
        finally:
            fcntl.lockf(self._file, fcntl.LOCK_UN)
        return found

    def return_unused(self, ids: deque[int]) -> None:
        """Return unused IDs from the end of `ids` to the sequence, unless later ones have been allocated."""
        numbers = self.numbers
        fcntl.lockf(self._file, fcntl.LOCK_EX)
        try:
            while ids and numbers[NEXT] == ids[-1] + 1:
                numbers[NEXT] = ids.pop()
        finally:
            fcntl.lockf(self._file, fcntl.LOCK_UN)

    def wake(self) -> None:
        """Ask the main process to reserve more job IDs."""
        try:
            os.write(self.wakeup_fd, b".")
        except BlockingIOError:
            pass  # the FIFO is full, so a wake-up is already pending

    def fence(self, token: int) -> Fence | None:
        """Return the server-wide fence for a claim's `token`, or None for token 0 (no claim)."""
        return Fence(token, self.open_until) if token else None

    @property
    def open_until(self) -> memoryview[int]:
        """The fence deadline that all processes share."""
        return self.numbers[OPEN_UNTIL : OPEN_UNTIL + 1]

    def frontend(self, number: int) -> memoryview[int]:
        """Return the counters of one frontend."""
        start = HEAD + number * WIDTH
        return self.numbers[start : start + WIDTH]

    def memory_usage(self, slots: int) -> memoryview[int]:
        """Return the bytes used by the jobs of each slot; see `JobMemory`."""
        return self.numbers[-MAX_SLOTS:][:slots]

    def total_counters(self) -> SharedConnectionCounters:
        """Return a snapshot of the counters, summed over all frontends."""
        rows = [self.frontend(number) for number in range(self._frontends)]
        return SharedConnectionCounters(memoryview(array("Q", map(sum, zip(*rows, strict=True)))))


@final
class SharedIdSequences:
    """The `IdSequences` of an owner process.

    Other processes allocate concurrently, so `has` takes the IDs that it promises and holds them in `kept` for the next
    puts.
    """

    def __init__(self, shared: SharedCounters) -> None:
        self._shared = shared
        self._numbers = shared.numbers
        self.kept: deque[int] = deque()

    def job(self) -> int:
        """See `IdSequences.job`."""
        if not self.kept:
            self._allocate(1)
        return self.kept.popleft()

    def tube(self) -> int:
        """See `IdSequences.tube`."""
        return self._shared.take(TUBE)

    def has(self, number: int) -> bool:
        """See `IdSequences.has`."""
        missing = number - len(self.kept)
        if missing > 0:
            try:
                self._allocate(missing)
            except JobIdsExhausted:
                return False
        return True

    async def wait_for_ids(self, number: int) -> bool:
        """See `IdSequences.wait_for_ids`."""
        numbers = self._numbers
        while not self.has(number):
            if numbers[FAILING]:
                return False
            numbers[NEEDED] = max(numbers[NEEDED], number)
            self._shared.wake()
            await trio.sleep(ID_POLL_INTERVAL)
        return True

    def return_unused(self) -> None:
        """Return unused IDs. If another process has allocated since, keep them for the next put."""
        self._shared.return_unused(self.kept)

    def _allocate(self, count: int) -> None:
        first = self._shared.take(NEXT, count)
        self.kept.extend(range(first, first + count))
        left = self._numbers[END] - first
        if left - count < ID_BLOCK_SIZE // 2 <= left:
            self._shared.wake()


@final
class SharedField:
    """A descriptor for an attribute that is stored in shared memory."""

    def __init__(self, index: int) -> None:
        self._index = index

    def __get__(self, owner: SharedConnectionCounters, _: object = None) -> int:
        return owner.numbers[self._index]

    def __set__(self, owner: SharedConnectionCounters, number: int) -> None:
        owner.numbers[self._index] = number


@final
class SharedConnectionCounters:
    """A frontend's `ConnectionCounters` in shared memory, where they outlive its process."""

    connections = SharedField(CONNECTIONS)
    producers = SharedField(PRODUCERS)
    workers = SharedField(WORKERS)
    waiting = SharedField(WAITING)
    total_connections = SharedField(TOTAL)

    def __init__(self, numbers: memoryview[int]) -> None:
        self.numbers = numbers

    def begin(self) -> None:
        """Reset the gauges for a new frontend process."""
        for index in (CONNECTIONS, PRODUCERS, WORKERS, WAITING):
            self.numbers[index] = 0

    def count(self, commands: Iterable[object]) -> None:
        """See `ConnectionCounters.count`."""
        numbers = self.numbers
        for kind, count in Counter(map(type, commands)).items():
            index = KINDS.get(Put if kind is RefusedPut else kind)
            if index is not None:
                numbers[index] += count

    def stats(self) -> list[tuple[str, object]]:
        """See `ConnectionCounters.stats`."""
        return [(name, self.numbers[index]) for index, name in enumerate(COUNTED)]
