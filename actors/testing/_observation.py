"""The observation of a test system or a simulation, which also notices the assertions that a shutdown skips."""

from typing import Final, final

import trio

from _tenure.observation import OBSERVATIONS, Observation
from actors._model.core._current import CURRENT
from lifecycle._util._environment import simulated_environment
from lifecycle._util._unseen_failures import UnseenFailures
lazy from lifecycle._util._allowed_failures import AllowedFailures

from ._source import skipped_assertion

TEST: Final = "test"
"""The name of the simulated host on which the test function runs."""


@final
class RunObservation(Observation):
    """Collects the errors of the current Trio run. What the marker of a pytest test allows is allowed here too."""

    def __init__(self, allowed: AllowedFailures) -> None:
        if of_tests := [each for each in OBSERVATIONS if each.run is None]:
            allowed = allowed.including(of_tests[-1].failures.allowed)
        super().__init__(lambda: UnseenFailures(allowed), trio.lowlevel.current_trio_token())

    def interrupted(self, error: BaseException) -> None:
        # For a host or an actor, the end of its block is a normal shutdown.
        is_test = getattr(simulated_environment(), "host", TEST) == TEST and CURRENT.get() is None
        if is_test and (place := skipped_assertion(error)) is not None:
            problem = f"A shutdown ended the `async with` block, so the assertion at {place} did not run"
            self.failures.add(AssertionError(problem).with_traceback(error.__traceback__), "the test", None, None)

    def explain(self, failure: BaseException) -> None:
        """Note the likely cause of a test's own `failure` on it."""
        if (note := self.failures.explain(failure)) is not None:
            failure.add_note(note)
