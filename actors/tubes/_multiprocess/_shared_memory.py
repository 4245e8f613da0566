"""What the processes of one server share: a piece of memory with numbers. One lock makes each id the only one.

A process that is killed leaves nothing half done: the system lets go of its lock, and each number is written at once.
"""

from __future__ import annotations

import fcntl
import mmap
import os
from collections import Counter, deque
from typing import TYPE_CHECKING, Final, final

import trio

from actors.tubes._datadir._fence import Fence
from actors.tubes._datadir._ids import AHEAD
from actors.tubes._errors import NumbersExhausted
from actors.tubes._frontend._connection_counters import COUNTED
from transport.beanstalk import Put, RefusedPut

if TYPE_CHECKING:
    from collections.abc import Iterable
    from pathlib import Path

EVERY: Final = 2**64 - 1

NEXT, END, NEEDED, FAILING, TUBE, LIFE, DRAINING, DRAINED, OPEN_UNTIL, HEAD = range(10)
"""Places of the numbers that all have in common."""

KINDS: Final[dict[type[object], int]] = {kind: place for place, kind in enumerate(COUNTED.values())}
CONNECTIONS, PRODUCERS, WORKERS, WAITING, TOTAL = range(len(KINDS), len(KINDS) + 5)
WIDTH: Final = TOTAL + 1
"""Numbers of one frontend."""

MAX_SLOTS: Final = 4096

LOOK_EVERY: Final = 0.001
"""Seconds between two looks whether there are ids again."""


@final
class SharedCounters:
    """The numbers, as one process sees them. `wake` tells the main process that ids run out."""

    def __init__(self, folder: Path, frontends: int, *, create: bool = False) -> None:
        size = 8 * (HEAD + frontends * WIDTH + MAX_SLOTS)
        path, bell = folder / "board", folder / "bell"
        if create:
            path.write_bytes(bytes(size))
            os.mkfifo(bell, 0o600)
        self._file = os.open(path, os.O_RDWR | os.O_CLOEXEC)
        self.bell = os.open(bell, os.O_RDWR | os.O_NONBLOCK | os.O_CLOEXEC)
        """Can be read when somebody has woken the main process."""
        self.numbers = memoryview(mmap.mmap(self._file, size)).cast("Q")
        self._frontends = frontends

    def close(self) -> None:
        """Let go of the files. The numbers stay readable as long as anybody has them."""
        os.close(self._file)
        os.close(self.bell)

    def take(self, place: int, count: int = 1) -> int:
        """The number there, which is greater by `count` then. Nobody else gets it, or those that are passed over.
        Raises `NumbersExhausted` if there are not so many job ids."""
        numbers = self.numbers
        fcntl.lockf(self._file, fcntl.LOCK_EX)
        try:
            found = numbers[place]
            if place == NEXT and found + count > numbers[END]:
                raise NumbersExhausted(numbers[END] - 1)
            numbers[place] = found + count
        finally:
            fcntl.lockf(self._file, fcntl.LOCK_UN)
        return found

    def give_back(self, ids: deque[int]) -> None:
        """Take back the last of these ids, as far as no later ones were given."""
        numbers = self.numbers
        fcntl.lockf(self._file, fcntl.LOCK_EX)
        try:
            while ids and numbers[NEXT] == ids[-1] + 1:
                numbers[NEXT] = ids.pop()
        finally:
            fcntl.lockf(self._file, fcntl.LOCK_UN)

    def wake(self) -> None:
        """Let the main process look."""
        try:
            os.write(self.bell, b".")
        except BlockingIOError:
            pass  # it has much to read already

    def fence(self, token: int) -> Fence | None:
        """That of the whole server, whose claim has this token; None for a server without a claim, which has 0."""
        return Fence(token, self.open_until) if token else None

    @property
    def open_until(self) -> memoryview[int]:
        """What the fences of all processes look at."""
        return self.numbers[OPEN_UNTIL : OPEN_UNTIL + 1]

    def frontend(self, number: int) -> memoryview[int]:
        """The numbers of one frontend."""
        start = HEAD + number * WIDTH
        return self.numbers[start : start + WIDTH]

    def memory_usage(self, slots: int) -> memoryview[int]:
        """Bytes used by the jobs of each slot; see `JobMemory`."""
        return self.numbers[-MAX_SLOTS:][:slots]

    def all_traffic(self) -> SharedTraffic:
        """The sum over all frontends, at this moment."""
        rows = [self.frontend(number) for number in range(self._frontends)]
        return SharedTraffic(
            memoryview(bytearray(8 * WIDTH)).cast("Q"), [sum(column) for column in zip(*rows, strict=True)]
        )


@final
class SharedIdSequences:
    """`Numbers` for an owner in a process of its own. Others take ids at the same time: so those that it `has` are kept
    for it, for jobs that are put at once."""

    def __init__(self, board: SharedCounters) -> None:
        self._board = board
        self._numbers = board.numbers
        self.kept: deque[int] = deque()

    def job(self) -> int:
        """See `Numbers.job`."""
        if not self.kept:
            self._keep(1)
        return self.kept.popleft()

    def tube(self) -> int:
        """See `Numbers.tube`."""
        return self._board.take(TUBE)

    def has(self, number: int) -> bool:
        """See `Numbers.has`."""
        missing = number - len(self.kept)
        if missing > 0:
            try:
                self._keep(missing)
            except NumbersExhausted:
                return False
        return True

    async def make(self, number: int) -> bool:
        """See `Numbers.make`."""
        numbers = self._numbers
        while not self.has(number):
            if numbers[FAILING]:
                return False
            numbers[NEEDED] = max(numbers[NEEDED], number)
            self._board.wake()
            await trio.sleep(LOOK_EVERY)
        return True

    def give_back(self) -> None:
        """No job has come for what is kept. If others have got ids since, it waits for the next one."""
        self._board.give_back(self.kept)

    def _keep(self, count: int) -> None:
        first = self._board.take(NEXT, count)
        self.kept.extend(range(first, first + count))
        left = self._numbers[END] - first
        if left - count < AHEAD // 2 <= left:
            self._board.wake()


@final
class SharedField:
    """An attribute that is a number on the board."""

    def __init__(self, place: int) -> None:
        self._place = place

    def __get__(self, owner: SharedTraffic, _: object = None) -> int:
        return owner.numbers[self._place]

    def __set__(self, owner: SharedTraffic, number: int) -> None:
        owner.numbers[self._place] = number


@final
class SharedTraffic:
    """`Traffic` of a frontend in a process of its own: others see it, and it outlives the process."""

    connections = SharedField(CONNECTIONS)
    producers = SharedField(PRODUCERS)
    workers = SharedField(WORKERS)
    waiting = SharedField(WAITING)
    total_connections = SharedField(TOTAL)

    def __init__(self, numbers: memoryview[int], start: Iterable[int] = ()) -> None:
        self.numbers = numbers
        for place, number in enumerate(start):
            numbers[place] = number

    def begin(self) -> None:
        """Nobody is connected yet."""
        for place in (CONNECTIONS, PRODUCERS, WORKERS, WAITING):
            self.numbers[place] = 0

    def count(self, commands: Iterable[object]) -> None:
        """See `Traffic.count`."""
        numbers = self.numbers
        for kind, count in Counter(map(type, commands)).items():
            place = KINDS.get(Put if kind is RefusedPut else kind)
            if place is not None:
                numbers[place] += count

    def figures(self) -> list[tuple[str, object]]:
        """See `Traffic.figures`."""
        return [(name, self.numbers[place]) for place, name in enumerate(COUNTED)]
