"""Keep idle actors open in a shutdown, for the messages that handlers still send. `_linger_policy` says for how long.

A shutdown asks all actors to finish their messages and stop. Suppose that a parser still has ten files to read, and
tells each result to a writer, whose mailbox is empty. If the writer stopped at once, those results would be lost, and
nothing says in advance which actors a handler will send to. So the writer *lingers*: its mailbox is closed to new work
from outside, but it accepts the messages of other actors until none of them has work left.

An actor lingers for the work in its *scope*, which is normally the whole system. If another actor stops only after it,
such as an earlier sibling or one that it needs, its scope is its own subtree. The other one waits for that work anyway.
A temporary child is the exception, and lingers like a top-level actor. It is typically a server's connection, which
was started after the hub that writes to it.

A lingering actor's background tasks and children keep running, although it would have stopped them when it was first
idle. They may take new items from outside. Refusing their messages would lose those items, and accepting them without a
limit would refill mailboxes. So the messages are accepted, and the actor stops lingering when it is next idle. They may
also outlive what they use, such as another actor or a connection of the main task. So their timers pause, children that
wait for the stop signal get it, and a task's exception ends only that task.

Invariants:

- Lingering refuses no message that a closed mailbox would accept, and adds no wait if no actor has work.
- Timers and senders outside the system find a lingering actor closed, and so do its own handlers.
"""

from __future__ import annotations

import logging
from math import inf
from typing import TYPE_CHECKING, Never, cast, final

from actors._core._body import inbox_protocol
from actors._mailbox._envelopes import INLINE, timer_of

from ._linger_policy import LingerPolicy, Workload
from ._origin import origin_of, running_jobs
from ._policy import StopPolicy

if TYPE_CHECKING:
    from collections.abc import Iterator

    from trio.lowlevel import Task

    from actors._core._cell import Cell
    from actors._core._system import System
    from actors._mailbox._envelopes import MessageEnvelope


@final
class Scope:
    """A subtree, or the whole system, in which some actor had work at the request to drain."""

    __slots__ = ("check_at", "outer", "policy")

    def __init__(self, policy: LingerPolicy[Cell], outer: Scope | None) -> None:
        self.policy = policy
        self.outer = outer
        self.check_at = inf


