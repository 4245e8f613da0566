"""Decide which of the errors that Tenure has absorbed fail a test.

An error is pending from when it is absorbed until code receives it, or until a later attempt of its job succeeds. An
actor that crashes with an error that it has received makes that error pending again. Only the order of these reports
matters, and not the frames through which an error has passed.

Errors are compared by identity, because a test that has received one `KeyError` has not seen another with the same
text. An error is kept only while it is pending, so the objects in its traceback are freed in a test that passes.
"""

import dis
from collections import deque
from collections.abc import Hashable, Iterable, Iterator
from typing import Final, NamedTuple, final

from ._allowed_failures import AllowedFailures, assertion_in, is_instance, remote_identity
from ._exception_tree import earlier_error, leaves, members, relayed_failure, walk_errors
from ._text import MAX_LINE, describe_error, encodable, error_text
from ._tracebacks import application_line
lazy from ._error_observers import Excuse

MAX_PENDING: Final = 100_000
MAX_EARLY: Final = 100
MAX_DESCRIBED: Final = 10

MISTAKES: Final = (AssertionError, AttributeError, ImportError, NameError, TypeError)
"""The errors that show a mistake in the code. No retry cures one, and no actor that catches one has expected it."""

TYPOS: Final = (AttributeError, NameError)
"""The mistakes that no test provokes in order to read them in a failed job."""

_NO_CRASHES: Final = ("InjectedCrash", "Cancelled")
"""They are names, because another process reports only those."""


class Failure(NamedTuple):
    """One pending error."""

    place: str
    error: BaseException
    raised: BaseException
    """The exception that Tenure caught, which is `error` itself, or a group or an `ActorCrashed` that contains it."""

    @property
    def cause(self) -> BaseException:
        """The failed assertion that `error` has replaced, as in a cleanup, or else `error`."""
        return self.error if (assertion := assertion_in(self.error)) is None else assertion

    def describe(self) -> str:
        if (assertion := assertion_in(self.error)) is not None:
            return f"An assertion failed in {self.place}: {assertion!r}"
        line = application_line(self.error)
        return f"{self.place} raised {describe_error(self.error)}" + (f" at {line}" if line else "")


