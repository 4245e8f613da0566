"""Calls to an etcd: which endpoint, how long, how often, with which login, and what a failure means to the caller."""

from __future__ import annotations

import random
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager, nullcontext
from typing import TYPE_CHECKING

import attrs
import trio

from lifecycle._util._backoff import backoff_delay
from lifecycle._util._rate_limited_log import RateLimitedLog

from .._errors import CertificateRefused, LoginRefused, NotAStore, OutcomeUnknown, ServerError, StoreUnavailable
from .._net._credentials import Credentials
from .._net._errors import NotSent
from .._net._limiter import CallLimiter
from ._auth import Login
from ._error_mapping import error_of
from ._failover import EndpointSelector
from ._protocol import AnswerTooLarge, HttpAnswer, SentUnanswered

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Mapping, Sequence

    from .._errors import LeasesError, StoreError
    from .._net._endpoint import Endpoint
    from ._protocol import CallKind, Chunks, Transport

_AUTHENTICATE = "/v3/auth/authenticate"
_SILENT = 0.5  # seconds without an answer after which a caller's deadline speaks against the endpoint
_RENEWALS = 3  # logins for one call: each change of a user or a role, too, makes etcd refuse writes under way
_REPEATABLE: frozenset[CallKind] = frozenset({"read", "keepalive"})

_Tried = NotSent | SentUnanswered | StoreUnavailable | NotAStore
_TRIED = (NotSent, SentUnanswered, StoreUnavailable, NotAStore)
"""How an attempt fails after which another may follow: nothing was done, or doing it twice does no harm."""

ENDPOINT_FAILED = (StoreUnavailable, NotAStore, CertificateRefused)
"""What `at` and `stream` raise if it is the endpoint that fails: another one may do better."""


@attrs.frozen
class CallSettings:
    """Limits of calls. Times in seconds.

    Attributes:
        timeout: the time limit of one call, including retries. Waiting behind other calls does not count while the
            server keeps replying to them.
        attempt: the most that one attempt of a read takes while there are other endpoints to ask; less, half of what
            is left of the call.
        beat: the same for a keepalive.
        writes, commits, reads, keepalives, admins: the maximum number of calls of each class in flight; more wait.
        rounds: how often each endpoint is tried at most, as far as that is safe.
        pause: what is waited, with jitter, after all endpoints were tried; it doubles with each round.
    """

    timeout: float = 5.0
    attempt: float = 2.0
    beat: float = 1.5
    writes: int = 16
    commits: int = 8
    reads: int = 16
    keepalives: int = 8
    admins: int = 2
    rounds: int = 3
    pause: float = 0.05


def concurrency(settings: CallSettings) -> dict[CallKind, int]:
    """The maximum number of calls in flight for each class."""
    return {
        "write": settings.writes,
        "commit": settings.commits,
        "read": settings.reads,
        "keepalive": settings.keepalives,
        "admin": settings.admins,
    }


@attrs.frozen
class _Call:
    """What is asked, wherever: `operation` names it in errors, and without a `login` it goes without a token."""

    path: str
    body: bytes
    kind: CallKind
    operation: str
    login: Login | None

    @property
    def repeatable(self) -> bool:
        """Whether doing it twice does no harm."""
        return self.kind in _REPEATABLE


