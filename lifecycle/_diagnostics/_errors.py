"""What can be wrong with what diagnostics are asked for."""

from __future__ import annotations

from lifecycle._errors import ContractViolation


class DiagnosticsInvalid(ContractViolation):
    """Options were refused. `mistakes` are sentences that each name a field."""

    def __init__(self, mistakes: tuple[str, ...]) -> None:
        super().__init__(mistakes)
        self.mistakes = mistakes

    def __str__(self) -> str:
        return "Invalid diagnostics options: " + "; ".join(self.mistakes)
