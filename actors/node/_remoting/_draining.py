"""The news that a node is shutting down, with which the routers of its peers avoid its actors."""

from typing import final

from actors._model.routing._draining import MemberNode
from transport._framing._frame import Frame, Operation
lazy from transport.link._link import Link

from ._deferral import when_reply_is_slow
lazy from ._session import PeerSession


@final
class Draining:
    """The news of a shutdown in both directions of one session."""

    def __init__(self, session: PeerSession) -> None:
        self._session = session
        self._announced_on: Link | None = None
        self.peer: MemberNode = MemberNode()

    def announce(self) -> None:
        """Tell the peer if the local system is shutting down, once on each link."""
        local, link = self._session.local, self._session.link
        # A parent and its child process accept each other's requests in a shutdown.
        is_between_nodes = local.message_types.process_codec is None
        if link is not None and link is not self._announced_on and local.system.is_shutting_down_ and is_between_nodes:
            self._announced_on = link
            link.press(Frame(Operation.DRAINING))
            self._session.sent_tells.probe()  # Its answer follows the requests that have crossed the news.

    def on_announced(self) -> None:
        """Apply the peer's announcement."""
        session = self._session

        def give_way() -> None:
            self.peer.awaits_reply = True

        def requests() -> set[int]:
            return {serial for serial, ask in session.inbound_asks.items() if not ask.takes_items}

        if not self.peer.is_draining:
            self.peer.begin_drain()
            when_reply_is_slow(session, requests, give_way)
