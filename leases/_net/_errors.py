"""Internal transport failures. The clients translate them into the public errors of `leases`."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from .._errors import StoreError


class CallFailed(Exception):
    """Base class of transport failures."""


class NotSent(CallFailed):
    """The request was not sent, so it had no effect and can be retried.

    `problem` is a short description without secrets. `error`, if given, is raised to the caller when no other endpoint
    succeeds (for example, CertificateRefused); the default is StoreUnavailable.
    """

    def __init__(self, problem: str, error: StoreError | None = None) -> None:
        super().__init__(problem)
        self.problem = problem
        self.error = error
