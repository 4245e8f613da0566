"""Calls to a Redis that fail with the errors of this package."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Any, cast

import trio
from coredis.exceptions import (
    AuthenticationError,
    AuthorizationError,
    BusyLoadingError,
    InvalidResponse,
    MovedError,
    ReadOnlyError,
    RedisError,
    UnknownCommandError,
    WrongTypeError,
)

from .._errors import (
    LeasesError,
    LoginRefused,
    NotAStore,
    OutcomeUnknown,
    PayloadsFull,
    PermissionRefused,
    RecordDamaged,
    ServerError,
    StoreBusy,
    StoreError,
    StoreSilent,
    StoreUnavailable,
)
from .._net._errors import NotSent
from ._redis_link import Connections, Unanswered, Unsent

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from ._redis_url import RedisUrl
    from ._redis_wire import Argument, Command

SLOWEST = 8 * 1024**2
"""Bytes per second at which a large value may travel: a call's limit grows with what it sends."""

_log = logging.getLogger("tenure.leases.payload")

_PASSING = {
    "MISCONF": "it cannot save its data, and so takes none",
    "MASTERDOWN": "it is a replica that has lost its master",
    "CLUSTERDOWN": "its cluster is down",
    "NOREPLICAS": "it has too few replicas, and so takes no data",
}


class Calls:
    """Asks a Redis. Leases have connections of their own, so that no renewal waits behind a value."""

    def __init__(self, url: RedisUrl, *, most: int) -> None:
        self._url = url
        self._values = Connections(url, most)
        self._leases = Connections(url, 2)
        self.runs = (self._values.run, self._leases.run)

    def close(self) -> None:
        """Close all connections: calls under way fail."""
        self._values.close()
        self._leases.close()

    async def check_eviction(self) -> None:
        """Raises NotAStore if values may go before their lease does."""
        try:
            answer: bytes = await self.ask("info", b"INFO", b"memory")
        except PermissionRefused:
            _log.warning("%s does not tell its maxmemory-policy: it must be noeviction", self._url.uid)
            return
        lines = [line.partition(":") for line in answer.decode(errors="replace").splitlines()]
        told = {name: value for name, _, value in lines}
        policy = told.get("maxmemory_policy", "noeviction")
        if policy != "noeviction" and told.get("maxmemory", "0") != "0":
            problem = f"it pushes values out when its memory is full (maxmemory-policy {policy}); set it to noeviction"
            raise NotAStore(str(self._url.endpoint), problem)

    async def ask(
        self,
        operation: str,
        command: bytes,
        *words: Argument,
        key: str = "",
        of_lease: bool = False,
        once: bool = False,
    ) -> Any:
        """A command's answer. `key` is what an error may name. What is to be done only `once` raises OutcomeUnknown if
        it was sent and not answered. A checkpoint."""
        return await self._ask(operation, ((command, *words),), key, of_lease=of_lease, once=once)

    async def ask_together(self, operation: str, *commands: Command, key: str, size: int) -> Sequence[Any]:
        """The answers of commands that are done at one moment, all or none. It may be repeated. A checkpoint."""
        answers = await self._ask(operation, ((b"MULTI",), *commands, (b"EXEC",)), key, size=size)
        for answer in answers:
            if isinstance(answer, RedisError):
                raise self._refusal(operation, answer, key) from answer
        return cast("Sequence[Any]", answers)

    async def _ask(
        self,
        operation: str,
        commands: Sequence[Command],
        key: str,
        *,
        size: int = 0,
        of_lease: bool = False,
        once: bool = False,
    ) -> Any:
        limit = self._url.timeout + size / SLOWEST
        connections = self._leases if of_lease else self._values
        try:
            with trio.move_on_after(limit):
                return await connections.ask(*commands, again=not once)
        except Unsent as error:
            raise self._unsent(operation, error.__cause__) from error.__cause__
        except Unanswered as error:
            raise self._unanswered(operation, "the connection ended before the answer", once=once) from error.__cause__
        except RedisError as error:
            raise self._refusal(operation, error, key) from error
        raise self._unanswered(operation, f"no answer within {limit:g} s", once=once)

    def _unanswered(self, operation: str, problem: str, *, once: bool) -> StoreError:
        return (OutcomeUnknown if once else StoreSilent)(self._url.uid, operation, problem)

    def _unavailable(self, operation: str, problem: str) -> StoreUnavailable:
        return StoreUnavailable(self._url.uid, operation, problem, (str(self._url.endpoint),))

    def _unsent(self, operation: str, error: BaseException | None) -> LeasesError:
        """Why there is no connection."""
        for cause in _causes(error):
            if isinstance(cause, LeasesError):
                return cause
            if isinstance(cause, NotSent):
                return cause.error or self._unavailable(operation, cause.problem)
            if type(cause) is InvalidResponse:
                return NotAStore(str(self._url.endpoint), "what answers is no Redis")
            if isinstance(cause, UnknownCommandError):
                return NotAStore(str(self._url.endpoint), "it is older than Redis 6")
            if isinstance(cause, (AuthenticationError, AuthorizationError)):
                return self._refusal(operation, cause, "")
        return self._unavailable(operation, "it does not answer the login")

    def _refusal(self, operation: str, error: RedisError, key: str) -> StoreError:
        """What an answer means that says no. The first word of it is its code, where `coredis` has no class for it."""
        uid, user = self._url.uid, None if self._url.credentials is None else self._url.credentials.user
        code = str(error).partition(" ")[0]
        match error:
            case AuthenticationError():
                return LoginRefused(uid, user, "it asks for another user and password")
            case AuthorizationError():
                return PermissionRefused(uid, user, operation)
            case BusyLoadingError():
                return self._unavailable(operation, "it is still loading its data")
            case ReadOnlyError():
                return self._unavailable(operation, "it is a replica, and takes no data")
            case MovedError():
                return NotAStore(str(self._url.endpoint), "it is a part of a Redis cluster; name a Redis of its own")
            case WrongTypeError():
                return RecordDamaged(uid, key, "it is no hash")
            case _:
                pass
        if code == "OOM":
            return PayloadsFull(uid, operation)
        if code == "BUSY":
            return StoreBusy(uid, operation)
        if code in _PASSING:
            return self._unavailable(operation, _PASSING[code])
        return ServerError(uid, operation, None, str(error))


def _causes(error: BaseException | None) -> Iterator[BaseException]:
    while error is not None:
        yield error
        error = error.__cause__ or error.__context__
