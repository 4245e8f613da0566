"""Connect to one address, and reconnect with backoff. The backoff policy is sans-I/O."""

import random
import ssl
from collections.abc import Callable
from typing import Final, final

import attrs
import trio

from lifecycle._util._backoff import backoff_delay
from lifecycle._util._exceptions import mark_handled
from lifecycle._util._logs import get_logger

from ._address import Address, UnixAddress, check_protection, connect, is_open
from ._errors import HandshakeFailed, Why
lazy from ._link import Link
lazy from ._links import Links

CONNECT_TIMEOUT: Final = 5.0
"""Seconds to connect, including the TLS handshake."""

_log = get_logger("tenure.transport")


@final
@attrs.define(kw_only=True, eq=False)
class Redial:
    """Exponential reconnect backoff with full jitter.

    Each delay is drawn between `least` seconds and a bound that doubles up to `most`. A link that lasts `stable`
    seconds resets the bound. `chance` returns a random number from 0 to 1.
    """

    least: float = 0.1
    most: float = 5.0
    stable: float = 30.0
    chance: Callable[[], float] = random.random
    _failures: int = attrs.field(default=0, init=False)

    def failed(self, held: float = 0.0) -> float:
        """Record a failed attempt, or a link that closed after `held` seconds. Return the delay in seconds."""
        if held >= self.stable:
            self._failures = 0
        self._failures += 1
        bound = backoff_delay(self._failures + 1, self.least, self.most)
        return self.least + (bound - self.least) * self.chance()


@final
class Dialer:
    """A client that keeps a link to one address by reconnecting whenever it closes.

    It does not dial while another link to the same peer exists.

    Args:
        node: The peer's name, if known. Its certificate must match that, or else the address's host.
        yields: Seconds to wait for `node` to dial first.
        tls: A client context. Required for a non-loopback address unless `insecure` is set.
        redial: The backoff policy. Defaults to 0.1 to 5 seconds with jitter.

    Raises `InsecureRefused` if required encryption or authentication is missing.
    """

    def __init__(
        self,
        links: Links,
        address: Address,
        *,
        node: str | None = None,
        yields: float = 0.0,
        tls: ssl.SSLContext | None = None,
        insecure: bool = False,
        redial: Redial | None = None,
    ) -> None:
        check_protection(address, links.me, tls, listens=False, insecure=insecure)
        self.address = address
        self.failure: HandshakeFailed | None = None
        """The error of the last attempt. Reset to None when an established link closes."""
        self.dials: int = 0
        """The number of connection attempts."""
        self._links = links
        self._tls = None if isinstance(address, UnixAddress) else tls
        self._node = node
        self._yields = yields
        self._waits = trio.CancelScope()
        self._is_stopped = False
        self._logged: set[str] = set()
        self._redial = Redial() if redial is None else redial

    async def run(self) -> None:
        """Connect and reconnect until `stop` is called.

        Cancelling aborts the link. Raises `InsecureRefused` if the address proves insecure when connecting.
        """
        pause = 0.0
        while not self._is_stopped:
            link: Link | None = None
            held = 0.0
            self._waits = trio.CancelScope()
            try:
                with self._waits:
                    await trio.sleep(pause)
                    if self._node is not None:
                        await self._wait_until_unlinked(self._node)
                    self.dials += 1
                    link = await self._connected()
                if link is not None:
                    held = await self._run_link(link)
            except HandshakeFailed as exc:
                self._log_failure(exc)
            except OSError as exc:  # One socket's error must not end the node, and with it all other links.
                self._log_failure(
                    HandshakeFailed(str(self.address), f"the connection failed ({exc.strerror or exc})", "connect")
                )
            pause = self._redial.failed(held)

    def stop(self) -> None:
        """Stop reconnecting. An established link stays open, and `run` returns when it closes."""
        self._is_stopped = True
        self._waits.cancel()

    async def _wait_until_unlinked(self, node: str) -> None:
        """Wait until `node` has no link and has not dialed within `yields` seconds."""
        await self._links.gone(node)
        while self._yields:
            await trio.sleep(self._yields)
            if self._links.to(node) is None:
                return
            await self._links.gone(node)

    async def _connected(self) -> Link:
        with trio.move_on_after(CONNECT_TIMEOUT):
            stream = await connect(self.address, self._links.me, self._tls, self._node)
            mask = is_open(self.address, self._tls)
            return self._links.make(stream, dials=True, address=str(self.address), mask=mask)
        raise HandshakeFailed(
            str(self.address), f"the connection attempt timed out after {CONNECT_TIMEOUT:g} s", "late"
        )

    async def _run_link(self, link: Link) -> float:
        """Run the link and return the seconds that it ran. If another link replaced it, wait for that to close too."""
        began = trio.current_time()
        try:
            await self._links.carry(link)
        except HandshakeFailed as duplicate:
            if duplicate.code != "linked":
                raise
            mark_handled(duplicate)
            if link.claimed is not None:
                await self._links.gone(link.claimed)
            return 0.0
        held = trio.current_time() - began
        self.failure = None
        self._logged.clear()
        lost, peer = link.lost, link.peer
        _log.info("%s", lost)
        if lost is not None and peer is not None and lost.why is Why.REPLACED:
            await self._links.gone(peer.node)
        return held

    def _log_failure(self, failure: HandshakeFailed) -> None:
        """Log each kind of failure once between two links."""
        kind = failure.problem if failure.code == "tls" else failure.code
        if kind not in self._logged:
            self._logged.add(kind)
            log = _log.info if failure.code in ("connect", "member") else _log.warning
            log("%s Retrying.", failure)
            self._links.note_failure_(self._node or str(self.address))
        self.failure = failure