@final
class Linger:
    """The lingering actors of one system."""

    def __init__(self, system: System) -> None:
        self._system = system
        self._began = inf
        self._scopes: dict[Cell | None, Scope | None] = {}
        """The scope of the children of each draining actor. The key of the top level is None."""
        self._lingering: dict[Cell, Scope] = {}
        self._idle: dict[Cell, int] = {}
        """The lingering actors that have been idle, and so would have stopped, with their `handled` at that time."""
        self._released_at: dict[Cell, float] = {}
        """When each temporary child that was idle has stopped lingering."""
        self._leaving: set[Cell] = set()
        """The lingering actors that stop when they are next idle."""
        self._has_warned = False
        self.is_tracking: bool = False
        """Whether a shutdown has found any work."""
        self.endless: set[Cell] = set()
        """The actors whose exchange was cut off."""
        self.signaled: Cell | None = None
        """In a child process, the actor whose proxy is lingering."""

    def __contains__(self, cell: Cell) -> bool:
        return cell in self._lingering

    @property
    def _times(self) -> StopPolicy:
        return StopPolicy(self._began, self._system.deadline.work)

    # -- beginning and ending

    def begin(self, cell: Cell) -> None:
        """Let an actor linger if it may. Call this when the shutdown asks it to drain, before its mailbox closes."""
        system = self._system
        if self._began == inf:
            self._began = system.now() - system.group.closing_for()
            tasks = (task for group in system.group.walk() for task in group.scan_tasks())
            actors = cast("list[Cell]", [task for task in tasks if task.kind == "actor"])
            self._scopes[None] = self._open_scope([actor for actor in actors if actor.system is system], None)
        has_children = cell.children is not None and cell.children.task_group is not None
        if not (self.is_tracking or has_children):
            return
        scope = outer = self._scopes.get(None if cell.is_temporary else cell.namespace.cell)
        if _is_waited_for(cell):
            scope = self._open_scope(cell.subtree(), outer) if has_children else None
        self._scopes[cell] = scope
        if scope is None or scope.policy.is_over or not _takes_messages(cell):
            return
        policy, times, now = scope.policy, self._times, system.now()
        for sender in cell.mailbox.senders or ():  # One that has finished must not tie it to unrelated work.
            if policy.has_work(sender, times, now):
                policy.note_use(cell, sender)
        if policy.begin(cell, times, now):
            self._lingering[cell] = scope
            if _unfinished(cell):
                policy.add_work(cell, 0)
            else:
                self._note_idle(cell)
            if scope.check_at == inf:
                self._schedule(scope)

    def _open_scope(self, actors: list[Cell], outer: Scope | None) -> Scope | None:
        busy = [actor for actor in actors if _unfinished(actor)]
        if not busy:
            return None
        self.is_tracking = True
        for actor in actors:
            actor.mailbox.record_senders()  # This makes each message pass through `note`.
        policy = LingerPolicy(actors, busy, _sample, now := self._system.now())
        for actor in busy:  # The limit for a long poll counts from its first check.
            policy.has_work(actor, self._times, now)
        return Scope(policy, outer)

    def spawned(self, cell: Cell) -> None:
        """Track an actor that was spawned during the shutdown."""
        parent = cell.namespace.cell
        is_draining = parent is not None and parent.is_drained_by_shutdown and parent.current is not None
        if parent is not None and is_draining and self._scopes.get(parent) is None:
            self.begin(parent)  # It may have had no child to linger for.
        if self.is_tracking:
            cell.mailbox.record_senders()

    def keeps(self, cell: Cell) -> bool:
        """Return whether a draining actor still lingers. It calls this between messages."""
        if self.is_tracking:
            self.check(cell)
        if cell in self._lingering and not (cell.mailbox.depth or cell.in_flight):
            if cell in self._leaving:
                self.release(cell)
            elif cell not in self._idle:
                self._note_idle(cell)
        return cell in self._lingering

    def is_idle(self, cell: Cell) -> bool:
        """Return whether the actor lingers without work, so that nothing needs to wake it."""
        return cell in self._idle and cell not in self._leaving and cell.mailbox.waiter is not None

    def idle_until(self, cell: Cell) -> float:
        """Return the latest time, up to now, at which a temporary child was only waiting for the work of others."""
        if cell.is_temporary and cell in self._idle and not _unfinished(cell):
            return self._system.now()
        return self._released_at.get(cell, -inf)

    def _note_idle(self, cell: Cell) -> None:
        self._idle[cell] = cell.handled
        if cell.children is None:
            return
        for below in cell.subtree():  # Consumers and schedules must not begin new jobs while the actor lingers.
            if below is not cell and _takes_jobs(below):
                below.end("drain", after_dependents=True)
        children = cell.child_actors()
        for child in children:
            if _unfinished(child) or child.as_supervisor is not None:
                continue
            if _waits_for_signal(child):
                child.end("drain", after_dependents=True)
            elif child.needs is None:
                children += child.child_actors()

    def release(self, cell: Cell) -> None:
        """Close the mailbox of an actor that lingers, so that it stops when that is empty."""
        if (scope := self._lingering.pop(cell, None)) is not None:
            scope.policy.end(cell)
            if self._idle.pop(cell, None) is not None and cell.is_temporary:
                self._released_at[cell] = self._system.now()
            self._leaving.discard(cell)
            cell.close_mailbox()
            cell.mailbox.wake()

    def leave(self, cell: Cell) -> None:
        """Release an actor that stops by its own decision. Like any explicit stop, that excuses later losses."""
        if cell in self._lingering:
            cell.stop_origin = "external"
            self.release(cell)

    def ended(self, cell: Cell) -> None:
        """Forget an actor that has terminated."""
        if self.is_tracking:
            self.check(cell)
        self._scopes.pop(cell, None)
        self._released_at.pop(cell, None)

    # -- work

    def check(self, cell: Cell) -> None:
        """Release the actors that have waited for the work of `cell`, if that was the last."""
        for scope in self._scopes_around(cell):
            if scope.policy.waits_for(cell):
                self._advance(scope)

    def _scopes_around(self, cell: Cell) -> Iterator[Scope]:
        """Yield the scopes that contain the actor and are not over, innermost first."""
        above: Cell | None = cell
        while above is not None and self._scopes.get(above) is None:
            above = above.namespace.cell
        scope = self._scopes.get(above)
        while scope is not None:
            if not scope.policy.is_over:
                yield scope
            scope = scope.outer

    def _advance(self, scope: Scope) -> None:
        for cell in scope.policy.advance(self._times, self._system.now()):
            self.release(cell)
        if scope.policy.is_over:
            self.endless |= scope.policy.endless
        self._schedule(scope)

    def _schedule(self, scope: Scope) -> None:
        due = scope.policy.next_check(self._times, self._system.now())

        def check() -> None:
            if scope.check_at == due and not scope.policy.is_over:
                scope.check_at = inf
                self._advance(scope)
                self._warn_about_slow_handler(scope)

        if due < scope.check_at:
            scope.check_at = due
            self._system.timers.add(due, check)

    def _warn_about_slow_handler(self, scope: Scope) -> None:
        """Name the handler that idle actors have long been lingering for, once in a shutdown.

        It may be a loop that waits for one of them to stop, and the process may be killed before the report says so.
        """
        cell, limit = scope.policy.awaited, self._times.stall_timeout
        if self._has_warned or cell is None or min(cell.age, self._system.now() - self._began) < limit:
            return
        if cell.target is not None and cell.target.is_internal_:  # The application cannot change its code.
            return
        if not (waiting := sum(self._lingering[idle] is scope and idle is not cell for idle in self._idle)):
            return
        self._has_warned = True
        work = "job" if cell.current is None else f"{type(cell.current[0]).__qualname__} handler"
        signal = "context.system.stopping is set" if cell.ending is None else "context.stopping is true"
        text = (
            "delays the shutdown: its %s has run for %.0f s, and idle actors stay open for its messages (%d). A slow"
            " handler is no error in itself. If it runs until another actor stops, make it return when %s."
        )
        self._system.log_(cell, logging.WARNING, text, work, cell.age, waiting, signal)

    def give_up(self, root: Cell) -> None:
        """Stop waiting for the work in and below an actor that has exceeded its `Child.shutdown`."""
        if self.is_tracking:
            for cell in root.subtree():
                for scope in self._scopes_around(cell):
                    scope.policy.give_up(cell)
            for scope in self._scopes_around(root):
                self._advance(scope)

    def delays(self, root: Cell) -> bool:
        """Return whether the actor has not stopped because of work that lingering waits for."""
        if not self.is_tracking or root.exit is not None:
            return False
        times, now = self._times, self._system.now()
        return any(above in self._lingering for above in root.lineage()) or any(
            scope.policy.has_work(cell, times, now) for cell in root.subtree() for scope in self._scopes_around(cell)
        )

    # -- messages

    def admits(self, cell: Cell, sender: Cell | None, task: Task | None = None) -> bool:
        """Return whether the closed mailbox of `cell` accepts what `sender` sends in `task`, or in the running one."""
        if cell not in self._lingering or sender is None:
            return False
        origin = origin_of(sender, self._system, task)
        # A child's tasks and timers run until the actor has finished its backlog, so they could extend it forever.
        is_new_input = origin == "task" or (origin == "tick" and cell in sender.lineage())
        if is_new_input:  # An actor that still has its backlog must not get another.
            return cell in self._idle or (sender is not cell and self._would_have_stopped(sender))
        return origin != "outside" and sender is not cell

    def note(self, cell: Cell, item: MessageEnvelope) -> None:
        """Record that the mailbox of `cell` accepts a message."""
        scopes = list(self._scopes_around(cell)) if self.is_tracking and timer_of(item) is None else ()
        if not scopes:
            return
        _, sender, _ = item
        origin = origin_of(sender, self._system)
        if origin in ("task", "outside"):
            is_late = self._leave_when_idle(sender if sender is not None and origin == "task" else cell)
            if not (is_late or cell in self._lingering):
                return
        elif sender is cell and cell.current is not None and cell.current[1] is cell:
            self.endless.add(cell)  # A loop of messages to itself, which ends when it is asked to stop.
            return
        for scope in scopes:
            scope.policy.add_work(cell, 1)
        if cell in self._lingering and sender is not None and (origin == "handler" or sender is cell):
            self._lingering[cell].policy.note_use(cell, sender)

    def note_request(self, cell: Cell, sender: Cell | None) -> None:
        """Record a `send` or `ask` to `cell`, which would raise `ActorStopped` if that did not linger."""
        if cell in self._lingering and sender is not None and sender.current is not None and cell in sender.lineage():
            for scope in self._scopes_around(sender):
                scope.policy.note_request_to_ancestor(sender, self._times, self._system.now())

    # -- code that runs only because an actor lingers

    def pauses_timers(self, cell: Cell) -> bool:
        """Return whether the actor would have stopped, and no other actor has needed it since."""
        senders = cell.mailbox.senders or ()
        return bool(self._idle) and all(sender is cell for sender in senders) and self._would_have_stopped(cell)

    def excuses(self, cell: Cell, *, is_refusal: bool) -> bool:
        """Return whether an exception ends only the background task of `cell` that has raised it.

        Once the lingering actor has accepted a message, the task may be working on that. Then only a refusal by the
        shutdown is excused.
        """
        keepers = [above for above in cell.lineage() if above in self._idle]
        is_unused = all(each.handled == self._idle[each] and not _unfinished(each) for each in keepers)
        return (is_refusal or is_unused) and self._leave_when_idle(cell)

    def _would_have_stopped(self, cell: Cell) -> bool:
        return any(above in self._idle for above in cell.lineage())

    def _leave_when_idle(self, cell: Cell) -> bool:
        """Let the actors go whose lingering keeps `cell` running. Return whether there are any."""
        keepers = [above for above in cell.lineage() if above in self._idle]
        for keeper in keepers:
            if keeper not in self._leaving and not self._serves_a_backlog(keeper):
                self._leaving.add(keeper)
                keeper.mailbox.wake()
        return bool(keepers)

    def _serves_a_backlog(self, cell: Cell) -> bool:
        """Return whether a lingering actor owes a reply to one that has work. Its tasks presumably work on that reply.

        A long poll does not count, or it would let a task supply new input until the deadline.
        """
        if cell.deferred is None:
            return False
        policy, times, now = self._lingering[cell].policy, self._times, self._system.now()
        return any(policy.has_work(caller, times, now) for caller in cell.deferred.waiting_actors())

    def signals(self, cell: Cell) -> bool:
        """Return whether an actor that was not asked to stop must see `context.stopping`. Thread-safe.

        A handler that runs until it sees that signal would otherwise wait for an ancestor that waits for the handler.
        """
        item = cell.current
        if item is None or not self._idle or item[1] is INLINE or type(item[0]) in cell.sync_handlers:
            return cell is self.signaled
        _, sender, _ = item
        is_in_use = sender is not None and sender is not cell and _unfinished(sender) > 0
        is_long = self._system.clock_() - cell.since >= self._times.exchange_timeout
        return cell is self.signaled or (is_long and not is_in_use and self._would_have_stopped(cell))


