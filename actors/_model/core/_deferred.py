"""Messages that an actor has taken from its mailbox but not finished: deferred replies, forwarded asks and the stash.

None of them outlives the incarnation unanswered. A restart fails the deferred replies and requeues the stash, and
termination fails or discards both.
"""

import logging
from collections import deque
from collections.abc import Callable, Collection, Sized
from typing import Any, final

from trio.lowlevel import current_task, in_trio_task

from actors._errors import ActorCrashed, NoReply, NotCurrentMessage, StashFull, combine_failures
from actors._model.mailbox._envelopes import (
    INLINE,
    NO_ITEM,
    BudgetedEnvelope,
    MessageEnvelope,
    SystemEnvelope,
    is_abandoned,
    is_loss,
    marked,
    uncharge,
)

from ._current import CURRENT
from ._reply import FAILED_BY_HANDLER, Ask, DeferredReply, UnawaitedRequest
lazy from ._cell import Cell


@final
class DeferredMessages:
    """The messages that one actor has set aside."""

    __slots__ = ("_abandoned", "_cell", "_stash", "_unanswered", "forwarded", "in_flight", "inline_ask", "replies")

    def __init__(self, cell: Cell) -> None:
        self._cell = cell
        self.replies: set[Ask] = set()
        """The asks whose `DeferredReply` has not been completed."""
        self.forwarded: dict[Ask, Callable[[], object]] = {}
        """Asks forwarded to another process, each with a callback for when the caller cancels."""
        self.in_flight: Sized = ()
        """All messages that another process is handling for this actor."""
        self._unanswered = 0
        """The requests that have lost their `DeferredReply` because this incarnation is ending."""
        self.inline_ask: Ask | None = None
        """The `Ask` created when an inline handler set its message aside, until the caller takes it."""
        self._stash: deque[MessageEnvelope] = deque()
        self._abandoned = 0
        """An upper bound for the number of abandoned asks in the stash."""

    # -- deferred replies

    def later(self, message: object) -> DeferredReply[Any]:
        """Finish processing `message` and return a handle for replying later."""
        item = self._take_current(message)
        uncharge(item)
        ask = self._ask_of(item)
        ask.deferred = True
        self.replies.add(ask)
        if (remote := self._cell.remote_supervisor) is not None:
            remote.on_set_aside(item)
        return DeferredReply(ask)

    def fail_request(self, item: MessageEnvelope, error: BaseException) -> bool:
        """Reply to `item` with an exception that its handler has declared and raised. Return whether a caller gets it.

        The handler may have deferred the reply first. If it has replied, or stashed the message, this does nothing.
        """
        _, sender, ask = item
        if self._cell.current is item:
            ask = self._ask_of(self._take_current(None))
            ask.deferred = True
        else:
            ask = self.inline_ask if sender is INLINE else ask
            if ask is None or ask not in self.replies:
                return False
        is_awaited = not ask.abandoned
        ask.count_if_late()
        ask.value = FAILED_BY_HANDLER
        ask.fail(error)
        self.on_replied(ask)
        return is_awaited

    @property
    def owes_reply(self) -> bool:
        """Whether a caller waits for a deferred reply."""
        return any(map(_is_awaited, self.replies))

    def on_replied(self, ask: Ask) -> None:
        """Forget an ask whose `DeferredReply` has been completed."""
        self.replies.discard(ask)
        if self._cell.ending == "drain":
            self._cell.mailbox.wake()  # See `Delegates.collect`.

    def on_reply_dropped(self, ask: Ask) -> None:
        """Fail an ask whose `DeferredReply` was garbage collected without a reply."""
        self.replies.discard(ask)
        cell = self._cell
        cause = None
        if cell.state in ("restarting", "stopping") or cell.ending == "kill" or cell.must_end_incarnation:
            self._unanswered += _is_awaited(ask)
        if cell.supervisor is not None and cell.state != "stopping":
            # A crash kills the background tasks, and so drops their `DeferredReply`s, before `fail_replies` runs.
            if cell.failures:
                cause = combine_failures(cell.failures)
            elif cell.recovery is not None:
                cause = cell.recovery.cause
        ask.fail(NoReply(cell.path, ask.message) if cause is None else ActorCrashed(cell.path, ask.message, cause))

    def fail_replies(self, cause: BaseException | None) -> None:
        """Fail and report all deferred replies: with `ActorCrashed` if there is a `cause`, otherwise with `NoReply`."""
        cell = self._cell
        unanswered, self._unanswered = self._unanswered + sum(map(_is_awaited, self.replies)), 0
        for ask in list(self.replies):
            path, message = cell.path, ask.message
            ask.fail(NoReply(path, message) if cause is None else ActorCrashed(path, message, cause))
        self.replies.clear()
        if unanswered and cell.system.is_shutting_down_:
            cell.system.losses.note(f"requests to {cell.path} left without a reply", unanswered)
        elif unanswered:
            event = "stopped" if cause is None else "restarts"
            cell.system.log_(
                cell, logging.WARNING, "%s with deferred requests left without a reply: %d", event, unanswered
            )

    def _take_current(self, message: object) -> MessageEnvelope:
        cell = self._cell
        item = cell.current
        current, sender, _ = item or NO_ITEM
        is_current = message is None or message is current or message is type(current)  # A `@method` passes its class.
        if item is None or not is_current:
            raise NotCurrentMessage(cell.path, message if isinstance(message, type) else type(message))
        cell.clear_current()
        if sender is INLINE:
            cell.handled += 1  # the loop counts only queued messages
        return item

    def _ask_of(self, item: MessageEnvelope) -> Ask:
        message, sender, ask = item
        if sender is INLINE:
            ask = self.inline_ask = Ask(message, sender_of(item), self._cell, self._cell.inline_expires_at)
        elif ask is None:
            ask = UnawaitedRequest(message, sender, self._cell)
            ask.abandoned = True  # sent with tell or send, so no caller is waiting
        return ask

    # -- stash

    def stash(self) -> None:
        """Move the current message to the stash."""
        cell = self._cell
        limit = cell.mailbox.spec.limit
        if len(self._stash) >= limit:
            self._purge_stash()
            if len(self._stash) >= limit:
                raise StashFull(cell.path, limit)
        item = cell.current
        if item is None or item[1] is INLINE:
            ask = self._ask_of(self._take_current(None))
            item = (ask.message, ask.sender, ask)
        else:
            cell.clear_current()
            if type(item) is BudgetedEnvelope:
                item.stashed = True
        if (remote := cell.remote_supervisor) is not None:
            remote.on_set_aside(item)
        self._stash.append(marked(item, "pinned") if cell.supervisor is not None and cell.serves_key else item)

    @property
    def stashed(self) -> Collection[MessageEnvelope]:
        """The stashed messages, oldest first."""
        return self._stash

    def ask_abandoned(self) -> None:
        """Purge the stash when half of it may be abandoned asks, which takes amortized constant time."""
        if self._stash:
            self._abandoned += 1
            if 2 * self._abandoned > len(self._stash):
                self._purge_stash()

    def _purge_stash(self) -> None:
        self._abandoned = 0
        for _ in range(len(self._stash)):
            item = self._stash.popleft()
            if not is_abandoned(item):
                self._stash.append(item)
                continue
            if isinstance(item, BudgetedEnvelope):
                item.stashed = False
            self._cell.skip(item)

    def unstash_all(self) -> int:
        """Move stashed messages to the front of the mailbox, and return their number."""
        items = list(self._stash)
        cell = self._cell
        if cell.mailbox.closed and (cell.ending != "drain" or cell.state == "stopping"):
            self.discard_stash()
        elif items:
            self._stash.clear()
            cell.mailbox.put_back(items)
        return len(items)

    def discard_stash(self) -> None:
        """Discard all stashed messages."""
        while self._stash:
            item = self._stash.popleft()
            if isinstance(item, BudgetedEnvelope):
                item.stashed = False
            self._cell.discard(item, "stopped")

    def remove_notices(self, about: Cell) -> None:
        """Remove the stashed termination notices for `about`."""
        kept = [item for item in self._stash if not (isinstance(item, SystemEnvelope) and item.about is about)]
        self._stash = deque(kept)


def _is_awaited(ask: Ask) -> bool:
    return not ask.done and is_loss((ask.message, ask.sender, ask))


def deferred_of(cell: Cell) -> DeferredMessages:
    """Return `cell.deferred`, creating it on first use."""
    if cell.deferred is None:
        cell.deferred = DeferredMessages(cell)
    return cell.deferred


def take_inline_ask(cell: Cell) -> Ask:
    """Return and clear the `Ask` created when an inline handler deferred or stashed its message."""
    deferred = deferred_of(cell)
    ask, deferred.inline_ask = deferred.inline_ask, None
    assert ask is not None
    return ask


def sender_of(item: MessageEnvelope) -> Cell | None:
    """Return the sender of the current message. For an inline ask, that is the actor of the running task."""
    _, sender, _ = item
    if sender is not INLINE:
        return sender
    return current_task().context.get(CURRENT) if in_trio_task() else None  # aio.ask has no Trio task
