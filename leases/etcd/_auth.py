"""The login: a token that all calls share, and that is renewed when the store no longer takes it."""

from __future__ import annotations

from typing import TYPE_CHECKING

import attrs
import msgspec
import trio

from .._errors import LoginRefused, ServerError

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from .._net._credentials import Credentials

REFUSED_FOR = 5.0
"""Seconds for which a refusal is believed, before the store is asked again: checking a password costs it 0.2 s."""

_NOT_ENABLED = 9  # FAILED_PRECONDITION: this store wants no login


class _Token(msgspec.Struct):
    token: str = ""


@attrs.define
class Login:
    """One token for a store. `ask` authenticates: it takes the body of the call, and raises typed errors.

    Of the calls that need a new token at the same time one fetches it, and the others wait for that one. A refusal
    is remembered for a while, and raised to all who come within it: a wrong password is not tried over and over.
    """

    store: str
    credentials: Credentials
    _ask: Callable[[bytes], Awaitable[bytes]] = attrs.field(alias="ask", repr=False)
    logins: int = attrs.field(default=0, init=False)  # that succeeded
    _token: str | None = attrs.field(default=None, init=False, repr=False)
    _current: bool = attrs.field(default=False, init=False)
    _refusal: tuple[float, str] | None = attrs.field(default=None, init=False)
    _one: trio.Lock = attrs.field(factory=trio.Lock, init=False)

    async def token(self) -> str | None:
        """The token to send, None if the store wants none. Raises LoginRefused, and what `ask` raises. A checkpoint
        only if there is none yet; a cancelled login is begun anew by the next who needs one."""
        if self._current:
            return self._token
        async with self._one:
            if not self._current:
                self._raise_refusal()
                self._token = await self._log_in()
                self._current = True
                self.logins += 1
            return self._token

    def expired(self, token: str | None) -> None:
        """The store took a token no longer. Does nothing if there is another one already."""
        if token == self._token:
            self._current = False

    def forget(self) -> None:
        """Log in again before the next call: the token may be why the store does not answer."""
        self._current = False

    async def _log_in(self) -> str | None:
        try:
            password = await self.credentials.read()
        except (OSError, ValueError) as error:
            raise self._refused(f"cannot read the password from {self.credentials.source}") from error
        body = msgspec.json.encode({"name": self.credentials.user, "password": password})
        try:
            answer = await self._ask(body)
        except LoginRefused as error:
            raise self._refused(error.problem) from error
        except ServerError as error:
            if error.code == _NOT_ENABLED:
                return None
            raise
        try:
            token = msgspec.json.decode(answer, type=_Token).token
        except msgspec.MsgspecError:
            token = ""  # the cause would hold parts of the answer
        if not token or not token.isascii() or not token.isprintable():
            raise self._refused("the login response contained no valid token")
        return token

    def _refused(self, problem: str) -> LoginRefused:
        self._refusal = (trio.current_time() + REFUSED_FOR, problem)
        return LoginRefused(self.store, self.credentials.user, problem)

    def _raise_refusal(self) -> None:
        if self._refusal is not None and trio.current_time() < self._refusal[0]:
            raise LoginRefused(self.store, self.credentials.user, self._refusal[1])
        self._refusal = None
