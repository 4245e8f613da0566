"""Hold a termination notice back while messages of the terminated actor are queued, and find it again for `unwatch`.

Invariants:

- A notice is either in the mailbox's control queue or held here, so no limit or overflow policy applies to it.
- A held notice moves to the control queue in the step that removes the last message of its actor, for any reason.
- `_counts` covers exactly the first `_counted` messages of the data queue.

Design: Senders append to the data queue without any bookkeeping, so its messages are counted by sender only when a
notice arrives. Each is counted once, and a collector with many workers does not scan its backlog for each of them. The
mailbox has a `HeldNotices` only until it has read the counted messages.

Rejected: Appending the notice to the data queue, as Akka does. It would wait for the messages of all other senders,
and every overflow policy would need an exception for it.
"""

from collections import Counter, OrderedDict
from collections.abc import Iterable, Iterator
from itertools import islice
from typing import cast, final

lazy from actors._model.core._cell import Cell

lazy from ._envelopes import MessageEnvelope, SystemEnvelope
lazy from ._queue import MessageQueue


@final
class HeldNotices:
    """The termination notices of one mailbox that wait for the messages of their actors."""

    __slots__ = ("_box", "_counted", "_counts", "_held")

    def __init__(self, box: MessageQueue) -> None:
        self._box = box
        self._counted = 0
        self._counts: Counter[Cell | None] = Counter()
        self._held: dict[Cell | None, list[SystemEnvelope]] = {}
        """The notices by the sender that they wait for."""

    def add(self, notice: SystemEnvelope) -> None:
        """Hold `notice`, or pass it to the control queue if it has nothing to wait for."""
        if not self.hold(notice):
            self._box.put_control(notice)

    def hold(self, notice: SystemEnvelope) -> bool:
        """Hold `notice` and return True, if it has something to wait for."""
        data = self._box.data
        self._counts.update(sender for _, sender, _ in islice(reversed(data), len(data) - self._counted))
        self._counted = len(data)
        for sender in _senders(notice.about):
            if sender in self._counts or self._is_blocked(sender):
                self._held.setdefault(sender, []).append(notice)
                return True
        return False

    def _is_blocked(self, sender: Cell) -> bool:
        # A local actor's blocked sends end with its tasks and timers. Those of a remote actor or a proxy outlive it.
        is_local = sender.runner != "none" and (sender.links is None or sender.links.stands_for == ())
        waiting = () if is_local else self._box.waiting or ()
        return any(parked.item[1] is sender and not parked.is_cancelled for parked in waiting)

    def has(self, about: Cell) -> bool:
        """Return whether a notice for `about` is held."""
        return any(notice.about is about for sender in _senders(about) for notice in self._held.get(sender, ()))

    def remove(self, about: Cell) -> None:
        """Discard the notice for `about`."""
        for sender in _senders(about):
            if kept := [notice for notice in self._held.pop(sender, ()) if notice.about is not about]:
                self._held[sender] = kept

    def popped(self, item: MessageEnvelope) -> None:
        """Account for the removal of the oldest message."""
        was_counted = self._counted > 0
        self._counted -= was_counted
        self._removed(item, was_counted)
        if not self._counted and not self._held:
            self._box.held = None

    def replaced(self, index: int, old: MessageEnvelope, new: MessageEnvelope) -> None:
        """Account for the replacement of the message at `index`."""
        was_counted = index < self._counted
        if was_counted:
            self._counts[new[1]] += 1
        self._removed(old, was_counted)

    def _removed(self, item: MessageEnvelope, was_counted: bool) -> None:
        _, sender, _ = item
        if was_counted:
            self._counts[sender] -= 1
            if not self._counts[sender]:
                del self._counts[sender]
        if sender not in self._counts:
            for notice in self._held.pop(sender, ()):
                self.add(notice)

    def recheck(self) -> None:
        """Account for the withdrawal of blocked sends."""
        for sender in [sender for sender in self._held if sender not in self._counts]:
            for notice in self._held.pop(sender):
                self.add(notice)

    def recount(self) -> None:
        """Account for any other change of the data queue."""
        self._counts.clear()
        self._counted = 0
        self.recheck()


@final
class IndexedQueue:
    """A control queue that finds and removes an actor's notices in constant time.

    It is slower than the deque that it replaces, so a mailbox has one only after it has searched for a notice.
    """

    __slots__ = ("_items", "_notices", "_serial")

    def __init__(self, items: Iterable[MessageEnvelope]) -> None:
        self._items: OrderedDict[int, MessageEnvelope] = OrderedDict()
        self._notices: dict[Cell, list[int]] = {}
        self._serial = 0
        for item in items:
            self.append(item)

    def __len__(self) -> int:
        return len(self._items)

    def __iter__(self) -> Iterator[MessageEnvelope]:
        return iter(self._items.values())

    def append(self, item: MessageEnvelope) -> None:
        self._serial += 1
        self._items[self._serial] = item
        if (about := getattr(item, "about", None)) is not None:
            self._notices.setdefault(about, []).append(self._serial)

    def appendleft(self, item: MessageEnvelope) -> None:
        self.append(item)
        self._items.move_to_end(self._serial, last=False)

    def extendleft(self, items: Iterable[MessageEnvelope]) -> None:
        for item in items:
            self.appendleft(item)

    def popleft(self) -> MessageEnvelope:
        serial, item = self._items.popitem(last=False)
        if (about := getattr(item, "about", None)) is not None:
            self._notices[about].remove(serial)
            if not self._notices[about]:
                del self._notices[about]
        return item

    def has_notice(self, about: Cell) -> bool:
        """Return whether a notice for `about` is queued."""
        return about in self._notices

    def pop_notices(self, about: Cell) -> list[SystemEnvelope]:
        """Remove and return the notices for `about`."""
        return [cast("SystemEnvelope", self._items.pop(serial)) for serial in self._notices.pop(about, ())]


def _senders(about: Cell | None) -> Iterator[Cell]:
    if about is not None:
        yield about
        if about.links is not None:
            for sender in about.links.stands_for:
                yield from _senders(sender)
