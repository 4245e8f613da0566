"""The parts of a test in which the errors that Tenure absorbs are collected.

The pytest plugin opens one for every test of every project, so this module imports nothing of Tenure or Trio.
"""

from functools import cached_property
lazy from collections.abc import Callable

lazy from lifecycle._util._unseen_failures import UnseenFailures

OBSERVATIONS: list[Observation] = []
"""Those that are open in this process, oldest first. In production there is none."""


class Observation:
    """A `with` block whose absorbed errors go to `failures`, which `create` returns when it is first needed."""

    def __init__(self, create: Callable[[], UnseenFailures], run: object = None) -> None:
        self._create = create
        self.run = run
        """The token of the Trio run that has opened it, if any."""
        self.system: object = None
        """The core of the actor system whose errors belong here, even while a later observation is open."""

    def __enter__(self) -> Observation:
        OBSERVATIONS.append(self)
        return self

    def __exit__(self, *_: object) -> None:
        OBSERVATIONS.remove(self)

    @cached_property
    def failures(self) -> UnseenFailures:
        return self._create()

    @property
    def has_reports(self) -> bool:
        """Whether `failures` exists. Otherwise the test may not use Tenure at all."""
        return "failures" in vars(self)

    def interrupted(self, error: BaseException) -> None:
        """Handle `report_interrupted`."""
