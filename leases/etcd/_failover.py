"""Sans-I/O endpoint selection and failover."""

from __future__ import annotations

from typing import TYPE_CHECKING

import attrs

from lifecycle._util._backoff import backoff_delay

if TYPE_CHECKING:
    import random
    from collections.abc import Sequence

    from .._net._endpoint import Endpoint

INITIAL_BACKOFF = 0.2
"""Initial backoff for a failed endpoint, in seconds. It doubles with each failure."""

MAX_BACKOFF = 5.0
"""Maximum backoff in seconds."""


@attrs.define
class _EndpointHealth:
    failures: int = 0
    until: float = 0.0


class EndpointSelector:
    """A sticky failover policy: requests use one endpoint until it fails.

    Failed endpoints are tried last, in the order in which their backoff ends.
    """

    def __init__(self, endpoints: Sequence[Endpoint], rng: random.Random) -> None:
        self.endpoints: tuple[Endpoint, ...] = tuple(dict.fromkeys(endpoints))
        if not self.endpoints:
            raise ValueError("At least one endpoint is required")
        self._rng: random.Random = rng
        self._states: dict[Endpoint, _EndpointHealth] = {endpoint: _EndpointHealth() for endpoint in self.endpoints}
        self._preferred: int = 0

    def order(self, now: float) -> list[Endpoint]:
        """Return all endpoints in the order in which to try them."""
        turned = self.endpoints[self._preferred :] + self.endpoints[: self._preferred]
        return sorted(turned, key=lambda endpoint: max(self._states[endpoint].until - now, 0.0))

    def down(self, now: float) -> tuple[Endpoint, ...]:
        """Return the endpoints that are in backoff."""
        return tuple(endpoint for endpoint in self.endpoints if self._states[endpoint].until > now)

    def failed(self, endpoint: Endpoint, now: float) -> None:
        """Record an endpoint's failure and start its backoff."""
        state = self._states[endpoint]
        if now >= state.until:  # Concurrent requests count as one failure.
            state.failures += 1
            delay = backoff_delay(state.failures, INITIAL_BACKOFF, MAX_BACKOFF)
            state.until = now + delay * self._rng.uniform(0.5, 1.0)
        if endpoint == self.endpoints[self._preferred]:
            self._preferred = self.endpoints.index(self.order(now)[0])

    def succeeded(self, endpoint: Endpoint) -> None:
        """Clear an endpoint's backoff after any valid response, including an error."""
        state = self._states[endpoint]
        state.failures, state.until = 0, 0.0
