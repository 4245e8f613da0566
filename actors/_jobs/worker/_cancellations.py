"""Find the claimed jobs that someone has cancelled. A cancellation only sets a flag in the job's row."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Final, final

import trio

from leases import LeasesError
lazy from actors._jobs.table._protocol import WorkerSession

lazy from ._slots import Claim

CANCEL_POLL: Final = 1.0
"""Seconds between checks while a process has jobs."""
REQUEST_CANCEL_POLL: Final = 0.05
"""Likewise for requests to entities, whose handlers are short."""


@final
class Cancellations:
    """Reads the flags of the jobs in `claims`, which is the fetcher's own dictionary."""

    def __init__(self, session: WorkerSession, claims: Mapping[str, Claim]) -> None:
        self._session = session
        self._claims = claims
        self._has_requests = trio.Event()

    async def check(self, ids: Sequence[str]) -> None:
        """Ask the store about these jobs, and end the claims of the cancelled ones."""
        with suppress(LeasesError):  # The next survey reports an outage.
            for id in await self._session.cancelled(ids):
                claim = self._claims.get(id)  # It may have ended during the call.
                if claim is not None and claim.cancellation is None:
                    claim.slots.cancel(claim)

    def note_request(self) -> None:
        """Make `watch_requests` poll until the process has no more requests to entities."""
        self._has_requests.set()

    async def watch_requests(self) -> None:
        """Check the claimed requests to entities until this task is cancelled."""
        while True:
            await self._has_requests.wait()
            await trio.sleep(REQUEST_CANCEL_POLL)
            if ids := [id for id, claim in self._claims.items() if claim.slots.is_awaited]:
                await self.check(ids)
            else:
                self._has_requests = trio.Event()