def _unfinished(cell: Cell) -> int:
    """Return the number of the actor's messages and jobs that a drain lets it finish."""
    if cell.exit is not None or cell.body.interrupt_on_stop:
        return 0
    return cell.mailbox.depth + (running_jobs(cell) or cell.current is not None)


def _sample(cell: Cell) -> Workload:
    unfinished = _unfinished(cell)
    if cell.exit is not None:
        return Workload(cell.handled, 0)
    postponed = len(cell.mailbox.waiting or ()) + (0 if cell.deferred is None else len(cell.deferred.stashed))
    if cell.waits is None:
        return Workload(cell.handled, unfinished, postponed, cell.current)
    asks = cell.waits.asks
    deferred_reply = next(iter(asks), None) if all(ask.deferred and not ask.done for ask in asks) else None
    stopping = [wait.stop_of for wait in cell.waits.tracked or () if wait.stop_of is not None]
    awaits_stop = any(other.stop_origin != "external" and cell not in other.lineage() for other in stopping)
    return Workload(cell.handled, unfinished, postponed, cell.current, deferred_reply, awaits_stop)


def _is_waited_for(cell: Cell) -> bool:
    """Return whether an actor that is not its ancestor, or a parent that collects, stops only after this one."""
    if cell.needs is not None and (cell.needs.needed or cell.needs.delegate_of is not None):
        return True
    return not cell.is_temporary and cell.supervisor is not None and cell.supervisor.has_children_to_stop_


