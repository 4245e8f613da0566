"""Track the actors that stay open in a shutdown, and decide which messages they accept.

The life of such an actor:

1. The shutdown asks it to drain. If another actor has work, `keep_open` makes it *open*. The main exception is an
   actor without children for whose stop an earlier sibling or an actor in its `needs=` waits; see `_scope_for`.
2. It finishes its own backlog, and becomes *idle*. Without this module, it would have stopped at that point.
3. It handles the late messages that `accepts_message` lets in. It still counts as having been idle.
4. `close` ends this: when the work of its scope is done, when its time is up, at a stronger request, or when it is next
   idle after `_close_when_idle`.

Invariants:

- An actor that stays open refuses no message that a closed mailbox would accept.
- Staying open adds no wait if no actor has work.
- Timers and senders outside the system find such an actor closed, and so do its own handlers.

Design: The background tasks and children of an idle actor keep running, although it would have stopped them. They may
take new items from outside. Refusing their messages would lose those items, and accepting them without a limit would
refill mailboxes. So the messages are accepted, and the actor closes when it is next idle. The last two sections of the
class deal with the other effects of code that runs only because an actor stays open.
"""

from __future__ import annotations

import logging
from math import inf
from typing import TYPE_CHECKING, cast, final

from actors._errors import ActorStopped
from actors._mailbox._envelopes import INLINE, timer_of
from actors._stopping._losses import note_crash
from actors._stopping._origin import origin_of
from actors._stopping._policy import StopPolicy
from lifecycle import leaves

from ._policy import StayOpenPolicy
from ._reporting_timers import ReportingTimers
from ._workload import (
    can_stay_open,
    delays_another_stop,
    only_waits_for_stop,
    outermost_waiting_supervisor,
    sample_workload,
    takes_jobs,
    unfinished_work,
)

if TYPE_CHECKING:
    from contextlib import AbstractContextManager

    from trio.lowlevel import Task

    from actors._core._cell import Cell
    from actors._core._system import System
    from actors._mailbox._envelopes import MessageEnvelope


@final
class Scope:
    """The actors for whose work an actor stays open: the whole system, or a subtree.

    A scope exists only if one of its actors had work at the request to drain.
    """

    __slots__ = ("check_at", "outer", "policy")

    def __init__(self, policy: StayOpenPolicy[Cell], outer: Scope | None) -> None:
        self.policy = policy
        self.outer = outer
        self.check_at = inf


