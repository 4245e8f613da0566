"""Count, retain and publish messages that will never be processed."""

from collections import Counter, deque
from collections.abc import Mapping
from typing import Literal, final

from actors._errors import describe_non_message
from lifecycle._util._logs import get_logger

from ._internals import cell_of, queue_of
from ._links import links_of
from ._message import DeadLetter, DeadReason
lazy from ._cell import Cell
lazy from ._ref import Ref

MAX_RECENT = 100

LossCause = Literal["crashed", "refused", "full"]

_log = get_logger("tenure.actors")


@final
class DeadLetters:
    """A system's dead letters: counts of all, the last 100, and subscriptions to new ones."""

    __slots__ = ("_by_reason", "_recent", "_refused", "_subscribers", "first_loss_", "lost_")

    def __init__(self) -> None:
        self._by_reason: Counter[DeadReason] = Counter()
        self._recent: deque[DeadLetter] = deque(maxlen=MAX_RECENT)
        self._refused: set[type[object]] = set()
        self._subscribers: dict[Ref[DeadLetter], None] = {}
        self.lost_: int = 0
        """The number of messages that were lost although the program has neither asked for that nor got an error."""
        self.first_loss_: tuple[str, str, LossCause] | None = None
        """The class, the recipient and the cause of the first of those."""

    @property
    def count(self) -> int:
        """The total number of dead letters."""
        return self._by_reason.total()

    @property
    def by_reason(self) -> Mapping[DeadReason, int]:
        """The number of dead letters for each reason."""
        return dict(self._by_reason)

    @property
    def recent(self) -> tuple[DeadLetter, ...]:
        """The last 100 dead letters, oldest first."""
        return tuple(self._recent)

    def subscribe(self, ref: Ref[DeadLetter], /) -> None:
        """Send future dead letters to `ref` until it terminates.

        Letters that do not fit in its mailbox, and those about messages addressed to `ref` itself, are skipped.
        """
        if ref.alive and ref not in self._subscribers:
            self._subscribers[ref] = None
            links_of(cell_of(ref)).exit_callbacks.append(self._remove)

    def unsubscribe(self, ref: Ref[DeadLetter], /) -> None:
        """Stop sending dead letters to `ref`."""
        if ref in self._subscribers:
            del self._subscribers[ref]
            links_of(cell_of(ref)).exit_callbacks.remove(self._remove)

    def _remove(self, cell: Cell) -> None:
        self._subscribers.pop(cell.ref, None)

    def add(self, recipient: Cell | str, message: object, sender: Cell | None, reason: DeadReason) -> None:
        """Record a dead letter. `recipient` is a path if the actor no longer exists. Never raises."""
        if reason == "refused":
            self._warn(recipient if isinstance(recipient, str) else recipient.path, type(message))
        self.add_without_advice_(recipient, message, sender, reason)

    def add_without_advice_(
        self, recipient: Cell | str, message: object, sender: Cell | None, reason: DeadReason
    ) -> None:
        """Like `add`, for a caller that logs the cause itself."""
        path = recipient if isinstance(recipient, str) else recipient.path
        self._by_reason[reason] += 1
        letter = DeadLetter(message, sender.ref if sender is not None else None, path, reason)
        self._recent.append(letter)
        _log.debug("dead letter (%s): %s to %s", reason, type(message).__qualname__, path)
        if isinstance(message, DeadLetter):
            return  # avoid an infinite loop
        for ref in tuple(self._subscribers):
            if cell_of(ref) is not recipient:
                queue_of(ref).offer_quietly((letter, None, None))

    def note_loss_(self, recipient: Cell, message: object, cause: LossCause) -> None:
        """Count a dead letter that makes a batch incomplete."""
        is_repeated_by_sender = hasattr(type(message), "is_expendable_")
        if not (is_repeated_by_sender or isinstance(message, DeadLetter)):
            self.lost_ += 1
            self.first_loss_ = self.first_loss_ or (type(message).__qualname__, recipient.path, cause)

    def add_losses_(self, inner: DeadLetters) -> None:
        """Count the losses of a nested or entered system that has ended."""
        self.lost_ += inner.lost_
        self.first_loss_ = self.first_loss_ or inner.first_loss_

    def _warn(self, path: str, message_type: type[object]) -> None:
        """Log a refused message, which indicates a programming error, once per message class."""
        if message_type in self._refused or len(self._refused) == MAX_RECENT:
            return
        self._refused.add(message_type)
        if (mistake := describe_non_message(message_type)) is not None:
            _log.warning("Actor %s %s (Logged once.)", path, mistake)
            return
        _log.warning(
            "Actor %s does not accept %s. Add a handler for it, or send it to another actor. (Logged once per "
            "message class.)",
            path,
            message_type.__qualname__,
        )
