"""Timeouts, retries, failover and authentication for etcd requests.

Endpoint selection is sans-I/O. All requests share one authentication token, which is refreshed when etcd rejects it.
"""

from __future__ import annotations

import random
from collections.abc import AsyncGenerator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager, nullcontext

import attrs
import trio

from lifecycle._util._backoff import backoff_delay
from lifecycle._util._rate_limited_log import RateLimitedLog

from .._errors import (
    CertificateRefused,
    LeasesError,
    LoginRefused,
    NotAStore,
    NotSent,
    OutcomeUnknown,
    ServerError,
    StoreError,
    StoreUnavailable,
)
from .._net._credentials import Credentials
from .._net._limiter import CallLimiter
from ._authenticator import Authenticator
from ._error_mapping import error_of
from ._protocol import CONCURRENCY, HttpStatusError, ResponseTooLarge, SentUnanswered
lazy from .._net._endpoint import Endpoint
lazy from ._http import PooledConnection
lazy from ._protocol import CallKind, Transport

_AUTHENTICATE = "/v3/auth/authenticate"
_MIN_WAIT_FOR_FAILURE = 0.5  # Minimum wait, in seconds, for a caller's timeout to count as an endpoint failure.
_MAX_RELOGINS = 3  # Logins per call. Any user or role change makes etcd reject writes in flight.
_LOGIN_TIMEOUTS = 6  # A login may take this many call timeouts.
_ROUNDS = 3  # Maximum attempts per endpoint, where retrying is safe.
_FIRST_PAUSE = 0.05  # Seconds between the first two rounds. The pause doubles each round, with jitter.
_IDEMPOTENT: frozenset[CallKind] = frozenset({"read", "keepalive"})

_Retryable = NotSent | SentUnanswered | StoreUnavailable | NotAStore
_RETRYABLE = (NotSent, SentUnanswered, StoreUnavailable, NotAStore)
"""Failures after which a retry is safe."""

ENDPOINT_FAILED = (StoreUnavailable, NotAStore, CertificateRefused)
"""Errors from single-endpoint requests after which the caller should fail over."""

INITIAL_BACKOFF = 0.2
"""Initial backoff for a failed endpoint, in seconds. It doubles with each failure."""

MAX_BACKOFF = 5.0
"""Maximum backoff in seconds."""


@attrs.frozen
class CallSettings:
    """Timeouts for etcd requests, in seconds.

    Attributes:
        timeout: The timeout of one call, including retries. Waiting behind other calls does not count while the server
            keeps replying to them.
        attempt: The timeout of one read attempt if there are other endpoints, capped at half the remaining time.
        beat: The corresponding timeout of one keepalive attempt.
    """

    timeout: float = 5.0
    attempt: float = 2.0
    beat: float = 1.5


@attrs.frozen
class _RpcRequest:
    """An endpoint-independent request. `operation` names it in errors; without `login`, no token is sent."""

    path: str
    body: bytes
    kind: CallKind
    operation: str
    login: Authenticator | None

    @property
    def idempotent(self) -> bool:
        """Whether the request is idempotent."""
        return self.kind in _IDEMPOTENT