@final
class OpenActors:
    """The actors of one system that stay open."""

    def __init__(self, system: System) -> None:
        self._system = system
        self._began = inf
        self._scopes: dict[Cell | None, Scope | None] = {}
        """The scope of each draining actor, which its children inherit. The key of the top level is None."""
        self._scopes_of_temporary_children: dict[Cell, Scope | None] = {}
        """For each supervisor whose other children wait for temporary ones, the scope of its subtree."""
        self._open: dict[Cell, Scope] = {}
        self._idle: dict[Cell, int] = {}
        """The open actors that have been idle, and so would have stopped, with their `handled` at that time."""
        self._closing_when_idle: set[Cell] = set()
        self._closed_at: dict[Cell, float] = {}
        """When each temporary child that was idle has closed."""
        self._reporting_timers = ReportingTimers()
        self._has_report_deadline = False
        self._has_warned = False
        self.is_tracking: bool = False
        """Whether a shutdown has found any work. Until then no actor is open, and hot paths skip their calls."""
        self.in_endless_exchange: set[Cell] = set()
        """The actors whose work was cut off because it looked endless. What they lose is not their fault."""
        self.signaled_by_proxy: Cell | None = None
        """In a child process, the actor whose proxy in the parent process stays open."""

    def __contains__(self, cell: Cell) -> bool:
        return cell in self._open

    @property
    def _times(self) -> StopPolicy:
        return StopPolicy(self._began, self._system.deadline.work)

    # -- opening

    def keep_open(self, cell: Cell) -> None:
        """Keep an actor open if work in its scope may still send to it.

        Call this when the shutdown asks the actor to drain, before its mailbox closes.
        """
        if self._began == inf:
            self._begin_shutdown()
        has_children = cell.child_group is not None
        if not (self.is_tracking or has_children):
            return
        scope = self._scopes[cell] = self._scope_for(cell, has_children)
        if scope is None or scope.policy.is_over or not can_stay_open(cell):
            return

        policy, times, now = scope.policy, self._times, self._system.now()
        # A store whose turn comes late counts as used only by senders that still work. Otherwise, an earlier message
        # would tie it to unrelated work (`test_sibling_that_has_finished_does_not_tie_its_store_to_unrelated_work`).
        for sender in cell.mailbox.senders or ():
            if policy.has_work(sender, times, now):
                policy.record_use(cell, sender)
        if not policy.try_keep_open(cell, times, now):
            return
        self._open[cell] = scope
        if unfinished_work(cell):
            policy.add_work(cell, 0)
        else:
            self._become_idle(cell)
        if scope.check_at == inf:
            self._schedule_check(scope)

    def _begin_shutdown(self) -> None:
        system = self._system
        self._began = system.now() - system.group.closing_for()
        tasks = (task for group in system.group.walk() for task in group.scan_tasks())
        actors = cast("list[Cell]", [task for task in tasks if task.kind == "actor"])
        actors = [actor for actor in actors if actor.system is system]
        self._scopes[None] = self._create_scope(actors, None)
        if self.is_tracking:
            for actor in actors:
                self._reporting_timers.record_backlog(actor)

    def _scope_for(self, cell: Cell, has_children: bool) -> Scope | None:
        """Return the scope for whose work the actor stays open. That is normally the whole system."""
        inherited = self._scope_of_temporary_child(cell) if cell.is_temporary else self._scopes.get(cell.namespace.cell)
        if not delays_another_stop(cell):
            return inherited
        # Waiting for unrelated work would use up the time of the actor that stops next, such as a store with a slow
        # hook. That actor has to wait for this subtree anyway (`test_later_sibling_does_not_wait_for_unrelated_work`).
        if not has_children:
            return None  # Its subtree has no other actor, so it does not stay open at all.
        return self._create_scope(cell.subtree(), inherited)

    def _scope_of_temporary_child(self, cell: Cell) -> Scope | None:
        """Return a scope that includes the earlier siblings, because a connection is started after its hub."""
        supervisor = outermost_waiting_supervisor(cell)
        if supervisor is None:
            # The hub may be anywhere (`test_temporary_child_stays_open_although_its_supervisor_needs_another_actor`).
            return self._scopes.get(None)
        # The earlier siblings run until this child stops, so work elsewhere must not delay that. A poller would keep
        # taking items for an actor that has closed (`test_temporary_child_does_not_keep_a_sibling_taking_new_work`).
        scopes = self._scopes_of_temporary_children
        if supervisor not in scopes:
            scopes[supervisor] = self._create_scope(supervisor.subtree(), self._scopes.get(supervisor))
        return scopes[supervisor]

    def _create_scope(self, actors: list[Cell], outer: Scope | None) -> Scope | None:
        busy = [actor for actor in actors if unfinished_work(actor)]
        if not busy:
            return None
        self.is_tracking = True
        for actor in actors:
            actor.mailbox.record_senders()  # This makes each message pass through `record_accepted`.
        now = self._system.now()
        policy = StayOpenPolicy(actors, busy, sample_workload, now)
        for actor in busy:  # The limit for a long poll counts from its first check.
            policy.has_work(actor, self._times, now)
        return Scope(policy, outer)

    def track_spawned(self, cell: Cell) -> None:
        """Track an actor that was spawned during the shutdown."""
        parent = cell.namespace.cell
        if parent is not None:
            is_handling_its_backlog = parent.is_drained_by_shutdown and parent.current is not None
            # A parent that spawns a child for each message may have had no child, and so no scope, at the request to
            # drain. It must still get this child's result (`test_parent_gets_the_results_of_its_children`).
            if is_handling_its_backlog and self._scopes.get(parent) is None:
                self.keep_open(parent)
        if self.is_tracking:
            cell.mailbox.record_senders()

    # -- while an actor is open

    def stays_open_after_message(self, cell: Cell) -> bool:
        """Update the state of a draining actor between two messages, and return whether it is still open."""
        if self.is_tracking:
            self.recheck_work_of(cell)
        has_work = cell.mailbox.depth or cell.in_flight
        if cell in self._open and not has_work:
            if cell in self._closing_when_idle:
                self.close(cell)
            elif cell not in self._idle:
                self._become_idle(cell)
        return cell in self._open

    def _become_idle(self, cell: Cell) -> None:
        """Record that the actor would stop now, and drain those of its descendants that bring in new work.

        Workers and schedules then begin no new job, and children that do not wait for messages are asked to stop.
        """
        self._idle[cell] = cell.handled
        if cell.children is None:
            return
        # A consumer or a schedule would otherwise keep beginning new jobs
        # (`test_result_of_a_scheduled_run_arrives_and_no_new_run_begins`).
        for below in cell.subtree():
            if below is not cell and takes_jobs(below):
                below.end("drain", after_dependents=True)
        # A function that polls until `context.stopping` is set would keep using what may have stopped
        # (`test_idle_actor_does_not_crash_on_what_has_stopped_before_it`).
        children = cell.child_actors()
        for child in children:  # The list grows during the loop.
            if unfinished_work(child) or child.as_supervisor is not None:
                continue
            if only_waits_for_stop(child):
                child.end("drain", after_dependents=True)
            elif child.needs is None:
                children += child.child_actors()

    def is_only_waiting(self, cell: Cell) -> bool:
        """Return whether the actor is open and waits for a message, so that a request to drain need not wake it."""
        return cell in self._idle and cell not in self._closing_when_idle and cell.mailbox.waiter is not None

    def last_idle_time(self, cell: Cell) -> float:
        """Return the latest time, up to now, at which a temporary child was only waiting for others, or else -inf."""
        if cell.is_temporary and cell in self._idle and not unfinished_work(cell):
            return self._system.now()
        return self._closed_at.get(cell, -inf)

    # -- closing

    def close(self, cell: Cell) -> None:
        """Close the mailbox of an actor if it is open, so that the actor stops when that is empty."""
        scope = self._open.pop(cell, None)
        if scope is None:
            return
        scope.policy.forget(cell)
        was_idle = self._idle.pop(cell, None) is not None
        if was_idle and cell.is_temporary:
            self._closed_at[cell] = self._system.now()
        self._closing_when_idle.discard(cell)
        cell.close_mailbox()
        cell.mailbox.wake()

    def close_by_own_decision(self, cell: Cell) -> None:
        """Close an actor that has stopped itself or left its loop while it was open."""
        if cell in self._open:
            # The shutdown has not chosen this moment, so a message that it misses later must not make the report
            # unhealthy (`test_recipient_that_stops_itself_raises_no_alarm`).
            cell.stop_origin = "external"
            self.close(cell)

    def forget(self, cell: Cell) -> None:
        """Forget an actor that has terminated."""
        if self.is_tracking:
            self.recheck_work_of(cell)
        self._scopes.pop(cell, None)
        self._scopes_of_temporary_children.pop(cell, None)
        self._closed_at.pop(cell, None)
        self._reporting_timers.forget(cell)

    # -- the work for which actors stay open

    def recheck_work_of(self, cell: Cell) -> None:
        """Close the actors that have stayed open for the work of `cell`, if that was the last and is now done."""
        for scope in self._scopes_around(cell):
            if scope.policy.waits_for(cell):
                self._close_due_actors(scope)

    def stop_waiting_for(self, root: Cell) -> None:
        """Ignore the work in and below an actor from now on, because it has exceeded its `Child.shutdown`."""
        if not self.is_tracking:
            return
        for cell in root.subtree():
            for scope in self._scopes_around(cell):
                scope.policy.stop_waiting_for(cell)
        for scope in self._scopes_around(root):
            self._close_due_actors(scope)

    def is_held_up_by_work(self, root: Cell) -> bool:
        """Return whether an actor has not stopped because it or an ancestor is open, or because its subtree works."""
        if not self.is_tracking or root.exit is not None:
            return False
        if any(ancestor in self._open for ancestor in root.lineage()):
            return True
        times, now = self._times, self._system.now()
        return any(
            scope.policy.has_work(cell, times, now) for cell in root.subtree() for scope in self._scopes_around(cell)
        )

    def _scopes_around(self, cell: Cell) -> list[Scope]:
        """Return the scopes that contain the actor and are not over."""
        owner: Cell | None = cell
        while owner is not None and self._scopes.get(owner) is None:
            owner = owner.namespace.cell
        scopes: list[Scope] = []
        scope = self._scopes.get(owner)
        while scope is not None:
            scopes.append(scope)
            scope = scope.outer
        if self._scopes_of_temporary_children:  # The other children do not inherit these, but their work counts.
            for ancestor in cell.lineage():
                scope = self._scopes_of_temporary_children.get(ancestor)
                if scope is not None and scope not in scopes:
                    scopes.append(scope)
        return [scope for scope in scopes if not scope.policy.is_over]

    def _close_due_actors(self, scope: Scope) -> None:
        for cell in scope.policy.advance(self._times, self._system.now()):
            self.close(cell)
        if scope.policy.is_over:
            self.in_endless_exchange |= scope.policy.in_endless_exchange
        self._schedule_check(scope)

    def _schedule_check(self, scope: Scope) -> None:
        due = scope.policy.next_check(self._times, self._system.now())

        def check() -> None:
            is_superseded = scope.check_at != due
            if not is_superseded and not scope.policy.is_over:
                scope.check_at = inf
                self._close_due_actors(scope)
                self._warn_about_slow_handler(scope)

        if due < scope.check_at:
            scope.check_at = due
            self._system.timers.add(due, check)

    def _warn_about_slow_handler(self, scope: Scope) -> None:
        """Name the handler for which idle actors have long stayed open, once in a shutdown.

        It may be a loop that waits for one of them to stop, and the process may be killed before the report says so.
        The warning comes after a sixth of the shutdown's time, which is 4.8 s by default.
        """
        cell = scope.policy.awaited
        if self._has_warned or cell is None:
            return
        if min(cell.age, self._system.now() - self._began) < self._times.stall_timeout:
            return
        if cell.target is not None and cell.target.is_internal_:  # The application cannot change its code.
            return
        waiting = sum(self._open[idle] is scope and idle is not cell for idle in self._idle)
        if not waiting:
            return
        self._has_warned = True
        work = "job" if cell.current is None else f"{type(cell.current[0]).__qualname__} handler"
        signal = "context.system.stopping is set" if cell.ending is None else "context.stopping is true"
        text = (
            "delays the shutdown: its %s has run for %.0f s, and idle actors stay open for its messages (%d). A slow"
            " handler is no error in itself. If it runs until another actor stops, make it return when %s."
        )
        self._system.log_(cell, logging.WARNING, text, work, cell.age, waiting, signal)

    # -- messages

    def accepts_message(self, cell: Cell, item: MessageEnvelope, task: Task | None = None) -> bool:
        """Return whether the closed mailbox of `cell` accepts `item`, which is sent in `task` or in the running one."""
        _, sender, _ = item
        if sender is None:
            return False
        if self._is_report(cell, sender, task):
            is_early = self._system.now() < self._times.reports_end
            return self._reporting_timers.accepts(cell, sender, item, is_early=is_early)
        if cell not in self._open:
            return False
        origin = origin_of(sender, self._system, task)
        if origin == "outside":
            return False
        # A background task could extend the backlog forever (`test_task_does_not_refill_a_draining_mailbox`).
        is_new_input = origin == "task" or (origin == "tick" and sender is cell)
        if not is_new_input:
            # Refusing its own handlers is how a drain ends a loop of messages to itself
            # (`test_open_actor_refuses_the_messages_of_its_own_handler`).
            return sender is not cell
        # A task that runs only because an actor stays open may have taken an item from outside already, which would be
        # lost (`test_task_of_an_open_actor_loses_nothing_that_it_takes`). `record_accepted` then closes that actor, so
        # that its tasks take no more.
        if cell in self._idle or self._scope_that_delays(sender) is not None:
            return True
        return sender is not cell and self._would_have_stopped(sender)

    def _is_report(self, cell: Cell, sender: Cell, task: Task | None = None) -> bool:
        """Return whether the handler of a timer's message sends to an ancestor that is finishing its own backlog."""
        if not cell.mailbox.closed or sender is cell or cell not in sender.lineage():
            return False
        is_collected = cell.delegates is not None and cell.delegates.accepts_from(sender)
        if is_collected or origin_of(sender, self._system, task) != "tick":
            return False
        if cell in self._open:
            return not self._would_have_stopped(sender) and self._scope_that_delays(sender) is None
        # An actor that no handler has used closes after a quarter of the timeout, even in the middle of its backlog.
        # Its children's timers keep running until it has finished
        # (`test_long_backlog_gets_only_the_reports_that_cannot_be_dropped`).
        scope = self._scopes.get(cell)
        if scope is None or scope.policy.is_over:
            return False
        return cell.is_drained_by_shutdown and can_stay_open(cell) and unfinished_work(cell) > 0

    def record_accepted(self, cell: Cell, item: MessageEnvelope) -> None:
        """Record that the mailbox of `cell` accepts a message, and count it as work unless more may come without end.

        During a shutdown, this is called for every recipient, whether or not it has been asked to drain.
        """
        if not self.is_tracking or timer_of(item) is not None:
            return
        has_closed_temporary_children = self.check_for_new_input(cell, item)
        _, sender, _ = item
        origin = origin_of(sender, self._system)
        if sender is not None and sender is not cell:
            self._reporting_timers.record_input(cell, sender)
            if self._is_report(cell, sender):
                self._record_report(cell, sender, item)
        scopes = self._scopes_around(cell)
        if not scopes:
            return

        if origin in ("task", "outside"):
            # New input is work only if an actor that stays open has caused or accepted it. Otherwise, a steady stream
            # to an actor whose turn has not come would keep all others open.
            source = sender if origin == "task" and sender is not None else cell
            exists_only_through_open_actor = self._close_when_idle(source) or has_closed_temporary_children
            if not (exists_only_through_open_actor or cell in self._open):
                return
        elif sender is cell and _handles_own_message(cell):
            # This loop ends when the actor is asked to drain, so nobody waits for it
            # (`test_nobody_stays_open_for_a_loop_of_messages_to_itself`).
            self.in_endless_exchange.add(cell)
            return

        for scope in scopes:
            scope.policy.add_work(cell, 1)
        more_may_follow = origin == "handler" or sender is cell
        if more_may_follow and sender is not None and cell in self._open:
            self._open[cell].policy.record_use(cell, sender)

    def _record_report(self, ancestor: Cell, child: Cell, item: MessageEnvelope) -> None:
        self._reporting_timers.record_report(ancestor, child, item)
        if not self._has_report_deadline and self._times.has_deadline:
            # The rest is left for hooks, and for the work that the last report has begun or passed on
            # (`test_slow_reports_leave_time_for_the_stopping_hook`).
            self._has_report_deadline = True
            self._system.timers.add(self._times.reports_end, self._reporting_timers.drop_unread_reports)

    def absorb_report_error(self, cell: Cell, error: BaseException) -> bool:
        """Decide whether an exception ends only the running handler, which has failed to send or to handle a report.

        An ancestor that has refused one may still have work for this actor (`test_worker_outlives_a_refused_report`).
        """
        if cell.current is None or not cell.body.can_resume(cell):
            return False
        if self.is_handling_report(cell) and isinstance(error, Exception):
            text = "dropped a %s from a descendant's timer during the shutdown, because its handler raised %r"
            self._system.log_(cell, logging.ERROR, text, type(cell.current[0]).__qualname__, error, error=error)
            return True
        # A supervisor's restart sets the timers again, and its limit ends a poller that loses an item at each tick
        # (`test_supervised_poller_loses_no_more_items_than_its_restart_limit`).
        tick = timer_of(cell.current)
        if tick is None or cell.supervisor is not None:
            return False
        ancestor = next((each for each in cell.lineage() if each is not cell and _is_refusal_by(each, error)), None)
        if ancestor is None or not (ancestor.is_drained_by_shutdown and unfinished_work(ancestor)):
            return False
        note_crash(cell, error)
        self._reporting_timers.pause(cell, tick.series, ancestor)
        return True

    @property
    def paths_with_paused_timers(self) -> list[str]:
        """The first few actors whose timers were paused after a refusal."""
        return self._reporting_timers.paused_paths

    def is_handling_report(self, cell: Cell) -> bool:
        """Return whether `cell` handles an expendable report; see `_reporting_timers`."""
        return self._reporting_timers.is_handling_report(cell)

    def count_unread_reports(self, cell: Cell) -> int:
        """Count the expendable reports that `cell` has queued or stashed."""
        return self._reporting_timers.count_unread_reports(cell)

    def make_room(self, cell: Cell) -> None:
        """Drop the expendable reports in the full mailbox of `cell`."""
        self._reporting_timers.make_room(cell)

    def sending(self, item: MessageEnvelope) -> AbstractContextManager[None]:
        """Return a context in which a closed mailbox is offered `item` by `send`."""
        return self._reporting_timers.sending(item)

    def record_request(self, cell: Cell, sender: Cell | None) -> None:
        """Record a `send` or `ask` to `cell`, which would have raised `ActorStopped` if that were not open."""
        if cell not in self._open or sender is None:
            return
        # A child's handler may ask its parent for work until that fails. The parent must not stay open for such a loop
        # (`test_child_that_never_finishes_does_not_keep_its_parent`).
        is_from_handler_of_descendant = sender.current is not None and cell in sender.lineage()
        if is_from_handler_of_descendant:
            for scope in self._scopes_around(sender):
                scope.policy.record_request_to_ancestor(sender, self._times, self._system.now())

    # -- code that runs only because an actor stays open

    def must_pause_timer(self, owner: Cell, reader: Cell, series: object) -> bool:
        """Return whether a timer of `owner` must not send the next tick of `series` to `reader` yet."""
        if not self.is_tracking:
            return False
        ancestor = self._reporting_timers.paused_for(reader, series)
        if ancestor is not None and ancestor not in self._idle:
            return True
        # The heartbeat of an actor that would have stopped could crash on a connection or an actor that has
        # (`test_idle_actor_does_not_crash_on_what_has_stopped_before_it`). But a late request may need a timer for its
        # reply (`test_paused_timer_resumes_for_a_late_request`).
        is_unused = all(sender is owner for sender in owner.mailbox.senders or ())
        return is_unused and self._would_have_stopped(owner)

    def absorb_task_error(self, cell: Cell, *, is_refusal: bool) -> bool:
        """Decide whether the exception of a background task ends only that task, instead of crashing `cell`.

        It does if the task would have been cancelled already, because what it uses may have stopped since
        (`test_idle_actor_does_not_crash_on_what_has_stopped_before_it`). The actors that kept it running then close.

        A refusal is `ActorStopped`, `NoMembers`, `NoSuchActor` or `SystemStopped`, and always ends only the task. Any
        other exception is only logged, unless the actor has accepted a message since it was idle.
        """
        if is_refusal and self._scope_that_delays(cell) is not None:
            # A stopping supervisor refuses the connections that its listener accepts
            # (`test_listener_beside_the_connections_does_not_crash_while_they_stay_open`).
            return True
        # Once such an actor has accepted a message, the task may be working on that. Then only a refusal by the
        # shutdown is harmless (`test_task_that_fails_on_a_late_message_still_crashes_its_actor`).
        is_unused = all(
            idle.handled == self._idle[idle] and not unfinished_work(idle) for idle in self._idle_in_lineage(cell)
        )
        return (is_refusal or is_unused) and self._close_when_idle(cell)

    def must_see_stopping(self, cell: Cell) -> bool:
        """Return whether an actor that was not asked to stop must see `context.stopping`. Thread-safe.

        A child's handler that runs until it sees that signal would otherwise wait for its parent, which stays open for
        the handler (`test_child_that_never_finishes_does_not_keep_its_parent`).
        """
        if cell is self.signaled_by_proxy:
            return True
        item = cell.current
        if item is None or not self._idle:
            return False
        message, sender, _ = item
        if sender is INLINE or type(message) in cell.sync_handlers:  # A synchronous handler cannot wait.
            return False
        # A short handler, or one whose sender still works, is doing ordinary work that the signal would cut short.
        serves_busy_sender = sender is not None and sender is not cell and unfinished_work(sender) > 0
        is_long = self._system.clock_() - cell.since >= self._times.exchange_timeout
        return is_long and not serves_busy_sender and self._would_have_stopped(cell)

    def _idle_in_lineage(self, cell: Cell) -> list[Cell]:
        """Return the actor and those of its ancestors that would have stopped if they did not stay open."""
        return [each for each in cell.lineage() if each in self._idle]

    def _would_have_stopped(self, cell: Cell) -> bool:
        return any(each in self._idle for each in cell.lineage())

    def _close_when_idle(self, cell: Cell) -> bool:
        """Make the open actors that keep `cell` running close when they are next idle. Return whether there are any."""
        idle_actors = self._idle_in_lineage(cell)
        for idle in idle_actors:
            if idle not in self._closing_when_idle and not self._owes_reply_to_busy_actor(idle):
                self._closing_when_idle.add(idle)
                idle.mailbox.wake()
        return bool(idle_actors)

    def _owes_reply_to_busy_actor(self, cell: Cell) -> bool:
        """Return whether an open actor owes a deferred reply to an actor that has work.

        Its tasks presumably work on that reply, so their messages are not new input
        (`test_actor_that_owes_a_reply_stays_open_although_its_task_sends`). A long poll does not count, or it would let
        a task supply new input until the deadline (`test_long_poll_does_not_let_a_task_extend_a_backlog`).
        """
        if cell.deferred is None:
            return False
        policy, times, now = self._open[cell].policy, self._times, self._system.now()
        return any(policy.has_work(caller, times, now) for caller in cell.deferred.waiting_actors())

    # -- earlier siblings that run only because temporary children stay open

    def check_for_new_input(self, cell: Cell, item: MessageEnvelope) -> bool:
        """Close the temporary children and return True, if `item` to `cell` shows that a sibling takes new work.

        A poller or a worker would otherwise add to the backlog for which the temporary children stay open, possibly
        until the deadline (`test_temporary_child_closes_when_a_sibling_takes_new_work`).

        New work is a message that the sibling sends from a background task, a timer's handler or a job, a loop of
        messages to itself, or a message that it gets from code outside actors.
        """
        if not self._scopes_of_temporary_children or timer_of(item) is not None:
            return False
        _, sender, _ = item
        origin = origin_of(sender, self._system)
        if sender is None or origin == "outside":
            source = cell
        elif origin in ("task", "tick") or takes_jobs(sender) or (sender is cell and _handles_own_message(cell)):
            source = sender
        else:
            return False
        if (scope := self._scope_that_delays(source)) is not None:
            self._end_early(scope)
        return scope is not None

    def record_crash(self, cell: Cell, error: BaseException) -> None:
        """Let an earlier sibling stop, if it has crashed because its stopping supervisor refused to start a child.

        A dispatcher would otherwise try again after each restart, until it exceeds the restart limit
        (`test_sibling_that_crashes_on_a_refused_start_is_not_restarted_again_and_again`).
        """
        if (scope := self._scope_that_delays(cell)) is None:
            return
        refusals = [each for each in leaves(error) if isinstance(each, ActorStopped)]
        if not any(each.is_from_(ancestor) for each in refusals for ancestor in cell.lineage()):
            return
        if cell.current is None:  # A function's loop would fail again as soon as it is restarted.
            cell.end("drain", after_dependents=True)
        elif timer_of(cell.current) is not None:  # It stops in its turn, because hooks may still send to it.
            self._end_early(scope)

    def _end_early(self, scope: Scope) -> None:
        for cell in scope.policy.end():
            self.close(cell)

    def _scope_that_delays(self, cell: Cell) -> Scope | None:
        """Return the scope of the open temporary children that must stop before `cell` is asked to, if there is one."""
        if cell.ending is not None:
            return None
        for ancestor in cell.lineage():
            if ancestor in self._open:  # The rules of the previous section apply to the code below an open actor.
                return None
            scope = self._scopes_of_temporary_children.get(ancestor)
            if scope is not None and not scope.policy.is_over:
                return scope
        return None


def _is_refusal_by(cell: Cell, error: BaseException) -> bool:
    return all(isinstance(each, ActorStopped) and each.is_from_(cell) for each in leaves(error))


def _handles_own_message(cell: Cell) -> bool:
    return cell.current is not None and cell.current[1] is cell
