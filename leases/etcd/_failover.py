"""Which endpoint is asked, and which are left alone for a while. No I/O: a plain object that is told the time."""

from __future__ import annotations

from typing import TYPE_CHECKING

import attrs

from lifecycle._util._backoff import backoff_delay

if TYPE_CHECKING:
    import random
    from collections.abc import Sequence

    from .._net._endpoint import Endpoint

DOWN_LEAST = 0.2
"""Seconds that an endpoint is left alone after its first failure; each further one after that doubles them."""

DOWN_MOST = 5.0
"""The most seconds of it."""


@attrs.define
class _State:
    failures: int = 0
    until: float = 0.0


class EndpointSelector:
    """The endpoints of one store. Calls stay with one until it fails, and then stay with another.

    Endpoints that failed are left alone for a while, unless all have: then the one comes first whose time is up first.
    """

    def __init__(self, endpoints: Sequence[Endpoint], rng: random.Random) -> None:
        self.endpoints: tuple[Endpoint, ...] = tuple(dict.fromkeys(endpoints))
        if not self.endpoints:
            raise ValueError("At least one endpoint is required")
        self._rng: random.Random = rng
        self._states: dict[Endpoint, _State] = {endpoint: _State() for endpoint in self.endpoints}
        self._preferred: int = 0

    def order(self, now: float) -> list[Endpoint]:
        """All endpoints, in the order in which to try them."""
        turned = self.endpoints[self._preferred :] + self.endpoints[: self._preferred]
        return sorted(turned, key=lambda endpoint: max(self._states[endpoint].until - now, 0.0))

    def down(self, now: float) -> tuple[Endpoint, ...]:
        """Those that are left alone now."""
        return tuple(endpoint for endpoint in self.endpoints if self._states[endpoint].until > now)

    def failed(self, endpoint: Endpoint, now: float) -> None:
        """An endpoint could not be reached, did not answer, or is not able to."""
        state = self._states[endpoint]
        if now >= state.until:  # else it is another call that was under way
            state.failures += 1
            delay = backoff_delay(state.failures, DOWN_LEAST, DOWN_MOST)
            state.until = now + delay * self._rng.uniform(0.5, 1.0)
        if endpoint == self.endpoints[self._preferred]:
            self._preferred = self.endpoints.index(self.order(now)[0])

    def succeeded(self, endpoint: Endpoint) -> None:
        """An endpoint answered as a store does, be it with an error."""
        state = self._states[endpoint]
        state.failures, state.until = 0, 0.0
