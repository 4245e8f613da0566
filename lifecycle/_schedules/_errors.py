"""Errors raised by schedules."""

from __future__ import annotations

from lifecycle._errors import ContractViolation, OperationalError


class InvalidSchedule(ContractViolation):
    """A schedule setting is invalid, and nothing was changed.

    `what` is the object, such as `FixedRate`, and `mistake` names the field and rule.
    """

    def __init__(self, what: str, mistake: str) -> None:
        super().__init__(what, mistake)
        self.what = what
        self.mistake = mistake

    def __str__(self) -> str:
        return f"Invalid {self.what}: {self.mistake}"


class ScheduleInUse(ContractViolation):
    """The schedule named `schedule` is already running."""

    def __init__(self, schedule: str) -> None:
        super().__init__(schedule)
        self.schedule = schedule

    def __str__(self) -> str:
        return f"Schedule {self.schedule!r} is already running. Create another Schedule to run the job twice."


class ScheduleNotRunning(OperationalError):
    """`run_now` was called on a schedule that is idle or stopping. `schedule` is its name."""

    def __init__(self, schedule: str, state: str) -> None:
        super().__init__(schedule, state)
        self.schedule = schedule
        self.state = state

    def __str__(self) -> str:
        return (
            f"Schedule {self.schedule!r} is {self.state} and cannot start a run. Start it with run() or "
            "Schedules.add()."
        )


class SchedulesActive(OperationalError):
    """`clear_completed` was called while `count` schedules of `group` were active. `active` has the first few names."""

    def __init__(self, group: str, active: tuple[str, ...], count: int) -> None:
        super().__init__(group, active, count)
        self.group = group
        self.active = active
        self.count = count

    def __str__(self) -> str:
        names = ", ".join(map(repr, self.active)) + (", ..." if self.count > len(self.active) else "")
        return (
            f"Cannot clear the schedules of {self.group!r}: {self.count} still active ({names}). Call remove() for "
            "each, or wait until they stop."
        )


class TooManySchedules(OperationalError):
    """The schedule registry of `group` already has `capacity` schedules."""

    def __init__(self, group: str, capacity: int) -> None:
        super().__init__(group, capacity)
        self.group = group
        self.capacity = capacity

    def __str__(self) -> str:
        return (
            f"The registry of {self.group!r} is full at {self.capacity} schedules. Call remove() or "
            "clear_completed(), or increase its capacity."
        )


class CronUnavailable(OperationalError):
    """`Cron` requires `cronsim`, which is not installed."""

    def __str__(self) -> str:
        return "Cron requires cronsim. Install it with: pip install cronsim tzdata"
