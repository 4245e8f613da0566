"""Errors raised by memory limit detection and validation."""

from __future__ import annotations

from lifecycle._errors import ContractViolation, OperationalError

MEMORY_VARIABLE = "TENURE_PROCESS_MEMORY_LIMIT_BYTES"
"""The environment variable that overrides the memory limit, in bytes."""


class MemoryInvalid(ContractViolation):
    """A memory limit or policy is invalid. `mistakes` lists every problem."""

    def __init__(self, mistakes: tuple[str, ...]) -> None:
        super().__init__(mistakes)
        self.mistakes = mistakes

    def __str__(self) -> str:
        return "Invalid memory settings: " + "; ".join(self.mistakes)


class MemoryVariableInvalid(OperationalError):
    """The environment variable `variable` is not a positive size."""

    def __init__(self, variable: str, problem: str = "expected a positive number of bytes") -> None:
        super().__init__(variable)
        self.variable = variable
        self._problem = problem

    def __str__(self) -> str:
        return (
            f"Environment variable {self.variable} is invalid: {self._problem}. Unset it to "
            "detect the limit automatically."
        )


class MemoryUndetected(OperationalError):
    """The memory limit could not be detected.

    `path` is the unusable file, or None if no source was found. Any `OSError` is the `__cause__`.
    """

    def __init__(self, path: str | None, problem: str) -> None:
        super().__init__(path, problem)
        self.path = path
        self.problem = problem

    def __str__(self) -> str:
        return (
            f"Cannot detect the memory limit: {self.path or 'the machine'} {self.problem}. Set {MEMORY_VARIABLE} or "
            "RuntimeConfig(memory_limit=...)."
        )


class MemoryTooSmall(OperationalError):
    """A policy leaves no memory for budgets. `limit` and `headroom` are in bytes; `source` is the limit's origin."""

    def __init__(self, limit: int, source: str, headroom: int) -> None:
        super().__init__(limit, source, headroom)
        self.limit = limit
        self.source = source
        self.headroom = headroom

    def __str__(self) -> str:
        return (
            f"The memory limit of {self.limit} bytes ({self.source}) leaves nothing for budgets with a headroom of "
            f"{self.headroom} bytes. Raise the limit, or use a MemoryPolicy with less headroom or a larger fraction."
        )
