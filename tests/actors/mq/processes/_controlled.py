"""The parent's handle for a child process: commands, replies and events."""

from itertools import count
from typing import Any

import trio

from actors.testing import eventually

from ._child import Answer, Command, Event

START = 30.0
"""The timeout, in seconds, for a step that takes one second on an idle machine."""

SLOW = 3.0
"""Seconds added to time limits to allow for a busy machine."""


class CommandFailed(Exception):
    """A command raised an exception of the class `error`, with the given `reason`."""

    def __init__(self, error: str, reason: str) -> None:
        super().__init__(error, reason)
        self.error = error
        self.reason = reason


class ProcessExited(Exception):
    """The process exited before it replied."""


class ControlledProcess:
    """A process that runs commands. `events` holds its reports, and `failure` the traceback if it crashed."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.events: list[Event] = []
        self.has_closed = False  # whether an endpoint has closed itself
        self.failure = ""
        self._orders = count(1)
        self._answers: dict[int, Answer] = {}
        self._news = trio.lowlevel.ParkingLot()
        self._ended = trio.Event()

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.name}, {len(self.events)} events, ended: {self.has_ended}>"

    # -- commands

    def order(self, name: str, /, **arguments: Any) -> int:
        """Send a command without waiting for the reply."""
        order = Command(next(self._orders), name, arguments)
        self.send_(order)
        return order.number

    def send_(self, order: Command | None) -> None:
        """Transmit a command, or None to request an exit. Does nothing after the exit."""
        raise NotImplementedError

    def on_report(self, events_of: Event | Answer | str) -> None:
        """Record a report from the process."""
        if isinstance(events_of, Event):
            self.events.append(events_of)
            self.has_closed |= events_of.what == "closed"
        elif isinstance(events_of, Answer):
            self._answers[events_of.number] = events_of
        else:
            self.failure = events_of
        self._news.unpark_all()

    async def answer(self, number: int) -> Any:
        """Wait for a command's result. Raises `CommandFailed` or `ProcessExited`."""
        while number not in self._answers:
            if self.has_ended:
                raise ProcessExited(f"{self}\n{self.failure}")
            await self._news.park()
        answer = self._answers.pop(number)
        if answer.error:
            raise CommandFailed(answer.error, answer.reason)
        return answer.value

    async def do(self, name: str, /, within: float = START, **arguments: Any) -> Any:
        """Run a command and return its result. Raises `CommandFailed` or `ProcessExited`."""
        with trio.fail_after(within):
            return await self.answer(self.order(name, **arguments))

    async def wait_for_events(self, what: str, count: int = 1, within: float = START) -> list[Event]:
        """Wait for a number of events of one kind, and return all of them."""
        await eventually(lambda: len(self.events_of(what)) >= count, within)
        return self.events_of(what)

    def events_of(self, what: str) -> list[Event]:
        """Return the events of one kind so far."""
        return [event for event in self.events if event.what == what]

    # -- exit, kill and pause

    @property
    def has_ended(self) -> bool:
        """Whether the process has exited."""
        return self._ended.is_set()

    async def ended(self) -> None:
        """Wait for the process to exit."""
        await self._ended.wait()

    def on_exit(self) -> None:
        """Record the exit and wake all waiters."""
        self._ended.set()
        self._news.unpark_all()

    async def end(self) -> None:
        """Shut the process down gracefully."""
        self.send_(None)
        with trio.fail_after(START):
            await self.ended()

    async def kill(self) -> None:
        """Kill the process and wait for its exit."""
        raise NotImplementedError

    async def stop(self) -> None:
        """Pause the process until `resume`."""
        raise NotImplementedError

    def resume(self) -> None:
        """Resume a paused process."""
        raise NotImplementedError