class RpcClient:
    """Calls to the endpoints of one store, through a transport.

    A call goes to the endpoint that answered last. If it fails there, the endpoint is left alone for a while, and the
    call goes to the next if that is safe: a read or keepalive always, a write only if nothing of it was sent or the
    store says that it did nothing. A write that was sent and not answered is an `OutcomeUnknown`.

    Args:
        store: the store's name in errors and logs, without secrets.
        credentials: who logs in, None if nobody does.
        seed: of the jitter.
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
        self.login: Login | None = None if credentials is None else Login(store, credentials, self._authenticate)
        self._transport: Transport = transport
        self._rng: random.Random = random.Random(seed)
        self._rotation: EndpointSelector = EndpointSelector(endpoints, self._rng)
        self._slots = {kind: CallLimiter(store, limit) for kind, limit in concurrency(self.settings).items()}
        self._log: RateLimitedLog = RateLimitedLog("tenure.leases.etcd", store=store)

    def endpoints(self) -> list[Endpoint]:
        """All endpoints, in the order in which they are tried now."""
        return self._rotation.order(trio.current_time())

    def slot(self, kind: CallKind, operation: str) -> AbstractAsyncContextManager[float]:
        """Hold a slot and yield its deadline. Calls to `invoke` with that deadline share the slot and one timeout."""
        return self._slots[kind].slot(operation, self.settings.timeout)

    async def invoke(
        self, path: str, body: bytes, *, kind: CallKind, operation: str, deadline: float | None = None
    ) -> bytes:
        """The body of the answer to one call. `operation` names it in errors, with its key, never with a value.

        Raises typed errors (see `CoordinationStore`), and none of a transport. A checkpoint. Cancellation ends it at
        once; a write may have been done then.
        """
        async with self.slot(kind, operation) if deadline is None else nullcontext(deadline) as until:
            until = min(until, trio.current_effective_deadline())
            if self.login is not None:
                await self._token(self.login, until)  # its failure is not one of an endpoint: not to be repeated
            return await self._rounds(_Call(path, body, kind, operation, self.login), until)

    async def at(self, endpoint: Endpoint, path: str, body: bytes, *, kind: CallKind, operation: str) -> bytes:
        """The same at one endpoint and no other, tried once: for what must be asked of the member that answered before.
        A read takes at most `attempt` seconds, a keepalive `beat`."""
        async with self.slot(kind, operation) as deadline:
            deadline = self._until(kind, min(deadline, trio.current_effective_deadline()))
            try:
                return await self._one(endpoint, _Call(path, body, kind, operation, self.login), deadline)
            except _TRIED as failure:
                error = self._given_up(operation, {endpoint: failure})
            raise error

    @asynccontextmanager
    async def stream(
        self, endpoint: Endpoint, path: str, body: bytes, *, operation: str
    ) -> AsyncGenerator[Chunks, None]:
        """An answer without an end from one endpoint, entered when its head is there, within `attempt` seconds. Its
        `receive` raises SentUnanswered; opening it raises typed errors."""
        deadline = self._deadline(min(self.settings.attempt, self.settings.timeout))
        async with AsyncExitStack() as stack:
            chunks = await self._open(stack, endpoint, path, body, operation, deadline)
            self._rotation.succeeded(endpoint)
            yield chunks

    def failed(self, endpoint: Endpoint, problem: str) -> None:
        """An endpoint does not do what it should: leave it alone for a while."""
        self._rotation.failed(endpoint, trio.current_time())
        where = str(endpoint)
        self._log.warning(
            where, "Endpoint %s of %s failed: %s", where, self.store, problem, endpoint=where, problem=problem
        )

    async def reset(self, endpoint: Endpoint) -> None:
        """Use none of the present connections to an endpoint again: an answer was not what was asked for."""
        await self._transport.reset(endpoint)

    async def aclose(self) -> None:
        """Close the transport."""
        await self._transport.aclose()

    # ---------------------------------------------------------------- attempts

    async def _rounds(self, call: _Call, deadline: float) -> bytes:
        """A call at one endpoint after the other, as long as that is safe."""
        failures: dict[Endpoint, _Tried] = {}
        for number in range(self.settings.rounds):
            if number:
                await self._pause(number, deadline)
            for endpoint in self.endpoints():
                try:
                    return await self._one(endpoint, call, self._until(call.kind, deadline))
                except _TRIED as failure:
                    failures.pop(endpoint, None)  # the latest last
                    failures[endpoint] = failure
                if trio.current_time() >= deadline:
                    break
            if trio.current_time() >= deadline:
                break
        if call.login is not None and all(isinstance(failure, SentUnanswered) for failure in failures.values()):
            call.login.forget()  # some versions of etcd close the connection if they do not know a token (etcd #15256)
        raise self._given_up(call.operation, failures)

    async def _one(self, endpoint: Endpoint, call: _Call, deadline: float) -> bytes:
        """One attempt, of which the rotation is told. Raises one of `_Tried` if another may follow."""
        started = trio.current_time()
        try:
            answer = await self._sent(endpoint, call, deadline)
        except trio.Cancelled:
            if (now := trio.current_time()) >= deadline and now - started >= _SILENT:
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
            if not call.repeatable:
                raise OutcomeUnknown(self.store, call.operation, f"{endpoint}: {failure.problem}") from failure
            if isinstance(failure, AnswerTooLarge):
                raise ServerError(self.store, call.operation, None, failure.problem) from failure
            raise
        except Exception:
            self._rotation.succeeded(endpoint)  # it answered
            raise
        self._rotation.succeeded(endpoint)
        return answer

    async def _sent(self, endpoint: Endpoint, call: _Call, deadline: float) -> bytes:
        """One call, made again if its token had expired, and if it met a connection that had just been closed."""
        login, renewals, reset = call.login, 0, not call.repeatable
        while True:
            token = None if login is None else await self._token(login, deadline)
            try:
                return await self._transport.call(
                    endpoint, call.path, call.body, kind=call.kind, token=token, deadline=deadline
                )
            except HttpAnswer as answer:
                error = self._error(answer, call.operation, write=not call.repeatable)
                if login is None or renewals == _RENEWALS or not isinstance(error, LoginRefused):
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
    ) -> Chunks:
        """Open a stream into a stack, and once more if the token had expired."""
        renewed, login = False, self.login
        while True:
            token = None if login is None else await self._token(login, deadline)
            opening = self._transport.stream(endpoint, path, body, token=token, deadline=deadline)
            failure: _Tried
            try:
                return await stack.enter_async_context(opening)
            except HttpAnswer as answer:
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
            raise self._given_up(operation, {endpoint: failure})

    # ---------------------------------------------------------------- login

    async def _token(self, login: Login, deadline: float) -> str | None:
        with trio.CancelScope(deadline=deadline):
            return await login.token()
        raise StoreUnavailable(self.store, "the login", "timed out waiting for a response")

    async def _authenticate(self, body: bytes) -> bytes:
        deadline = self._deadline(self.settings.timeout)
        return await self._rounds(_Call(_AUTHENTICATE, body, "read", "the login", None), deadline)

    # ---------------------------------------------------------------- limits and failures

    def _deadline(self, limit: float) -> float:
        return min(trio.current_effective_deadline(), trio.current_time() + limit)

    def _until(self, kind: CallKind, deadline: float) -> float:
        """The end of one attempt: what may be repeated leaves other endpoints half of the time, if there are any."""
        if kind not in _REPEATABLE or len(self._rotation.endpoints) == 1:
            return deadline
        now = trio.current_time()
        most = self.settings.beat if kind == "keepalive" else self.settings.attempt
        return now + min(most, max(deadline - now, 0.0) / 2)

    async def _pause(self, number: int, deadline: float) -> None:
        delay = backoff_delay(number, self.settings.pause) * self._rng.uniform(0.5, 1.5)
        await trio.sleep_until(min(trio.current_time() + delay, deadline))

    def _error(self, answer: HttpAnswer, operation: str, *, write: bool) -> LeasesError:
        return error_of(answer.status, answer.body, store=self.store, operation=operation, user=self.user, write=write)

    def _given_up(self, operation: str, failures: Mapping[Endpoint, _Tried]) -> StoreError:
        """What the caller is told when no attempt succeeded: what is wrong with the endpoints, if it is with all."""
        last = list(failures.values())[-1]
        finals = [_final(failure) for failure in failures.values()]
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


def _final(failure: _Tried) -> StoreError | None:
    if isinstance(failure, NotSent | SentUnanswered):
        return failure.error
    return failure if isinstance(failure, NotAStore) else None