def _takes_jobs(cell: Cell) -> bool:
    """Return whether this is a worker or a schedule."""
    return cell.activities is not None or (cell.target is not None and cell.target.active_runs_() is not None)


def _waits_for_signal(cell: Cell) -> bool:
    """Return whether this is a function actor without work that does not wait for messages either."""
    is_function = cell.target is None or "__call__" in cell.target.hooks_
    return is_function and cell.state == "running" and not (cell.mailbox.waiter is not None and _takes_messages(cell))


def _takes_messages(cell: Cell) -> bool:
    """Return whether this is an application's actor that can still handle messages."""
    if cell.state == "stopping" or cell.instance == "inbox_ended" or cell.body.interrupt_on_stop or _takes_jobs(cell):
        return False
    target = cell.target
    # The body does not show these if a factory makes the actor. A lingering supervisor would restart no child.
    if cell.as_supervisor is not None or (target is not None and target.interrupt_on_stop_):
        return False
    if target is not None and not target.may_linger_():
        return False
    if target is None or "__call__" in target.hooks_:  # Such an actor may read its inbox only to wait for the stop.
        return cell.accepts is not None or inbox_protocol(cell.body.factory if target is None else target) is not Never
    return bool(cell.sync_handlers or cell.async_handlers or cell.behaviors)
