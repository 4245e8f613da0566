"""Admit links, assign them to sessions, and handle disconnects and reconnects."""

from typing import Final, final

import attrs
import msgspec
import trio

from lifecycle._util._environment import id_random
from lifecycle._util._logs import get_logger
from lifecycle._util._struct import Struct
from transport._framing._errors import OperationUnknown
from transport._framing._frame import Frame, Operation, read_frame
from transport.link._errors import Why
from transport.link._links import Links
from transport.link._outbox import Lane
from transport.link._settings import Identity, Peer
from transport.wire import Refused
lazy from actors.node._cluster import Cluster
lazy from actors.node._settings import NodeSettings
lazy from transport.link._link import Link

from ._error_codec import pack
from ._session import PeerSession, close_reason
lazy from ._local_node import LocalNode

_log = get_logger("tenure.actors.node")

MAX_INVALID_FRAMES: Final = 100
"""The number of invalid frames at which a link is aborted."""


class SessionOffer(Struct, frozen=True):
    """The first frame of each side: the session ID that it remembers (or 0), and a nonce for a new session."""

    session: int
    fresh: int


_read_resume = msgspec.msgpack.Decoder(SessionOffer).decode


@final
class SessionManager:
    """The links and sessions of a node, with one session per peer.

    A session ends unless a broken link is replaced within `NodeSettings.patience` seconds. A second link to the same
    peer takes over only after the first has closed, which preserves message order.
    """

    def __init__(self, settings: NodeSettings, local: LocalNode) -> None:
        self._local = local
        self._patience = settings.patience
        self._close_timeout = settings.links.close
        self.links: Links = Links(
            Identity(settings.name, settings.cluster, settings.fingerprint, token=settings.token),
            self._receive,
            settings=settings.links,
            admit=self._admit,
            opened=self._opened,
            expired=self._expired,
            roomy=self._on_capacity,
            closed=self._closed,
        )
        self.gate: Cluster | None = None
        """The cluster that decides which peers may connect. Links created by `Node.carry` bypass it."""
        self.change: trio.Event = trio.Event()
        """Set when a peer connects or is lost."""
        self._until = 0.0
        """The time after which the admission policy must be checked again before accepting input."""
        self._negotiating: dict[Link, tuple[PeerSession | None, int]] = {}
        """Links that are waiting for the peer's `SessionOffer`."""
        self._by_link: dict[Link, PeerSession] = {}
        self._next: dict[PeerSession, tuple[Link, list[Frame]]] = {}
        """Replacement links that are waiting for the old link to close, with their buffered frames."""
        self._refused: dict[Link, int] = {}

    def notify_change(self) -> None:
        """Wake the tasks that wait for `change`."""
        self.change.set()
        self.change = trio.Event()

    def begin_anew(self) -> int:
        """Choose and return a new incarnation number for later links."""
        self.links.me = attrs.evolve(self.links.me, incarnation=id_random().getrandbits(63))
        return self.links.me.incarnation

    # -- disconnecting

    async def leave(self) -> None:
        """Close all links gracefully, and reject new ones."""
        self._local.is_leaving = True
        await self.part([link.peer.node for link in self.links if link.peer is not None])

    async def part(self, nodes: list[str]) -> None:
        """Close the links to `nodes` gracefully, and wait until they have closed."""
        with trio.move_on_after(self._close_timeout):
            for session in [session for name, session in self._local.sessions.items() if name in nodes]:
                await session.flush()
        links = {name: link for name in nodes if (link := self.links.to(name)) is not None}
        for link in links.values():
            link.close()
        for name in links:
            await self.links.gone(name)

    def give_up(self, node: str, why: str) -> None:
        """Abort the link to `node` and end its session immediately."""
        session = self._local.sessions.get(node)
        link = self.links.to(node)
        if link is not None:
            link.cut()  # First, so that the session knows that queued messages will not be sent.
        if session is not None:
            self.lose(session, why)

    def lose(self, session: PeerSession, why: str) -> None:
        """End a session and remove it."""
        if self._local.sessions.get(session.node) is session:
            del self._local.sessions[session.node]
        self._next.pop(session, None)
        session.lose(why)
        self._local.remove_session(session)
        self.notify_change()

    def _await_reconnect(self, session: PeerSession, why: str) -> None:
        """End the session unless the peer reconnects within `patience`."""
        disconnects = session.disconnects

        def expire() -> None:
            if not session.is_up and session.disconnects == disconnects:
                self.lose(session, why)

        # A system timer, not a task of the node: it must fire even if `NodeActor` crashes or is killed meanwhile.
        self._local.system.timers.call_after(self._patience, expire)

    # -- link callbacks

    def _admit(self, peer: Peer) -> None:
        if self.gate is not None:
            self.gate.admit(peer)

    def _opened(self, link: Link, restarted: bool) -> None:
        assert link.peer is not None
        self._local.link_counters.begin(link.peer.node, link)
        if self._local.is_leaving:
            link.close()
            return
        session = self._local.sessions.get(link.peer.node)
        if restarted and session is not None:
            self.lose(session, "the peer restarted")
            session = None
        fresh = id_random().getrandbits(62) + 1
        self._negotiating[link] = session, fresh
        link.press(Frame(Operation.SESSION, meta=pack(SessionOffer(session.id if session else 0, fresh))))

    def _receive(self, link: Link, data: bytes, priority: Lane) -> None:
        try:
            came = link.sent_at
            if came > self._until and self.gate is not None:
                self._until = self.gate.check()
            frame = read_frame(data, came)
            if frame is None:
                return
            session = self._by_link.get(link)
            if session is None:
                if link in self._negotiating and frame.operation == Operation.SESSION:
                    self._negotiate(link, _read_resume(frame.meta))
                return
            inbound = session.inbound
            if inbound is not None and inbound.link is link:
                inbound.take(frame)
            elif session in self._next and self._next[session][0] is link:
                self._next[session][1].append(frame)
        except OperationUnknown as error:
            session = self._by_link.get(link)
            if session is not None:
                session.refuse(error.id, error)
        except (Refused, msgspec.MsgspecError) as error:
            self._refuse(link, error)

    def _refuse(self, link: Link, error: Exception) -> None:
        refused = self._refused[link] = self._refused.get(link, 0) + 1
        _log.warning("Invalid frame on %s: %s", link, error)
        if refused >= MAX_INVALID_FRAMES:
            link.cut(Why.VIOLATION)

    def _negotiate(self, link: Link, theirs: SessionOffer) -> None:
        """Resume the session if both sides remember the same one, or start a new one."""
        assert link.peer is not None
        mine, fresh = self._negotiating.pop(link)
        if self.links.to(link.peer.node) in self._by_link:
            return  # This link was replaced. Its late offer must not end the session of its successor.
        session = self._local.sessions.get(link.peer.node)
        if session is not None and (session is not mine or session.id != theirs.session):
            self.lose(session, "the peer discarded the session")
            session = None
        if session is None:
            # Both sides derive the same random ID, so neither can mistake this session for an earlier one.
            session = PeerSession(fresh ^ theirs.fresh, link.peer.node, self._local)
            self._local.sessions[link.peer.node] = session
        self._by_link[link] = session
        if session.link is None:
            session.begin(link)
            self.notify_change()
        else:
            self._next[session] = link, []  # Buffer, so that nothing overtakes frames on the old link.

    def _expired(self, link: Link, frame: Frame) -> None:
        session = self._by_link.get(link)
        if session is not None and session.link is link:
            session.expired(frame)

    def _on_capacity(self, link: Link) -> None:
        session = self._by_link.get(link)
        if session is not None and session.link is link:
            session.admit()

    def _closed(self, link: Link) -> None:
        self._local.link_counters.end(link)
        self._negotiating.pop(link, None)
        self._refused.pop(link, None)
        session = self._by_link.pop(link, None)
        if session is None:
            return
        waiting = self._next.get(session)
        if waiting is not None and waiting[0] is link:
            del self._next[session]
            return
        if session.link is not link:
            return
        why = Why.CANCELLED if link.lost is None else link.lost.why
        # The close of a replaced link can arrive before the first frame of its successor.
        clean = link.heard_out and (waiting is not None or why is Why.REPLACED)
        session.interrupt(link, clean=clean)
        if waiting is not None:
            del self._next[session]
            successor, buffered = waiting
            session.begin(successor)
            for frame in buffered:
                try:
                    if session.inbound is not None:
                        session.inbound.take(frame)
                except (Refused, msgspec.MsgspecError) as error:
                    self._refuse(successor, error)
            self.notify_change()
        elif why is Why.CLOSED or (why is Why.PEER_CLOSED and not link.peer_failed_):
            self.lose(session, "the peer disconnected" if why is Why.PEER_CLOSED else "the local node disconnected")
        else:
            reason = close_reason(link)
            if why is not Why.CANCELLED and not clean:
                _log.warning("Disconnected from node %r (%s). Messages in flight may be lost.", session.node, reason)
                self.links.note_failure_(session.node)
            self._await_reconnect(session, reason)
