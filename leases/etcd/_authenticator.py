"""The authentication token that all requests of one store share.

Design: etcd hashes a password even if the client has hung up. If each caller's timeout abandoned the login and the next
caller repeated it, a restart would keep a busy etcd from ever finishing one. So a login runs in a task of its own. A
store has no nursery, so that is a system task. It has a timeout, and closing the store cancels it and waits for it.
"""

from collections.abc import Awaitable, Callable
from contextvars import copy_context
from copy import copy
from functools import partial

import attrs
import msgspec
import trio

from lifecycle._util._thread_limit import on_thread_limit

from .._errors import LoginRefused, ServerError, StoreClosed, StoreUnavailable
from .._net._credentials import Credentials

REJECTION_CACHE_SECONDS = 5.0
"""Seconds to cache a failed login. Each password check costs etcd about 0.2 s."""

_NOT_ENABLED = 9  # FAILED_PRECONDITION: authentication is disabled.


@attrs.define
class _Login:
    scope: trio.CancelScope = attrs.field(factory=trio.CancelScope)
    done: trio.Event = attrs.field(factory=trio.Event)
    error: Exception | None = None


class _AuthResponse(msgspec.Struct):
    token: str = ""


@attrs.define
class Authenticator:
    """A store's authentication token. `ask` sends the login request and raises store errors.

    Concurrent callers share one login. A rejection is cached briefly so that a wrong password is not retried in a loop.
    """

    store: str
    credentials: Credentials
    _send_login: Callable[[bytes], Awaitable[bytes]] = attrs.field(alias="ask", repr=False)
    logins: int = attrs.field(default=0, init=False)  # Successful logins.
    _token: str | None = attrs.field(default=None, init=False, repr=False)
    _valid: bool = attrs.field(default=False, init=False)
    _refusal: tuple[float, str] | None = attrs.field(default=None, init=False)
    _pending: _Login | None = attrs.field(default=None, init=False)

    async def token(self) -> str | None:
        """Return the token, or None if authentication is disabled.

        Raises `LoginRefused` or another store error. It is a checkpoint only if a login is needed; if cancelled, the
        login continues for the next caller.
        """
        while not self._valid:
            if (login := self._pending) is None:
                self._raise_refusal()
                await trio.lowlevel.checkpoint_if_cancelled()
                login = self._pending = _Login()
                trio.lowlevel.spawn_system_task(self._run, login, name="etcd login", context=copy_context())
            await login.done.wait()
            if login.error is not None:  # Each caller adds its own traceback.
                raise copy(login.error) from login.error.__cause__
        return self._token

    async def _run(self, login: _Login) -> None:
        try:
            with login.scope:
                self._token = await self._log_in()
                self._valid = True
                self.logins += 1
            if login.scope.cancelled_caught:
                login.error = StoreClosed(self.store)
        except Exception as error:
            login.error = error
        finally:
            self._pending = None
            login.done.set()

    async def aclose(self) -> None:
        """Cancel the login in flight, and wait for its task. Shielded."""
        if (login := self._pending) is not None:
            login.scope.cancel()
            with trio.CancelScope(shield=True):
                await login.done.wait()

    def expired(self, token: str | None) -> None:
        """Invalidate `token` unless it has already been replaced."""
        if token == self._token:
            self._valid = False

    def forget(self) -> None:
        """Force a new login before the next call."""
        self._valid = False

    async def _log_in(self) -> str | None:
        try:
            with on_thread_limit(partial(StoreUnavailable, self.store, "login")):
                password = await self.credentials.read()
        except (OSError, ValueError) as error:
            raise self._refused(self.credentials.describe_failure(error)) from error
        body = msgspec.json.encode({"name": self.credentials.user, "password": password})
        try:
            answer = await self._send_login(body)
        except LoginRefused as error:
            raise self._refused(error.problem) from error
        except ServerError as error:
            if error.code == _NOT_ENABLED:
                return None
            raise
        try:
            token = msgspec.json.decode(answer, type=_AuthResponse).token
        except msgspec.MsgspecError:
            token = ""  # Drop the exception, which could contain the token.
        if not token or not token.isascii() or not token.isprintable():
            raise self._refused("the login response contained no valid token")
        return token

    def _refused(self, problem: str) -> LoginRefused:
        self._refusal = (trio.current_time() + REJECTION_CACHE_SECONDS, problem)
        return LoginRefused(self.store, self.credentials.user, problem)

    def _raise_refusal(self) -> None:
        if self._refusal is not None and trio.current_time() < self._refusal[0]:
            raise LoginRefused(self.store, self.credentials.user, self._refusal[1])
        self._refusal = None
