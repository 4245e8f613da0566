"""A kick that runs in steps, so that the owner can serve other clients in between."""

from typing import Final, final

from actors.tubes import _replies as protocol

lazy from ._store import TubeStore
lazy from ._tube import Tube

KICK_STEP: Final = 1000
"""The most jobs that are kicked without yielding to the event loop."""


@final
class LargeKick:
    """The progress of a kick of more than `KICK_STEP` jobs.

    The kind and number of jobs are fixed at the start. The kick therefore ends even if workers keep burying jobs, and
    does not move on to delayed jobs if another client removes the buried ones.
    """

    __slots__ = ("_is_buried", "_is_log_full", "_kicked", "_store", "_tube", "remaining")

    def __init__(self, store: TubeStore, tube: Tube, bound: int) -> None:
        self._store = store
        self._tube = tube
        self._is_buried = bool(tube.buried)
        self._is_log_full = False
        self._kicked = 0
        self.remaining: int = min(bound, tube.kickable)
        """An upper bound on the jobs still to kick. 0 once the kick has ended."""

    def step(self) -> None:
        """Kick the next jobs. The kick ends early if none are left or the log is full."""
        kicked = self._store.kick(self._tube, min(self.remaining, KICK_STEP), buried=self._is_buried)
        if kicked:
            self._kicked += kicked
            self.remaining -= kicked
        else:
            self._is_log_full = kicked is None
            self.remaining = 0

    def reply(self) -> bytes:
        """Build the reply for the jobs kicked so far."""
        if self._is_log_full and not self._kicked:
            return protocol.OUT_OF_MEMORY
        return protocol.KICKED_SOME % self._kicked
