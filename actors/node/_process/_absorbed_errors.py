"""Carry the errors that a child process has absorbed to the test that is running in its parent."""

from typing import Final

from _tenure.observation import OBSERVATIONS, Observation
from actors.node._errors import RemoteFailure
from actors.node._remoting._error_codec import remote_failure
from lifecycle._util._error_observers import report_caught
lazy from actors._model.core._cell import Cell
lazy from lifecycle._util._allowed_failures import AllowedFailures
lazy from lifecycle._util._unseen_failures import UnseenFailures

AbsorbedError = tuple[str, str, str, str]
"""Its place, and the fields of its `RemoteFailure`."""

MAX_ERRORS: Final = 100


def observe_for_parent() -> Observation:
    """Return the observation of a whole child process. The parent applies the test's `unread_failures`."""

    def create() -> UnseenFailures:
        return UnseenFailures(AllowedFailures(False, ""), is_in_child=True)

    return Observation(create)


def absorbed_errors() -> list[AbsorbedError]:
    """In the child, return the distinct errors that no code has received."""
    pending = [each for observation in OBSERVATIONS if observation.has_reports for each in observation.failures.take()]
    described = ((each.place, remote_failure(each.error)) for each in pending)
    return [*dict.fromkeys((place, error.kind, error.text, error.trace) for place, error in described)][:MAX_ERRORS]


def report_absorbed(errors: list[AbsorbedError], proxy: Cell) -> None:
    """In the parent, pass the result of `absorbed_errors` to the test."""
    for place, *fields in errors:
        report_caught(RemoteFailure(*fields), f"{place} in the process of {proxy.path}", proxy.system)
