"""Let the test kit see the exceptions of application code that Tenure logs instead of raising.

Call `report_caught` wherever such an exception is absorbed, or a failed `assert` there cannot fail a test. The kit does
not read the log for this, because applications filter and disable it. In production there is no observer.
"""

from __future__ import annotations

from typing import Final, Protocol

import trio


class ErrorObserver(Protocol):
    """The receiver of the reports below."""

    def caught(self, error: BaseException, place: str, system: object) -> None: ...

    def received(self, error: BaseException) -> None: ...

    def interrupted(self, error: BaseException) -> None: ...


ERROR_OBSERVERS: Final = trio.lowlevel.RunVar[tuple[ErrorObserver, ...]]("tenure_error_observers", default=())


def report_caught(error: BaseException | None, place: str, system: object = None) -> None:
    """Report that `error` was absorbed at `place`, such as an actor's path. `system` is that of the actor, if any."""
    if error is not None and trio.lowlevel.in_trio_run():
        for observer in ERROR_OBSERVERS.get():
            observer.caught(error, place, system)


def report_received(error: BaseException | None) -> None:
    """Report that application code was given `error`, with its members and causes: as an asker, watcher or caller."""
    if error is not None and trio.lowlevel.in_trio_run():
        for observer in ERROR_OBSERVERS.get():
            observer.received(error)


def report_interrupted(error: BaseException | None) -> None:
    """Report that a shutdown ended an `open_runtime` or `open_system` block with `error`, which is not raised."""
    if error is not None:
        for observer in ERROR_OBSERVERS.get():
            observer.interrupted(error)
