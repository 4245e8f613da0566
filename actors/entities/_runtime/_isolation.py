"""Tell a request that blocks or kills its owner from those that were only in flight with it.

A request is retried when the process that owns its entity is *lost*: it dies, or blocks past the ownership TTL. If the
request's own handler did that, the retries would take down one process after another. Such a request must fail, but
the others that were in flight on the same owners must not. Nothing records which handler was at fault, so this module
collects evidence:

- A request's *blame* is a score that grows with each owner that it loses. At `MAX_BLAME`, the request fails.
- Its *stake* is the amount by which its blame would grow if its current owner were lost now.
- An owner's *suspect* is the one request that it currently holds responsible. The others are *bystanders*.

For example, A, B and C are in flight, and the handler of B kills the process. All three get a blame of 1. The next
owner starts them one at a time, and each is the suspect in turn, with a stake of 2. A commits. B kills this owner too,
and reaches a blame of 3. C had not started, so it keeps 1. The third owner fails B and runs C.

Invariants:

- A request fails at `MAX_BLAME`, unless the store has its reply. The next owner decides, because only it can read that
  reply, so the error means that the request was not applied.
- After the first loss, another one counts only if the handler had started on that owner. A request that waited there,
  or that was sent to an owner that was blocked already, keeps its blame.
- An owner has at most one suspect, so a second loss fails at most one request.
- A handover, a shutdown, a link reset or an outage of the store fails no harmless request.

Design: The process that made a request keeps its blame, because the request is stored nowhere else. The owner therefore
tells that process whenever the stake changes. Requests without blame never wait.

Most losses are ordinary crashes, so the starts are spread over only `MAX_DELAY`. A request is the suspect until it has
committed or used its share of that time, and again if it is the last one running. If a handler kills its owner while it
is not the suspect, its request gets only `BYSTANDER_BLAME`. It then gets a third owner, where each such request runs
alone, for up to `MAX_SECOND_DELAY`.

Rejected:

- Counting each start in the store, as for stored messages. Every request would pay for a second commit.
- Failing after any two losses. The requests that were interrupted together are sent again together, so one faulty
  request, or a second crash, would fail them all.
- Running each request alone until it commits. An ordinary crash would delay slow requests until their timeouts.
- Isolating at the sender. Several processes send to one owner.
"""

from math import inf
from typing import Final, final

import trio

from ._call import BYSTANDER_BLAME, SUSPECT_BLAME, Call
from ._wakeup import Wakeup
lazy from ._partitions import PartitionTable

MAX_BLAME: Final = BYSTANDER_BLAME + SUSPECT_BLAME
MAX_DELAY: Final = 3.0
MAX_SECOND_DELAY: Final = 10.0
"""Seconds after the first isolated request at which those with one and with two losses stop waiting."""


@final
class Isolation:
    """The queue of one host's requests that have lost an owner."""

    def __init__(self, partitions: PartitionTable) -> None:
        self._partitions = partitions
        self._waiting: dict[Call, trio.Event] = {}
        self._running: set[Call] = set()
        self._suspect: Call | None = None
        self._began = -inf
        self._changed = Wakeup()

    async def enter(self, call: Call) -> None:
        """Wait until the handler of `call` may start, but for at most a third of its remaining time."""
        now = trio.current_time()
        if not self._waiting and not self._running:
            self._began = now
        self._waiting[call] = may_start = trio.Event()
        self._changed.set()
        with trio.move_on_at(min(self._ends_at(call), now + (call.deadline - now) / 3)) as scope:
            call.interrupt = scope.cancel
            try:
                await may_start.wait()
            finally:
                call.interrupt = None
        if not may_start.is_set() and not call.is_abandoned:
            self._start(call)
            await self._set_suspect(None)
            await self._set_stake(call, BYSTANDER_BLAME)

    def leave(self, call: Call) -> None:
        """Let the next call start, because `call` has committed or was given back."""
        self._waiting.pop(call, None)
        self._running.discard(call)
        if self._suspect is call:
            self._suspect = None
        self._changed.set()

    async def run(self) -> None:
        """Start the waiting calls in order."""
        while True:
            call = next(iter(self._waiting), None)
            if call is None:
                await self._set_suspect(next(iter(self._running)) if len(self._running) == 1 else None)
                await self._changed.wait()
                continue
            await self._set_suspect(call)
            if call in self._waiting:
                self._start(call)
                await self._wait_for_share(call)

    def _start(self, call: Call) -> None:
        self._waiting.pop(call).set()
        self._running.add(call)
        self._changed.set()

    def _ends_at(self, call: Call) -> float:
        return self._began + (MAX_DELAY if call.blame == BYSTANDER_BLAME else MAX_SECOND_DELAY)

    async def _wait_for_share(self, call: Call) -> None:
        await trio.lowlevel.checkpoint()  # However small the share, it includes the handler's first step.
        started = trio.current_time()
        while call in self._running:
            shares = 1 + len(self._waiting) if call.blame == BYSTANDER_BLAME else 1
            with trio.move_on_at(started + (self._ends_at(call) - started) / shares) as scope:
                await self._changed.wait()
            if scope.cancelled_caught:
                return

    async def _set_suspect(self, call: Call | None) -> None:
        previous, self._suspect = self._suspect, call
        if previous is not call:
            if previous is not None and previous in self._running:
                await self._set_stake(previous, BYSTANDER_BLAME)
            if call is not None and call is self._suspect:
                await self._set_stake(call, SUSPECT_BLAME)

    async def _set_stake(self, call: Call, stake: int) -> None:
        # After a blocked event loop, the stakes must stay as they were when it blocked.
        if call.partition in self._partitions.open and not self._partitions.was_blocked:
            call.stake = stake
            if call.announce_stake is not None:
                await call.announce_stake(stake)
