"""The registry that runs a component's schedules by name."""

from __future__ import annotations

from typing import Literal, final

import attrs

from lifecycle._errors import ContractViolation, InvalidSchedule, OperationalError, schedule_in_use
lazy from lifecycle._tasks._group import TaskGroup
lazy from lifecycle._tasks._task import TaskHandle

lazy from ._schedule import Schedule
lazy from ._snapshot import ScheduleSnapshot

Registered = Literal["scheduled", "already_present"]

CAPACITY = 1024
"""The default maximum number of schedules per registry."""


@attrs.frozen
class _Registration:
    schedule: Schedule
    driver: TaskHandle[None]


@final
class Schedules:
    """A registry that runs named schedules as `scheduled_driver` and `scheduled_run` tasks of one group.

    When the group stops, no new runs start, and active runs continue until the work deadline. A finished schedule keeps
    its name and counters until `remove`. Dropping the registry does not stop its schedules.
    """

    __slots__ = ("_capacity", "_entries", "_group")

    def __init__(self, group: TaskGroup, *, capacity: int = CAPACITY) -> None:
        if capacity < 1:
            raise InvalidSchedule("registry of schedules", "capacity must be at least 1")
        self._group = group
        self._capacity = capacity
        self._entries: dict[str, _Registration] = {}

    def __repr__(self) -> str:
        return f"<Schedules of {self._group.path}, {len(self._entries)} schedules>"

    def __len__(self) -> int:
        return len(self._entries)

    @property
    def group(self) -> TaskGroup:
        """The task group that owns the drivers and runs."""
        return self._group

    def add(self, schedule: Schedule) -> Registered:
        """Register and start `schedule`. If its name is taken, do nothing and return "already_present".

        Raises `GroupClosed`, `GroupPoisoned`, `OperationalError` if the registry is full, or `ContractViolation` if the
        schedule is running. Nothing is registered then.
        """
        name = schedule.name
        if name in self._entries:
            return "already_present"
        if schedule.state != "idle" or (schedule.driver_ is not None and not schedule.driver_.ended):
            raise schedule_in_use(name)
        if len(self._entries) >= self._capacity:
            raise OperationalError(
                f"The registry of {self._group.path!r} is full at {self._capacity} schedules. Call remove(), or "
                "increase its capacity."
            )
        label = f"scheduled-driver:{name}"
        driver = self._group.spawn(schedule.run, self._group, name=label, kind="scheduled_driver")
        schedule.driver_ = driver
        self._entries[name] = _Registration(schedule, driver)
        return "scheduled"

    def find(self, name: str) -> Schedule | None:
        """Return the schedule called `name`, or None."""
        entry = self._entries.get(name)
        return None if entry is None else entry.schedule

    async def remove(self, name: str) -> bool:
        """Stop a schedule, wait for it to finish, and unregister it. Return False if it does not exist.

        If the wait is cancelled, the schedule still stops but stays registered. Raises `ContractViolation` when called
        from the schedule's own job.
        """
        entry = self._entries.get(name)
        if entry is None:
            return False
        if entry.schedule.is_current_job_():
            raise ContractViolation(
                f"Deadlock: job {name!r} cannot remove its own schedule. Return ScheduleControl.STOP."
            )
        if entry.schedule.state == "idle":
            entry.driver.cancel()  # it has not started yet
        entry.schedule.stop()
        await entry.driver.wait()
        if self._entries.get(name) is entry:
            del self._entries[name]
        return True

    def snapshot(self) -> tuple[ScheduleSnapshot, ...]:
        """Return a snapshot of each schedule, in registration order."""
        return tuple(entry.schedule.snapshot() for entry in self._entries.values())
