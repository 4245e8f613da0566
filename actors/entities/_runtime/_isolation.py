"""Tell a request that blocks or kills its owner from those that were only in flight with it.

Invariants:

- A request fails after `MAX_LOST_OWNERS`, unless the store has its reply. The next owner decides, because only it can
  read that reply, so the error means that the request was not applied.
- The second loss counts only if the handler had started on that owner. A request that waited there, or that was sent
  to an owner that was blocked already, keeps its count.

Design: The process that made a request counts its lost owners, because the request is stored nowhere else. It cannot
know which handler was at fault, so the first loss counts for every request in flight. The next owner runs those one at
a time, each until it has committed, and tells the sender before it starts one. Requests without a loss never wait.

Isolation delays the recovery from an ordinary crash, so it ends after `MAX_DELAY`, and no request spends more than a
third of its remaining time on it. The rest then run concurrently, and a second loss fails all that had started.

Rejected:

- Counting each start in the store, as for stored messages. Every request would pay for a second commit.
- Failing after any two losses. The requests that were interrupted together are sent again together, so one faulty
  request would fail them all.
- Isolating at the sender. Several processes send to one owner.
"""

from __future__ import annotations

from math import inf
from typing import TYPE_CHECKING, Final, final

import trio

if TYPE_CHECKING:
    from ._call import Call

MAX_LOST_OWNERS: Final = 2
MAX_DELAY: Final = 10.0
"""Seconds after the first isolated request at which the others stop waiting."""


@final
class Isolation:
    """The queue of one host's requests that have lost an owner."""

    def __init__(self) -> None:
        self._calls: dict[Call, trio.Event] = {}
        self._ends_at = -inf

    async def enter(self, call: Call) -> None:
        """Wait until the earlier calls have left, then record that the handler of `call` starts."""
        now, is_first = trio.current_time(), not self._calls
        self._calls[call] = may_start = trio.Event()
        if is_first:
            self._ends_at = now + MAX_DELAY
        else:
            with trio.move_on_at(min(self._ends_at, now + (call.deadline - now) / 3)) as scope:
                call.interrupt = scope.cancel
                try:
                    await may_start.wait()
                finally:
                    call.interrupt = None
        call.has_restarted = True
        if call.announce_start is not None and not call.is_abandoned:
            await call.announce_start()

    def leave(self, call: Call) -> None:
        """Let the next call start, because `call` has committed or was given back."""
        self._calls.pop(call, None)
        if self._calls:
            next(iter(self._calls.values())).set()
