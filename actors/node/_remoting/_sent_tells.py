"""Retain each sent tell until the peer has confirmed it, so that a reconnect can repeat what a broken link has lost.

Invariants:
    - Each priority of a link is first in, first out, so two counts say exactly which tells have arrived.
    - A tell is repeated only after the peer has reported its counts, which it does only once it has left the old link.
      So none arrives twice. The session sends nothing in between, so none is overtaken.
    - What is repeated is the encoded frame. The sender may have changed the message since.

Design: The sender confirms its tells with a *probe*: a `CHECK` for a request that does not exist, which overtakes no
frame and which every peer answers. So the receiver needs no timer, and a tell costs it one addition.

Rejected:
    - Repeating asks. Their callers get an error, and know best whether a late request is still wanted.
    - Confirming tells with credit. That counts for each actor, and is withheld while its mailbox is full.
"""

from collections.abc import Iterator
from typing import Final, final

import msgspec

from transport._framing._frame import Frame, Operation
lazy from actors._model.core._cell import Cell
lazy from transport.wire import NamesReceived

lazy from ._session import PeerSession

PROBE_BYTES: Final = 1 << 19
PROBE_DELAY: Final = 0.05
"""A probe follows a tell after this many further bytes or seconds."""

EAGER_PROBE_DELAY: Final = 0.002
"""The delay for a peer that reports no counts when it leaves, because its last tells would otherwise count as lost."""

MAX_RETAINED_BYTES: Final = 256 << 20
"""With this much unconfirmed, the link counts as full. Its queues and the network normally hold far less."""

type Counts = tuple[int, int]
"""The numbers of a session's tells with control priority and with bulk priority."""

read_counts: Final = msgspec.msgpack.Decoder(tuple[int, int]).decode


@final
class TellWithHeaders(bytes):
    """An encoded tell that follows a `CONTEXT` frame, whose meta is `headers`."""

    headers: bytes


@final
class RepeatedEnvelope(tuple[object, "Cell | None", None]):
    """A tell that was encoded for an earlier link. Its message is a decoded copy, for flow control and dead letters."""

    frame: Frame
    names: NamesReceived
    """The names that were interned on that link."""
    headers: bytes


@final
class SentTells:
    """The unconfirmed tells of one session. All were encoded for its latest link."""

    def __init__(self, session: PeerSession) -> None:
        self._session = session
        self.control: list[bytes] = []
        self._bulk: list[tuple[int, bytes]] = []
        """Each with the number of the control tells before it."""
        self._confirmed: Counts = (0, 0)
        self.size: int = 0
        """The bytes that have been sent on the link. `FrameSender.carry` updates this and `control` itself."""
        self.check_at: int = 0
        """The `size` from which the next tell must call `make_room`."""
        self._probed_size = self._confirmed_size = 0
        self._probes: dict[int, tuple[Counts, int]] = {}
        """The counts and the size that the answer to each probe confirms."""
        self._has_timer = False
        self.was_full: bool = False
        """Whether a tell waits for the answer to a probe."""

    def __len__(self) -> int:
        return len(self.control) + len(self._bulk)

    @property
    def counts(self) -> Counts:
        """The counts of a peer that has received all tells."""
        return self._confirmed[0] + len(self.control), self._confirmed[1] + len(self._bulk)

    @property
    def is_probing(self) -> bool:
        """Whether a probe has no answer yet."""
        return bool(self._probes)

    def add_bulk(self, data: bytes) -> None:
        """Retain a tell with bulk priority."""
        self._bulk.append((self.counts[0], data))

    def make_room(self) -> bool:
        """Arrange for the confirmation of the next tell. Return False if it must wait for that of the others."""
        session, is_full = self._session, self.size - self._confirmed_size >= MAX_RETAINED_BYTES
        if is_full or self.size - self._probed_size >= PROBE_BYTES:
            self.request_confirmation()
        if is_full:
            self.was_full = True
            return False
        if not self._has_timer:
            self._has_timer = True
            delay = PROBE_DELAY if session.peer_counts_tells else EAGER_PROBE_DELAY
            session.local.system.timers.call_after(delay, self._on_timer)
        self.check_at = min(self._probed_size + PROBE_BYTES, self._confirmed_size + MAX_RETAINED_BYTES)
        return True

    def _on_timer(self) -> None:
        self._has_timer, self.check_at = False, 0
        self.request_confirmation()

    def request_confirmation(self) -> None:
        """Send a probe, unless one follows the last tell already."""
        if self.size > self._probed_size:
            self.probe()

    def probe(self) -> None:
        """Ask the peer to confirm that it has read all frames so far."""
        if (outbound := self._session.outbound) is not None:
            serial, self._probed_size = self._session.next_serial(), self.size
            self._probes[serial] = self.counts, self.size
            outbound.send_control(Operation.CHECK, id=serial)

    def on_answer(self, serial: int) -> bool:
        """Apply the answer to a `CHECK`. Return False if that was no probe."""
        if (probe := self._probes.pop(serial, None)) is None:
            return False
        counts, size = probe
        self.confirm(counts)
        self._confirmed_size = max(self._confirmed_size, size)
        return True

    def confirm(self, counts: Counts) -> None:
        """Release the tells that the peer has received."""
        control, bulk = (
            min(max(new, old), most) for new, old, most in zip(counts, self._confirmed, self.counts, strict=True)
        )
        del self.control[: control - self._confirmed[0]]
        del self._bulk[: bulk - self._confirmed[1]]
        self._confirmed = control, bulk

    def end_link(self, unsent: list[bytes]) -> None:
        """Forget the probes of a link that has closed, and the tells among the frames that it has not sent."""
        self._probes.clear()
        self.size = self.check_at = self._probed_size = self._confirmed_size = 0
        for data in reversed(unsent):
            if self._bulk and self._bulk[-1][1] is data:
                self._bulk.pop()
            elif self.control and self.control[-1] is data:
                self.control.pop()

    def take(self) -> Iterator[bytes]:
        """Remove all tells, and yield them in the order in which they were sent."""
        control, bulk, self.control, self._bulk = self.control, self._bulk, [], []
        start = 0
        for before, data in bulk:
            end = max(0, before - self._confirmed[0])
            yield from control[start:end]
            yield data
            start = end
        yield from control[start:]
