"""Errors raised by diagnostics."""

from __future__ import annotations

from lifecycle._errors import ContractViolation


class DiagnosticsInvalid(ContractViolation):
    """Diagnostics options are invalid. `mistakes` has one message per invalid field."""

    def __init__(self, mistakes: tuple[str, ...]) -> None:
        super().__init__(mistakes)
        self.mistakes = mistakes

    def __str__(self) -> str:
        return "Invalid diagnostics options: " + "; ".join(self.mistakes)
