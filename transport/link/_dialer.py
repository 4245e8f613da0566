"""Keeps a link to one address."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, final

import trio

from ._address import UnixAddress, check_protection, connect, is_open
from ._backoff import Redial
from ._errors import AlreadyLinked, ConnectFailed, HandshakeFailed, HandshakeTimedOut, NotAMember, Why

if TYPE_CHECKING:
    import ssl

    from ._address import Address
    from ._link import Link
    from ._links import Links

_log = logging.getLogger("tenure.transport")


@final
class Dialer:
    """Dials one address, again and again: a link that ends is followed by another.

    It waits longer after each failure, at random, from 0.1 to 5 seconds. While the node there is linked otherwise, as
    when it has dialed this one, it does not dial.

    Args:
        node: the id of the node that is there, where it is known. Its certificate must have that name, and it is not
            dialed while it is linked otherwise.
        yields: seconds that such a node has to dial first.
        tls: a client's context, for TLS. Off loopback it is required, unless `insecure`.
        name: the name that must be in the certificate; the node's id by default, or else the address's host.

    Raises `InsecureRefused`.
    """

    def __init__(
        self,
        links: Links,
        address: Address,
        *,
        node: str | None = None,
        yields: float = 0.0,
        tls: ssl.SSLContext | None = None,
        name: str | None = None,
        insecure: bool = False,
        timeout: float = 5.0,
        redial: Redial | None = None,
    ) -> None:
        check_protection(address, links.me, tls, listens=False, insecure=insecure)
        self.address = address
        self.failure: HandshakeFailed | None = None
        """Why the last dial failed; None after one that did not."""
        self.dials: int = 0
        """How often it has dialed."""
        self._links = links
        self._tls = None if isinstance(address, UnixAddress) else tls
        self._node = node
        self._yields = yields
        self._name = node if name is None else name
        self._waits = trio.CancelScope()
        self._is_stopped = False
        self._timeout = timeout
        self._redial = Redial() if redial is None else redial

    def __repr__(self) -> str:
        return f"<Dialer to {self.address}, {self.dials} dials>"

    async def run(self) -> None:
        """Dial until cancelled, which cuts the link, or told to `stop`. Raises `InsecureRefused` for an address that
        turns out to be so."""
        pause = 0.0
        while not self._is_stopped:
            link: Link | None = None
            held = 0.0
            self._waits = trio.CancelScope()
            try:
                with self._waits:
                    await trio.sleep(pause)
                    if self._node is not None:
                        await self._wait_turn(self._node)
                    self.dials += 1
                    link = await self._connected()
                if link is not None:
                    held = await self._run_link(link)
            except HandshakeFailed as exc:
                self._log_failure(exc)
            pause = self._redial.failed(held)

    def stop(self) -> None:
        """Dial no more. Sync; a link that is up stays, and `run` returns when it has ended."""
        self._is_stopped = True
        self._waits.cancel()

    async def _wait_turn(self, node: str) -> None:
        """Wait until that node is not linked, and has not dialed in its time."""
        await self._links.gone(node)
        while self._yields:
            await trio.sleep(self._yields)
            if self._links.to(node) is None:
                return
            await self._links.gone(node)

    async def _connected(self) -> Link:
        with trio.move_on_after(self._timeout):
            stream = await connect(self.address, self._links.me, self._tls, self._name)
            mask = is_open(self.address, self._tls)
            return self._links.make(stream, dials=True, address=str(self.address), mask=mask)
        raise HandshakeTimedOut(str(self.address), f"the connection attempt timed out after {self._timeout:g} s")

    async def _run_link(self, link: Link) -> float:
        """Run the link. Seconds that it was up. Returns when the node there is not linked otherwise."""
        try:
            await self._links.carry(link)
        except AlreadyLinked:
            if link.claimed is not None:
                await self._links.gone(link.claimed)
            return 0.0
        self.failure = None
        lost, peer = link.lost, link.peer
        _log.info("%s", lost)
        if lost is not None and peer is not None and lost.why is Why.REPLACED:
            await self._links.gone(peer.node)
        return link.held

    def _log_failure(self, failure: HandshakeFailed) -> None:
        if type(failure) is not type(self.failure):  # else the log would be full of it
            log = _log.info if isinstance(failure, (ConnectFailed, NotAMember)) else _log.warning
            log("%s Retrying.", failure)
        self.failure = failure
