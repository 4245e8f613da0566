"""Dead letters: messages that nobody will handle, counted, kept for a while, and told to those who ask."""

from __future__ import annotations

import logging
from collections import Counter, deque
from typing import TYPE_CHECKING, final

from actors._core._message import DeadLetter

if TYPE_CHECKING:
    from collections.abc import Mapping

    from actors._core._cell import Cell
    from actors._core._message import DeadReason
    from actors._core._ref import Ref

MAX_RECENT = 100

_log = logging.getLogger("tenure.actors")


@final
class DeadLetters:
    """The dead letters of one system. Every one is counted; the last 100 are kept; subscribers are told all they
    take."""

    __slots__ = ("_by_reason", "_recent", "_refused", "_subscribers")

    def __init__(self) -> None:
        self._by_reason: Counter[DeadReason] = Counter()
        self._recent: deque[DeadLetter] = deque(maxlen=MAX_RECENT)
        self._refused: set[type[object]] = set()
        self._subscribers: dict[Ref[DeadLetter], None] = {}

    @property
    def count(self) -> int:
        """How many there have been."""
        return self._by_reason.total()

    @property
    def by_reason(self) -> Mapping[DeadReason, int]:
        """How many there have been, by reason."""
        return dict(self._by_reason)

    @property
    def recent(self) -> tuple[DeadLetter, ...]:
        """The last ones, oldest first."""
        return tuple(self._recent)

    def subscribe(self, ref: Ref[DeadLetter], /) -> None:
        """Tell `ref` every dead letter from now on, as far as its mailbox takes them, but for its own. Ends with it."""
        if ref.alive and ref not in self._subscribers:
            self._subscribers[ref] = None
            ref.box_.cell.extras.exit_callbacks.append(self._remove)

    def unsubscribe(self, ref: Ref[DeadLetter], /) -> None:
        """Tell `ref` no more."""
        if ref in self._subscribers:
            del self._subscribers[ref]
            ref.box_.cell.extras.exit_callbacks.remove(self._remove)

    def _remove(self, cell: Cell) -> None:
        self._subscribers.pop(cell.ref, None)

    def add(self, recipient: Cell | str, message: object, sender: Cell | None, reason: DeadReason) -> None:
        """Record a dead letter. `recipient` is a path if the actor no longer exists. Never raises."""
        path = recipient if isinstance(recipient, str) else recipient.path
        self._by_reason[reason] += 1
        letter = DeadLetter(message, sender.ref if sender is not None else None, path, reason)
        self._recent.append(letter)
        _log.debug("dead letter (%s): %s to %s", reason, type(message).__qualname__, path)
        if reason == "refused":
            self._warn(path, type(message))
        if isinstance(message, DeadLetter):
            return  # a dead letter about a dead letter would never end
        for ref in tuple(self._subscribers):
            if ref.box_.cell is not recipient:
                ref.box_.offer_quietly((letter, None, None))

    def _warn(self, path: str, message_type: type[object]) -> None:
        """A message that its recipient does not take is a mistake in the program: say so, once for each class."""
        if message_type in self._refused or len(self._refused) == MAX_RECENT:
            return
        self._refused.add(message_type)
        _log.warning(
            "%s does not take %s: add a handler for it, or send it to an actor that takes it (said once per class)",
            path,
            message_type.__qualname__,
        )
