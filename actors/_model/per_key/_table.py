"""Find or start the actor of a key."""

from collections.abc import Callable
from contextvars import copy_context
from typing import Any, final

from trio.lowlevel import enable_ki_protection

from actors._errors import ActorStopped, MailboxFull
from actors._model.core._actor import Actor
from actors._model.core._internals import cell_of, queue_of
from actors._model.core._namespace import children_of
from actors._model.core._recovery import inherit_failures, take_failed
from actors._model.core._runner._task import start_task
from actors._model.core._start import new_cell, start_child_now
lazy from actors._model.core._cell import Cell
lazy from actors._model.core._loop import TimeSlice
lazy from actors._model.core._ref import Ref
lazy from actors._model.mailbox._envelopes import MessageEnvelope
lazy from actors._model.mailbox._queue import MessageQueue

from ._backlog import is_for_key
from ._names import LabeledNames
from ._supervisor import KeySupervisor
lazy from ._settings import KeySettings


@final
class TooManyKeys(MailboxFull):
    """A new key was refused. Callers handle it like any other overload, so only its text differs."""

    def __str__(self) -> str:
        return (
            f"{self.name} cannot start an actor for a new key, because it has reached max_keys={self.limit}. Raise that"
            " limit, or let unused keys expire sooner with idle_timeout."
        )


@final
class KeyTable:
    """The actors of one `PerKey`, which are the children of `parent`."""

    def __init__(self, parent: Cell, settings: KeySettings) -> None:
        self.parent = parent
        self.settings = settings
        self.latest: dict[Any, KeySupervisor] = {}
        """The latest actor of each key, until it has terminated."""
        self.parent_ref: Ref[Any] = parent.ref
        self.clock: Callable[[], float] = parent.system.clock_
        self.slice: TimeSlice = parent.system.slice
        self._parent_mailbox = parent.mailbox
        self._context = copy_context()
        body: object = settings.body
        self._def_handlers = (
            body if isinstance(body, type) and issubclass(body, Actor) else Actor
        ).handlers_.sync_handlers
        self._names = None if settings.label is None else LabeledNames(parent, settings.body_name, settings.label)

    def recipient(self, key: object, msg: object, is_ask: bool = False) -> Ref[Any]:
        """Return the key's actor, or else the stopping parent, which refuses the message and reports its loss.

        For an ask, which may run a handler in its caller's task, the factory of a new actor may run there too.
        """
        actor, box = self.latest.get(key), self._parent_mailbox
        if box.closed:
            self.parent.check_thread()
            return self.parent_ref if actor is None else actor.ref
        if actor is None or actor.ref._mailbox.closed:  # pyright: ignore[reportPrivateUsage]
            actor = self._start(key, actor, is_ask and type(msg) in self._def_handlers)
        actor.used_at = self.clock()
        return actor.ref

    def next_recipient(self, key: object, msg: object, ref: Ref[Any], error: ActorStopped) -> Ref[Any] | None:
        """Return the key's next actor, if `error` says that `ref` has stopped and left the message to it.

        That can be `ref` again, because a crash undoes an actor's own drain. A shutdown refuses a sender although the
        mailbox is open, so it would refuse every retry.
        """
        was_never_accepted = error.was_closed_ and (error.progress_ == "refused" or error.was_blocked_)
        if not ((was_never_accepted or error.pass_on_ != "never") and error.is_from_(cell_of(ref))):
            return None
        successor = self.recipient(key, msg)
        return None if queue_of(successor).closed else successor

    def forward(self, key: object, expired: MessageQueue, item: MessageEnvelope) -> bool:
        """Give a tell for an expired actor to the key's current one. Return False if it is to be a dead letter."""
        if self._parent_mailbox.closed or not is_for_key(expired.cell, item):
            return False
        box = self.recipient(key, item[0])._mailbox  # pyright: ignore[reportPrivateUsage]
        if not box.offer(item):
            box.overflow(item)
        return True

    @enable_ki_protection
    def _start(self, key: object, previous: KeySupervisor | None, is_asked_inline: bool) -> KeySupervisor:
        parent, settings = self.parent, self.settings
        parent.check_thread()
        if previous is None and len(self.latest) >= settings.max_keys:
            raise TooManyKeys(parent.path, settings.max_keys, len(self.latest))
        actor = KeySupervisor(self, key)
        name: str | None = None
        if (failed := take_failed(parent, key)) is not None:
            name = failed.name  # A key that keeps crashing must keep its row in the dashboard.
        elif self._names is not None:
            name = self._names.name_for(key)
        cell = new_cell(
            children_of(parent), settings.body, (key, *settings.args), name, settings.mailbox, settings.inline, actor
        )
        if failed is not None:
            inherit_failures(cell, failed)
        cell.namespace.add(cell)
        actor.adopt(cell, previous)
        self.latest[key] = actor
        # The actor must not inherit the context variables of its first sender, such as the log fields of a request.
        context = self._context.copy()
        if previous is not None:
            context.run(cell.group.start_registered, cell, actor.run_after_predecessor, cell)
        elif is_asked_inline:
            start_child_now(cell, context)
        else:
            context.run(start_task, cell)
        return actor