@final
class UnseenFailures:
    """The errors of one test, or of one test system, that `allowed` does not allow and that nothing has excused.

    Any thread may call it. Each change is one operation on a dictionary, because a lock would not survive a fork.
    """

    def __init__(self, allowed: AllowedFailures, *, is_in_child: bool = False) -> None:
        self.allowed = allowed
        self._is_in_child = is_in_child
        """In a child process, a receiver may stand for the parent, which judges what it is sent."""
        self.outages: set[type[BaseException]] = set()
        """The classes of the errors that the test's injected faults cause. A mistake is never among them."""
        self._pending: dict[int, Failure] = {}
        self._by_job: dict[Hashable, list[BaseException]] = {}
        self._failed_lookups: dict[int, BaseException] = {}
        """Those of jobs. They are noted at once, because a worker then replaces the traceback."""
        self._received_early: deque[tuple[str, str]] = deque(maxlen=MAX_EARLY)
        """A child process sends a crash to its asker before it reports the end of its actor, which crashes again."""

    def pending(self) -> list[Failure]:
        """Return the failures, oldest first."""
        return [*self._pending.values()]

    def take(self) -> list[Failure]:
        """Return the failures, and forget them."""
        found, self._pending, self._by_job, self._failed_lookups = self.pending(), {}, {}, {}
        return found

    def add(self, raised: BaseException, place: str, job: Hashable, excuse: Excuse | None) -> None:
        """Handle `report_caught`."""
        if (identity := remote_identity(raised)) is not None and identity in self._received_early:
            self._received_early.remove(identity)
            return
        for part in _new_parts(raised):
            for error in self.allowed.refused_in(part):
                if len(self._pending) < MAX_PENDING and not self._is_excused(error, excuse):
                    self._pending.setdefault(id(error), Failure(place, error, raised))
                    if job is not None:
                        self._by_job.setdefault(job, []).append(error)
                        if _is_failed_lookup(error):
                            self._failed_lookups[id(error)] = error

    def _is_excused(self, error: BaseException, excuse: Excuse | None) -> bool:
        if assertion_in(error) is not None:
            return False
        if excuse == "declared":
            return True
        if _is_mistake(error):
            return False
        name, _ = remote_identity(error) or (type(error).__name__, "")
        is_outage = any(isinstance(each, (*self.outages,)) for each in _with_causes(error))
        return excuse is not None or name in _NO_CRASHES or is_outage

    def note_received(self, error: BaseException, *, by_test: bool) -> None:
        """Handle `report_received`."""
        by_test = by_test or self._is_in_child
        for each in _all_within(error):
            if (identity := remote_identity(each)) is None or id(each) in self._pending:
                self._remove([each], by_test=by_test)
            elif found := self._reported_as(*identity):
                self._remove(found, by_test=by_test)
            elif by_test or not _is_mistake(each):
                self._received_early.append(identity)

    def _reported_as(self, kind: str, text: str) -> list[BaseException]:
        """Return the pending errors of the oldest crash that another process or node describes in this way."""
        pending = self.pending()
        crash = next((each.raised for each in pending if _is_reported_as(each.raised, kind, text)), None)
        return [each.error for each in pending if each.raised is crash]

    def note_job(self, job: Hashable, *, by_test: bool) -> None:
        """Excuse the failed attempts of `job`. A test reads only their text, so asserts and typos stay pending."""
        errors = self._by_job.get(job, [])
        excused = [each for each in errors if assertion_in(each) is None and not is_instance(each, TYPOS)]
        self._remove(excused, by_test=by_test)
        if errors and not any(id(each) in self._pending for each in errors):
            self._by_job.pop(job, None)

    def note_success(self, job: Hashable) -> None:
        """Excuse the attempts that `job` has overcome."""
        errors = self._by_job.pop(job, [])
        self._remove([each for each in errors if id(each) not in self._failed_lookups], by_test=False)

    def _remove(self, errors: Iterable[BaseException], *, by_test: bool) -> None:
        for each in errors:
            if by_test or not _is_mistake(each):
                self._pending.pop(id(each), None)

    def explain(self, failure: BaseException) -> str | None:
        """Describe the first pending error that is no part of the test's own `failure`, as its likely cause."""
        shown = {id(each) for each in _all_within(failure)}
        for each in self.pending():
            if id(each.error) not in shown:
                text = each.describe()
                return "Earlier, " + (f"a{text[1:]}" if text.startswith("An assertion") else text)
        return None

    def verdict(self, failures: list[Failure], other_arguments: str = "") -> str:
        """Return the text with which `failures` fail the test. The line that allows them gets `other_arguments`."""
        texts = [*dict.fromkeys(each.describe() for each in failures)]
        if (omitted := len(texts) - MAX_DESCRIBED) > 0:
            texts[MAX_DESCRIBED:] = [f"There were {omitted} more."]
        advice = self.allowed.advice([each.error for each in failures], other_arguments)
        return "\n".join((*texts, f"The test has not received {'it' if len(texts) == 1 else 'them'}. {advice}"))


def _new_parts(raised: BaseException) -> Iterator[BaseException]:
    """Yield the parts of `raised`, except the earlier crashes that a supervisor lists when it gives up."""
    todo = [raised]
    while todo:
        if getattr(type(each := todo.pop()), "lists_earlier_failures_", False):
            yield from (one for one in leaves(each) if one.__traceback__ is None)  # The supervisor has made these.
        elif inner := members(each):
            todo += reversed(inner)
        else:
            yield each


def _is_mistake(error: BaseException) -> bool:
    return is_instance(error, MISTAKES) or assertion_in(error) is not None


def _is_failed_lookup(error: BaseException) -> bool:
    """Return whether `error` comes from a wrong key or index, as opposed to a `raise` statement."""
    entry = error.__traceback__
    while entry is not None and entry.tb_next is not None:
        entry = entry.tb_next
    if entry is None or entry.tb_lasti < 0 or not isinstance(error, LookupError):
        return False
    return dis.opname[entry.tb_frame.f_code.co_code[entry.tb_lasti]] != "RAISE_VARARGS"


def _with_causes(error: BaseException) -> Iterator[BaseException]:
    """Yield `error` and what it was raised `from`, as a library wraps an `OSError`."""
    return walk_errors(error, lambda each: (each.__cause__,))


def _all_within(error: BaseException) -> list[BaseException]:
    """Return `error`, and all that its receiver can find in it."""
    return [*walk_errors(error, lambda each: (earlier_error(each), relayed_failure(each), *members(each)))]


def _is_reported_as(error: BaseException, kind: str, text: str) -> bool:
    if (identity := remote_identity(error)) is not None:
        return identity == (kind, text)
    if type(error).__qualname__ != kind:
        return False
    if members(error):
        return describe_error(error, MAX_LINE).endswith(text)
    return encodable(error_text(error)).startswith(text)