class RpcClient:
    """A client that sends requests to a cluster and fails over between its endpoints.

    Reads and keepalives are always retried. A write is retried only if it was not sent or etcd guarantees that it had
    no effect; otherwise it raises `OutcomeUnknown`.

    Args:
        store: The store's name in errors and logs, without secrets.
        credentials: The login, if any.
        seed: Random seed for jitter.
    """

    def __init__(
        self,
        transport: Transport,
        endpoints: Sequence[Endpoint],
        *,
        store: str,
        settings: CallSettings | None = None,
        credentials: Credentials | None = None,
        seed: int | None = None,
    ) -> None:
        self.store: str = store
        self.settings: CallSettings = settings or CallSettings()
        self.user: str | None = None if credentials is None else credentials.user
        self.login: Authenticator | None = (
            None if credentials is None else Authenticator(store, credentials, self._authenticate)
        )
        self._transport: Transport = transport
        self._rng: random.Random = random.Random(seed)
        self._selector: EndpointSelector = EndpointSelector(endpoints, self._rng)
        self._slots = {kind: CallLimiter(store, limit) for kind, limit in CONCURRENCY.items()}
        self._log: RateLimitedLog = RateLimitedLog("tenure.leases.etcd", store=store)
        self._failed_endpoints: dict[Endpoint, None] = {}

    def endpoints(self) -> list[Endpoint]:
        """Return all endpoints in the order in which to try them."""
        return self._selector.order(trio.current_time())

    def slot(self, kind: CallKind, operation: str) -> AbstractAsyncContextManager[float]:
        """Hold a slot and yield its deadline. Calls to `invoke` with that deadline share the slot and one timeout."""
        return self._slots[kind].slot(operation, self.settings.timeout)

    async def invoke(
        self, path: str, body: bytes, *, kind: CallKind, operation: str, deadline: float | None = None
    ) -> bytes:
        """Send a request with failover and return the response body.

        `operation` appears in errors, so it may contain a key but never a value. Raises the errors listed in
        `CoordinationStore`. A cancelled write may have been applied.
        """
        async with self.slot(kind, operation) if deadline is None else nullcontext(deadline) as until:
            until = min(until, trio.current_effective_deadline())
            if self.login is not None:
                # Log in first, so that a login failure is not blamed on an endpoint.
                await self._token(self.login, until)
            return await self._call_with_failover(_RpcRequest(path, body, kind, operation, self.login), until)

    async def invoke_at(self, endpoint: Endpoint, path: str, body: bytes, *, kind: CallKind, operation: str) -> bytes:
        """Send a request to one endpoint without failover, using the `attempt` or `beat` timeout."""
        async with self.slot(kind, operation) as deadline:
            call = _RpcRequest(path, body, kind, operation, self.login)
            deadline = self._attempt_deadline(call, min(deadline, trio.current_effective_deadline()))
            try:
                return await self._attempt(endpoint, call, deadline)
            except _RETRYABLE as failure:
                error = self._final_error(operation, {endpoint: failure})
            raise error

    @asynccontextmanager
    async def stream(
        self, endpoint: Endpoint, path: str, body: bytes, *, operation: str
    ) -> AsyncGenerator[PooledConnection]:
        """Open a streaming response within the `attempt` timeout.

        Opening raises store errors, and reading raises `SentUnanswered`.
        """
        deadline = self._deadline(min(self.settings.attempt, self.settings.timeout))
        async with AsyncExitStack() as stack:
            chunks = await self._open(stack, endpoint, path, body, operation, deadline)
            self._selector.succeeded(endpoint)
            yield chunks

    def failed(self, endpoint: Endpoint, problem: str) -> None:
        """Record an endpoint's failure and start its backoff."""
        self._selector.failed(endpoint, trio.current_time())
        where = str(endpoint)
        text = "Endpoint %s of %s failed: %s"
        self._log.warning(where, text, where, self.store, problem, failing=where, endpoint=where, problem=problem)
        self._failed_endpoints[endpoint] = None

    def _log_recovery(self, endpoint: Endpoint) -> None:
        """Log that requests succeed again. They stay with `endpoint`, so the return of another may never be seen."""
        for failed in map(str, self._failed_endpoints):
            if failed == str(endpoint):
                self._log.recovery.succeeded(
                    failed, "Endpoint %s of %s works again", failed, self.store, endpoint=failed
                )
            else:
                text = "Requests to %s work again, through endpoint %s instead of %s"
                self._log.recovery.succeeded(failed, text, self.store, endpoint, failed, endpoint=failed)
        self._failed_endpoints.clear()

    async def reset(self, endpoint: Endpoint) -> None:
        """Stop reusing an endpoint's current connections. Requests in flight continue."""
        await self._transport.reset(endpoint)

    async def aclose(self) -> None:
        """End a login in flight, and close the transport."""
        if self.login is not None:
            await self.login.aclose()
        await self._transport.aclose()

    # Attempts

    async def _call_with_failover(self, call: _RpcRequest, deadline: float) -> bytes:
        """Try each endpoint in turn while retrying is safe."""
        failures: dict[Endpoint, _Retryable] = {}
        for number in range(_ROUNDS):
            if number:
                await self._back_off(number, deadline)
            for endpoint in self.endpoints():
                try:
                    until = self._attempt_deadline(call, deadline, is_repeat=number > 0)
                    return await self._attempt(endpoint, call, until)
                except _RETRYABLE as failure:
                    failures.pop(endpoint, None)  # Keep the most recent failure last.
                    failures[endpoint] = failure
                if trio.current_time() >= deadline:
                    break
            if trio.current_time() >= deadline:
                break
        if call.login is not None and all(isinstance(failure, SentUnanswered) for failure in failures.values()):
            call.login.forget()  # Some etcd versions drop the connection on an unknown token (etcd #15256).
        raise self._final_error(call.operation, failures)

    async def _attempt(self, endpoint: Endpoint, call: _RpcRequest, deadline: float) -> bytes:
        """Make one attempt and update the endpoint's health. Raises `_Retryable` if a retry is safe."""
        started = trio.current_time()
        try:
            answer = await self._send(endpoint, call, deadline)
        except trio.Cancelled:
            if (now := trio.current_time()) >= deadline and now - started >= _MIN_WAIT_FOR_FAILURE:
                self.failed(endpoint, "no response before the caller's deadline")
            raise
        except (NotSent, StoreUnavailable, OutcomeUnknown, NotAStore) as failure:
            self.failed(endpoint, failure.problem)
            raise
        except SentUnanswered as failure:
            if not failure.reused:
                self.failed(endpoint, failure.problem)
            if isinstance(failure.error, NotAStore):
                raise
            if not call.idempotent:
                raise OutcomeUnknown(self.store, call.operation, f"{endpoint}: {failure.problem}") from failure
            if isinstance(failure, ResponseTooLarge):
                raise ServerError(self.store, call.operation, None, failure.problem) from failure
            raise
        except Exception:
            self._selector.succeeded(endpoint)  # An error response shows that the endpoint is up.
            raise
        self._selector.succeeded(endpoint)
        if self._failed_endpoints and call.operation != "status":  # A member reports its status even without a quorum.
            self._log_recovery(endpoint)
        return answer

    async def _send(self, endpoint: Endpoint, call: _RpcRequest, deadline: float) -> bytes:
        """Send a request, retrying after an expired token or, if idempotent, a stale pooled connection."""
        login, renewals, reset = call.login, 0, not call.idempotent
        while True:
            token = None if login is None else await self._token(login, deadline)
            try:
                return await self._transport.call(
                    endpoint, call.path, call.body, kind=call.kind, token=token, deadline=deadline
                )
            except HttpStatusError as answer:
                error = self._error(answer, call.operation, write=not call.idempotent)
                if login is None or renewals == _MAX_RELOGINS or not isinstance(error, LoginRefused):
                    raise error from answer
                login.expired(token)
                renewals += 1
            except SentUnanswered as failure:
                if reset or not failure.reused:
                    raise
                await self._transport.reset(endpoint)
                reset = True

    async def _open(
        self, stack: AsyncExitStack, endpoint: Endpoint, path: str, body: bytes, operation: str, deadline: float
    ) -> PooledConnection:
        """Open a stream on `stack`, retrying once after an expired token."""
        renewed, login = False, self.login
        while True:
            token = None if login is None else await self._token(login, deadline)
            opening = self._transport.stream(endpoint, path, body, token=token, deadline=deadline)
            failure: _Retryable
            try:
                return await stack.enter_async_context(opening)
            except HttpStatusError as answer:
                error = self._error(answer, operation, write=False)
                if login is not None and not renewed and isinstance(error, LoginRefused):
                    login.expired(token)
                    renewed = True
                    continue
                if not isinstance(error, StoreUnavailable | NotAStore):
                    raise error from answer
                failure = error
            except (NotSent, SentUnanswered) as unanswered:
                failure = unanswered
            self.failed(endpoint, failure.problem)
            raise self._final_error(operation, {endpoint: failure})

    # Authentication

    async def _token(self, login: Authenticator, deadline: float) -> str | None:
        with trio.CancelScope(deadline=deadline):
            return await login.token()
        raise StoreUnavailable(self.store, "the login", "timed out waiting for a response")

    async def _authenticate(self, body: bytes) -> bytes:
        deadline = self._deadline(_LOGIN_TIMEOUTS * self.settings.timeout)
        return await self._call_with_failover(_RpcRequest(_AUTHENTICATE, body, "read", "the login", None), deadline)

    # Deadlines and errors

    def _deadline(self, limit: float) -> float:
        return min(trio.current_effective_deadline(), trio.current_time() + limit)

    def _attempt_deadline(self, call: _RpcRequest, deadline: float, *, is_repeat: bool = False) -> float:
        """Return an attempt's deadline. Idempotent requests reserve half the time for other endpoints."""
        now, is_login = trio.current_time(), call.path == _AUTHENTICATE
        if not call.idempotent or len(self._selector.endpoints) == 1:
            # Every renewal waits for the login, so one that was lost is repeated before the leases expire.
            return min(deadline, now + self.settings.timeout) if is_login and not is_repeat else deadline
        most = self.settings.beat if call.kind == "keepalive" else self.settings.attempt
        if is_login and is_repeat:  # No member has replied in time, so all may just be slow.
            most *= _LOGIN_TIMEOUTS
        return now + min(most, max(deadline - now, 0.0) / 2)

    async def _back_off(self, number: int, deadline: float) -> None:
        delay = backoff_delay(number, _FIRST_PAUSE) * self._rng.uniform(0.5, 1.5)
        await trio.sleep_until(min(trio.current_time() + delay, deadline))

    def _error(self, answer: HttpStatusError, operation: str, *, write: bool) -> LeasesError:
        return error_of(answer.status, answer.body, store=self.store, operation=operation, user=self.user, write=write)

    def _final_error(self, operation: str, failures: Mapping[Endpoint, _Retryable]) -> StoreError:
        """Return the final error: a permanent one if all endpoints gave one, or else StoreUnavailable."""
        last = list(failures.values())[-1]
        finals = [_permanent_error(failure) for failure in failures.values()]
        if finals[-1] is not None and None not in finals:
            error = finals[-1]
        elif len(failures) == 1:
            error = StoreUnavailable(self.store, operation, last.problem, tuple(map(str, failures)))
        else:
            problem = "; ".join(f"{endpoint}: {failure.problem}" for endpoint, failure in failures.items())
            error = StoreUnavailable(self.store, operation, problem, tuple(map(str, failures)))
        if error is not last:
            error.__cause__ = last
        return error


def _permanent_error(failure: _Retryable) -> StoreError | None:
    if isinstance(failure, NotSent | SentUnanswered):
        return failure.error
    return failure if isinstance(failure, NotAStore) else None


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
