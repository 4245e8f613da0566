"""The tasks that read streams. While one of them waits for something else, the producers of its streams wait too.

Design: A task's `Reader` is in a context variable, which the tasks that it starts inherit. So an ask needs only one
lookup to find that it holds up no stream, however many are open in other tasks.
"""

from collections.abc import Sized
from typing import Final, final
from weakref import WeakSet

from trio.lowlevel import Task

from actors._model.core._current import READER, READERS_IN_USE, current_cell
from actors._model.core._open_scopes import open_nurseries
from lifecycle._tasks._task import enclosing_tasks
lazy from actors._model.core._deadlock import BlockingWaits

lazy from ._stream_ask import StreamAsk


@final
class Reader:
    """A task of Trio or asyncio that has entered or read a stream."""

    __slots__ = ("agents", "is_reading", "name", "nurseries", "outer", "streams", "task", "users", "waits")

    def __init__(self, task: object, outer: Reader | None) -> None:
        self.task: object = task
        self.outer: Final = outer
        """The reader among the tasks that have started this one."""
        self.name: Final = "the caller" if (actor := current_cell()) is None else actor.path
        self.streams: Final[dict[StreamAsk, None]] = {}
        """Those that have not ended."""
        self.users: int = 0
        """The blocks that have not been left. At 0, the reader is never used again."""
        self.nurseries: int = 0
        """The nurseries that were open at its latest read. It need not wait for their tasks before the next."""
        self.is_reading: bool = False
        """Whether a task of asyncio waits for an item."""
        self.agents: WeakSet[Task] | None = None
        """The Trio tasks that work for it, although they are not in its nurseries."""
        self.waits: BlockingWaits | None = None

    def add_agent(self, task: Task) -> None:
        """Record that this reader cannot continue while `task` is blocked."""
        self.agents = self.agents or WeakSet()
        self.agents.add(task)

    def waits_for(self, task: Task) -> bool:
        """Return whether this reader cannot read on while `task` is blocked."""
        nursery = None
        while task is not self.task:
            if self.agents is not None and task in self.agents:
                return True
            if (nursery := task.parent_nursery) is None:
                return False
            task = nursery.parent_task
        return nursery is None or nursery not in task.child_nurseries[: self.nurseries]

    def is_within(self, task: Task) -> bool:
        """Return whether this reader is `task`, or runs in its nurseries."""
        return isinstance(self.task, Task) and task in enclosing_tasks(self.task)

    def nurseries_of(self, task: object) -> Sized:
        """Return an object whose length becomes `nurseries` whenever `task` reads."""
        return open_nurseries(task) if task is self.task and isinstance(task, Task) else range(self.nurseries)

    def release(self) -> None:
        """Undo `acquire_reader`. It may be called in another task."""
        self.users -= 1
        if not self.users:
            self.task = None
            READERS_IN_USE.discard(id(self))
            current_readers()


def current_readers() -> list[Reader]:
    """Return the readers that the running code is or has been started by, innermost first."""
    readers: list[Reader] = []
    reader = first = READER.get()
    while reader is not None:
        if reader.users:
            readers.append(reader)
        reader = reader.outer
    if first is not None and not first.users:  # This makes the further asks of the task fast again.
        READER.set(readers[0] if readers else None)
    return readers


def acquire_reader(task: object) -> Reader:
    """Return the reader for the running task of Trio or asyncio. The caller must `release` it."""
    readers = current_readers()
    reader = readers[0] if readers else None
    if reader is None or not (reader.task is task or (reader.agents is not None and task in reader.agents)):
        READER.set(reader := Reader(task, reader))
        READERS_IN_USE.add(id(reader))
    reader.users += 1
    reader.nurseries = len(reader.nurseries_of(task))
    return reader
