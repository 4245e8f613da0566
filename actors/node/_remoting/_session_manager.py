"""Admit links, assign them to sessions, and handle disconnects and reconnects."""

from contextlib import suppress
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
from ._sent_tells import read_counts
from ._session import PeerSession, close_reason
lazy from ._local_node import LocalNode

_log = get_logger("tenure.actors.node")

MAX_INVALID_FRAMES: Final = 100
"""The number of invalid frames at which a link is aborted."""


class SessionOffer(Struct, frozen=True):
    """The first frame of each side: the session ID that it remembers (or 0), and a nonce for a new session."""

    session: int
    fresh: int
    counts_tells: bool = False
    """Whether the node sends `RECEIVED` frames."""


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
        self._report_timeout = settings.links.close + settings.links.dead
        """A peer reports its tells on a new link only once it has closed the old one."""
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
        self._next: dict[PeerSession, tuple[Link, list[tuple[Frame, Lane]]]] = {}
        """New links that wait for the old link to close or for the peer's report, with their buffered frames."""
        self._flushing: set[str] = set()
        """The peers that may still reconnect to a node that leaves, in order to get its last tells."""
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
        linked = (link.peer.node for link in self.links if link.peer is not None)
        await self.part(list(dict.fromkeys((*linked, *self._local.sessions))))

    async def part(self, nodes: list[str]) -> None:
        """Deliver the last messages to `nodes`, close their links gracefully, and wait until those have closed."""
        async with trio.open_nursery() as nursery:
            for name in nodes:
                nursery.start_soon(self._part_from, name)

    async def _part_from(self, node: str) -> None:
        session = self._local.sessions.get(node)
        if session is not None:
            self._flushing.add(node)
            try:
                with trio.move_on_after(self._close_timeout):
                    await session.flush()
            finally:
                self._flushing.discard(node)
        if (link := self.links.to(node)) is not None:
            if session is not None and session.link is link:
                session.report_received(link)
            link.close()
            await self.links.gone(node)
        if session is not None and not session.is_up:
            self.lose(session, "the local node disconnected")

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

    def _await_reconnect(self, session: PeerSession, why: str, seconds: float) -> None:
        """End the session unless it has a link within `seconds`. This replaces an earlier limit."""

        def expire() -> None:
            if not session.is_up and session.lost is None and session.reconnect_timer is expire:
                if session in self._next:
                    self._next[session][0].cut()
                self.lose(session, why)

        session.reconnect_timer = expire
        # A system timer, not a task of the node: it must fire even if `NodeActor` crashes or is killed meanwhile.
        self._local.system.timers.call_after(seconds, expire)

    # -- link callbacks

    def _admit(self, peer: Peer) -> None:
        if self.gate is not None:
            self.gate.admit(peer)

    def _opened(self, link: Link, restarted: bool) -> None:
        assert link.peer is not None
        self._local.link_counters.begin(link.peer.node, link)
        if self._local.is_leaving and link.peer.node not in self._flushing:
            link.close()
            return
        session = self._local.sessions.get(link.peer.node)
        if restarted and session is not None:
            self.lose(session, "the peer restarted")
            session = None
        fresh = id_random().getrandbits(62) + 1
        self._negotiating[link] = session, fresh
        link.press(Frame(Operation.SESSION, meta=pack(SessionOffer(session.id if session else 0, fresh, True))))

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
                inbound.take(frame, priority)
            elif session in self._next and self._next[session][0] is link:
                self._next[session][1].append((frame, priority))
                if not session.is_up:
                    self._begin(session)
        except OperationUnknown as error:
            session = self._by_link.get(link)
            if session is not None:
                session.refuse(error.id, error)
        except (Refused, msgspec.MsgspecError) as error:
            self._refuse(link, error)
        except Exception:
            # The link closes and skips the rest of this bundle. A later tell would be counted in place of those.
            if (session := self._by_link.get(link)) is not None and session.link is link:
                session.inbound = None
            raise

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
        session.peer_counts_tells = theirs.counts_tells
        self._by_link[link] = session
        self._next[session] = link, []  # Buffer, so that nothing overtakes frames on the old link.
        if session.link is None:
            self._report_and_begin(session)

    def _report_and_begin(self, session: PeerSession) -> None:
        """Continue on the next link, now that no tell can arrive on the old one."""
        link, buffered = self._next[session]
        session.report_received(link)
        if session.sent_tells and session.peer_counts_tells and not buffered:
            self._await_reconnect(session, "the peer did not resume the session", self._report_timeout)
        else:
            self._begin(session)

    def _begin(self, session: PeerSession) -> None:
        link, buffered = self._next.pop(session)
        received = None
        if buffered and (first := buffered[0][0]).operation == Operation.RECEIVED:
            with suppress(msgspec.MsgspecError):  # It is refused below.
                received = read_counts(first.meta)
        session.begin(link, received)
        for frame, priority in buffered:
            try:
                if session.inbound is not None:
                    session.inbound.take(frame, priority)
            except (Refused, msgspec.MsgspecError) as error:
                self._refuse(link, error)
        self.notify_change()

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
        why = Why.CANCELLED if link.lost is None else link.lost.why
        waiting, clean = self._next.get(session), why is Why.REPLACED
        if waiting is not None and waiting[0] is link:
            del self._next[session]
            if session.is_up:
                return
        elif session.link is link:
            # The close of a replaced link can arrive before the first frame of its successor.
            clean = link.heard_out and (waiting is not None or why is Why.REPLACED)
            session.interrupt(link, clean=clean)
        else:
            return
        if session in self._next:
            self._report_and_begin(session)
        elif why is Why.CLOSED or (why is Why.PEER_CLOSED and not link.peer_failed_):
            self.lose(session, "the peer disconnected" if why is Why.PEER_CLOSED else "the local node disconnected")
        else:
            reason = close_reason(link)
            if why is not Why.CANCELLED and not clean:
                _log.warning("Disconnected from node %r (%s). Messages in flight may be lost.", session.node, reason)
                self.links.note_failure_(session.node)
            self._await_reconnect(session, reason, self._patience)
