"""Find and spawn requests that arrive while the local system shuts down.

Design: They are left to the next incarnation, as after a crash: a find gets no reply until the link closes, and a spawn
is refused with `SystemStopped`, which the peer retries. But the peer may be asking on behalf of a request from this
node, and then each would wait for the other until the deadline. So once a request to that peer is slow, the peer gets
the ordinary errors.
"""

from collections import deque
from collections.abc import Callable
from typing import Final

lazy from ._session import PeerSession

_SLOW_REPLY: Final = 1.0
_MAX_HELD: Final = 10_000


class Deferral:
    """Decides whether one peer must wait for the next incarnation."""

    def __init__(self, session: PeerSession) -> None:
        self._session = session
        self._held: deque[Callable[[], None]] = deque(maxlen=_MAX_HELD)
        self._has_begun = self._has_ended = False

    def applies(self) -> bool:
        """Return whether to defer a request that has just arrived."""
        if self._has_ended or not self._session.local.system.is_shutting_down_:
            return False
        if not self._has_begun:
            self._has_begun = True
            when_reply_is_slow(self._session, lambda: set(self._session.asks), self._end)
        return True

    def hold(self, answer: Callable[[], None]) -> None:
        """Keep the function that answers a deferred request, in case the deferral ends."""
        self._held.append(answer)

    def _end(self) -> None:
        self._has_ended = True
        while self._held:
            self._held.popleft()()


def when_reply_is_slow(session: PeerSession, requests: Callable[[], set[int]], call: Callable[[], None]) -> None:
    """Call `call` once one of the serial numbers that `requests` returns has been pending for a second or two."""

    def check(earlier: set[int]) -> None:
        pending = requests()
        if not earlier.isdisjoint(pending):
            call()
        elif session.lost is None:
            session.local.system.timers.call_after(_SLOW_REPLY, lambda: check(pending))

    check(set())
