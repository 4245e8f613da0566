"""Let a test see the exceptions of application code that Tenure logs instead of raising.

Call `report_caught` once wherever such an exception is absorbed, or it cannot fail a test. Do so before any code is
given the exception. The test kit does not read the log for this, because applications filter and disable it.

These functions work in any thread, and do nothing in production. `UnseenFailures` has the rules.
"""

from collections.abc import Hashable
from typing import Final, Literal, Protocol

import trio

from _tenure.observation import OBSERVATIONS, Observation

type Excuse = Literal["declared", "possibly handled"]
"""The application has said that it expects the error, or a cancellation has cut short the code that was handling it."""


class Receiver(Protocol):
    """An actor that is given an error."""

    is_probe: bool


class _NotTheTest:
    is_probe = False


NOT_THE_TEST: Final[Receiver] = _NotTheTest()
"""The receiver of an error that is expected, but that the test does not look at. A mistake in the code still counts."""


def is_observed() -> bool:
    """Return whether a test is running, for a caller whose report takes work to prepare."""
    return bool(OBSERVATIONS)


def report_caught(
    error: BaseException | None,
    place: str,
    system: object = None,
    *,
    job: Hashable = None,
    excuse: Excuse | None = None,
) -> None:
    """Report that `error` was absorbed at `place`, such as an actor's path.

    `system` is the actor's `SystemCore`, if any. `job` identifies the job or stored message whose attempt has failed.
    """
    if OBSERVATIONS and error is not None and (owner := _owner(system)) is not None:
        owner.failures.add(error, place, job, excuse)


def report_received(error: BaseException | None, receiver: Receiver | None = None) -> None:
    """Report that an asker, watcher or caller was given `error`. Without a `receiver`, that is the test's own code."""
    if OBSERVATIONS and error is not None:
        for each in [*OBSERVATIONS]:
            each.failures.note_received(error, by_test=receiver is None or receiver.is_probe)


def report_job_read(job: Hashable, receiver: Receiver | None) -> None:
    """Report that application code was told about the failed attempts of `job`."""
    for each in [*OBSERVATIONS]:
        if each.has_reports:
            each.failures.note_job(job, by_test=receiver is None or receiver.is_probe)


def report_job_succeeded(job: Hashable) -> None:
    """Report that an attempt has overcome the earlier failures of `job`, if there were any."""
    for each in [*OBSERVATIONS]:
        if each.has_reports:
            each.failures.note_success(job)


def report_outage(*errors: type[BaseException]) -> None:
    """Report that the test has injected a fault, which causes these errors from now on."""
    for each in [*OBSERVATIONS]:
        each.failures.outages.update(errors)


def report_interrupted(error: BaseException | None) -> None:
    """Report that a shutdown ended an `open_runtime` or `open_system` block with `error`, which is not raised."""
    if OBSERVATIONS and error is not None and (owner := _owner(None)) is not None:
        owner.interrupted(error)


def _owner(system: object) -> Observation | None:
    """Return the observation of `system`, or else the newest of this Trio run, or else the newest of all."""
    newest_first = OBSERVATIONS[::-1]
    run = trio.lowlevel.current_trio_token() if trio.lowlevel.in_trio_run() else None
    of_system = [each for each in newest_first if system is not None and each.system is system]
    of_run = [each for each in newest_first if run is not None and each.run is run]
    return next(iter(of_system or of_run or newest_first), None)
