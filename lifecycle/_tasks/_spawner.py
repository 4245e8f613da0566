"""Restricted handles that can start tasks in a group but cannot stop the group."""

from collections.abc import Awaitable, Callable
from typing import final

import trio

lazy from lifecycle._report._outcomes import Outcome

lazy from ._group import TaskGroup
lazy from ._operation import Operation
lazy from ._task import TaskHandle


@final
class StopToken:
    """A cancellation token that is set when its group stops or its own `cancel` is called."""

    __slots__ = ("_event", "_forget")

    def __init__(self, group: TaskGroup, /) -> None:
        self._event = trio.Event()
        self._forget = group.at_stop(self._event.set)

    def __del__(self) -> None:
        self._forget()

    def is_set(self) -> bool:
        """Return whether a stop was requested."""
        return self._event.is_set()

    async def wait(self) -> None:
        """Wait until the token is set. This is a checkpoint; cancellation affects only the wait."""
        await self._event.wait()

    def cancel(self) -> None:
        """Set this token permanently, without affecting the group, its tasks or other tokens."""
        self._forget()
        self._event.set()


@final
class SpawnedTask[T]:
    """A handle returned by `TaskSpawner`. Unlike `TaskHandle`, it gives no access to the group."""

    __slots__ = ("_task",)

    def __init__(self, task: TaskHandle[T], /) -> None:
        self._task = task

    def __repr__(self) -> str:
        return f"<SpawnedTask {self.path} {self.outcome or 'running'}>"

    @property
    def name(self) -> str:
        """The task's name."""
        return self._task.name

    @property
    def path(self) -> str:
        """The task's path in the tree, such as `/system/orders/worker`."""
        return self._task.path

    @property
    def outcome(self) -> Outcome | None:
        """The task's outcome, or None while it is running."""
        return self._task.outcome

    def cancel(self) -> None:
        """Cancel this task alone; see `TaskHandle.cancel`."""
        self._task.cancel()

    async def wait(self) -> Outcome:
        """Wait for the task's end; see `TaskHandle.wait`."""
        return await self._task.wait()

    async def join(self) -> T:
        """Wait for what the task returns; see `TaskHandle.join`."""
        return await self._task.join()


@final
class TaskSpawner:
    """A restricted handle for starting tasks in a component. Get one from `ServiceContext.spawner`.

    It cannot close the group, cancel other tasks or access the runtime. The spawn methods raise `GroupClosed` or
    `GroupPoisoned` if the group is closed.
    """

    __slots__ = ("_group",)

    def __init__(self, group: TaskGroup, /) -> None:
        self._group = group

    def __repr__(self) -> str:
        return f"<TaskSpawner {self.path}>"

    @property
    def path(self) -> str:
        """The path of the component that owns the spawned tasks."""
        return self._group.path

    def token(self) -> StopToken:
        """Return a new token that is set when the component stops. Call this in the Trio thread."""
        return StopToken(self._group)

    def spawn[*Ts, T](
        self, fn: Callable[[*Ts], Awaitable[T]], /, *args: *Ts, name: str | None = None
    ) -> SpawnedTask[T]:
        """See `TaskGroup.spawn`."""
        return SpawnedTask(self._group.spawn(fn, *args, name=name))

    def spawn_service[*Ts, T](
        self, fn: Callable[[*Ts], Awaitable[T]], /, *args: *Ts, name: str | None = None
    ) -> SpawnedTask[T]:
        """See `TaskGroup.spawn_service`."""
        return SpawnedTask(self._group.spawn_service(fn, *args, name=name))

    def spawn_cancellable[*Ts, T](
        self, fn: Callable[[*Ts], Awaitable[T]], /, *args: *Ts, name: str | None = None
    ) -> SpawnedTask[T]:
        """See `TaskGroup.spawn_cancellable`."""
        return SpawnedTask(self._group.spawn_cancellable(fn, *args, name=name))

    def spawn_operation[*Ts, T](
        self, operation: Operation, fn: Callable[[*Ts], Awaitable[T]], /, *args: *Ts, name: str | None = None
    ) -> SpawnedTask[T]:
        """See `TaskGroup.spawn_operation`."""
        return SpawnedTask(self._group.spawn_operation(operation, fn, *args, name=name))
