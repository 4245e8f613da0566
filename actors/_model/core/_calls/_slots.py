"""The tasks that run the calls of an actor's concurrent methods.

Invariants:

- No call outlives its incarnation: `close` cancels the tasks and waits for them.
- The calls of a method begin in order. Trio runs tasks in any order, so a task takes its call from the queue itself.
- No other handler begins before an earlier call that has a free slot. A batch is exempt, because it may linger.
- Each call has its own copy of the actor's context variables.
- A *pause* holds messages back, for the `finally` of a stream (see `_cleanups`) or while a restart waits for the calls.
  The actor's own asks pass it, and before a restart all its own messages, because the calls may need them.

Design: A task and a cancel scope each cost more than the rest of a call. So a slot's task stays for further calls, and
keeps its scope until that is cancelled. The tasks are siblings of the actor's own. In a nursery around the message
loop, they would be cancelled together with the handler of an abandoned ask.
"""

from typing import Final, final

import trio
from trio.lowlevel import Abort, checkpoint, current_task, enable_ki_protection
lazy from trio.lowlevel import Task

from actors._model.core._execution import execution_of
from actors._model.core._waits import prepare_wait, wait_again
from actors._model.mailbox._method_queues import MethodQueues
from lifecycle._util._fresh_context import ContextTemplate
lazy from actors._model.core._cell import Cell
lazy from actors._model.core._execution import Execution
lazy from actors._model.mailbox._envelopes import MessageEnvelope
lazy from actors._model.mailbox._method_queues import MethodQueue

from ._batches import ROUNDS, may_linger
from ._call import RunningCall
from ._cleanups import Cleanups
lazy from ._actor_calls import ActorCalls

MAX_IDLE_TASKS: Final = 128
"""For each method. The further tasks of a burst end with their calls."""


@final
class Slots(MethodQueues):
    """The concurrent methods of one incarnation."""

    __slots__ = (
        "_cleanups", "_methods", "active", "calls", "cell", "context", "is_closed", "scopes", "subscriptions", "tasks",
        "unread", "unstarted",
    )  # fmt: skip

    def __init__(self, cell: Cell, calls: ActorCalls) -> None:
        super().__init__(cell.mailbox)
        self.cell: Final = cell
        self.calls: Final = calls
        self.context: ContextTemplate = ContextTemplate()
        """The actor's context variables, as they were between two handlers."""
        self.tasks: int = 0
        self.scopes: Final[set[trio.CancelScope]] = set()
        """The cancel scope of each task."""
        self.active: int = 0
        """The tasks that have a call, or have been woken to take one."""
        self.unstarted: int = 0
        """Those of the latter that the message loop waits for."""
        self.subscriptions: int = 0
        """The running concurrent streams."""
        self.unread: Final[set[RunningCall]] = set()
        """Those of them that a shield lets finish without their consumer, so that they are ordinary work."""
        self.is_closed: bool = False
        self._methods: dict[Execution, _MethodSlots] = {}
        self._cleanups = Cleanups(cell.mailbox)
        calls.slots = self

    @property
    def is_running(self) -> bool:
        return self.active > 0

    @property
    def has_finite_work(self) -> bool:
        """Whether something other than a concurrent stream is running, or is about to."""
        return self.active > self.subscriptions or bool(self._cleanups) or bool(self.unread)

    @property
    def may_start(self) -> bool:
        """Whether this incarnation may begin another call."""
        cell = self.cell
        if self.is_closed or cell.failures or cell.inline_error is not None:
            return False
        # While a restart waits for calls, the queues have only the actor's own asks, for which those may be waiting.
        if cell.supervision == "halting" and not self.active:
            return False
        return (term := cell.namespace.term) is None or not term.has_expired()

    def has_free_slot(self, execution: Execution) -> bool:
        """Return whether a method has a slot that no task has taken."""
        return (method := self._methods.get(execution)) is None or method.active < execution.concurrent

    def is_idle(self, task: Task) -> bool:
        """Return whether `task` is one of the tasks, and waits for a further call."""
        return any(method.is_idle(task) for method in self._methods.values())

    # -- called by the message loop

    def add(self, execution: Execution, item: MessageEnvelope) -> bool:
        """Queue a call, and begin it if possible. Return whether it has to wait for a slot."""
        self.context = ContextTemplate()
        method = self._methods.get(execution) or self._method_of(self.queue_of(execution))
        method.queue.add(item)
        method.note_arrival(may_step=not self.box.data)
        return method.is_saturated

    def add_following(self, kind: type[object]) -> bool:
        """Queue the messages of class `kind` that come next in the mailbox. Return whether there were any."""
        box, method = self.box, self._methods[execution_of(kind)]
        data, has_added = box.data, False
        if box.control or box.arrivals is not None or self.cell.signal is not None or self.has_barrier:
            return False
        while data and type(data[0][0]) is kind and not box.control:
            item = box.take() if box.waiting or box.held else data.popleft()
            assert item is not None
            method.queue.add(item)
            method.note_arrival(may_step=False)
            has_added = True
        return has_added

    def fill(self, queue: MethodQueue) -> None:
        self._method_of(queue).note_arrival(may_step=False)

    def _method_of(self, queue: MethodQueue) -> _MethodSlots:
        if (method := self._methods.get(queue.execution)) is None:
            method = self._methods[queue.execution] = _MethodSlots(self, queue)
        return method

    async def wait_until_begun(self) -> None:
        """Wait until the calls that have got a slot have begun."""
        while self.unstarted:
            await self.box.doze()

    def take(self) -> MessageEnvelope | None:
        if not self.is_paused:
            return MethodQueues.take(self)
        self._signal()
        if own := self.box.pop_control(self._passes_pause):
            for item in reversed(own[1:]):
                self.box.put_first(item)
            return own[0]
        while not self._holds_next_message and self.box.depth:
            self._cleanups.count_next_message()
            if (taken := self.box.take()) is not None and not self.set_aside(taken):
                return taken
        return None

    def on_exclusive(self) -> None:
        self._signal()

    def _signal(self) -> None:
        """Make the loop call `wait_before_message`."""
        self.cell.signal = self.cell.signal or "blocked"

    async def wait_before_message(self) -> bool:
        """Wait until the actor may take a message. Return whether it must call this again after that one."""
        self.pass_barrier()
        while self.unstarted or (self._holds_next_message and not any(map(self._passes_pause, self.box.control))):
            with trio.move_on_at(self._cleanups.until) as patience:
                await self.box.doze()
            if patience.cancelled_caught:
                self._cleanups.give_up()
                self.box.restore_fast_path()
        return self.is_paused

    # -- pauses

    @property
    def is_paused(self) -> bool:
        """Whether messages may have to wait, for the cleanup of a stream or for a restart."""
        return bool(self._cleanups) or (self.cell.supervision == "halting" and self.active > 0)

    @property
    def _holds_next_message(self) -> bool:
        return (self.cell.halting and self.active > 0) or self._cleanups.holds_next_message

    @property
    def needs_offer(self) -> bool:
        return bool(self.full) or self.is_paused

    def _passes_pause(self, item: MessageEnvelope) -> bool:
        _, sender, ask = item
        return sender is self.cell and (ask is not None or self.cell.halting) and not self.obeys_barrier(item)

    def offer(self, item: MessageEnvelope) -> bool | None:
        if item[1] is self.cell and self.is_paused and self._passes_pause(item):  # The first check saves two calls.
            self.box.put_control(item)
            return True
        return MethodQueues.offer(self, item)

    def pause_for(self, call: RunningCall) -> None:
        """Make later messages wait until a cancelled stream has ended."""
        self._cleanups.add(call)
        self._pause()

    def pause_for_restart(self) -> None:
        """Keep the loop from ending the incarnation, which is asked to restart, until the running calls have ended."""
        self.end_lingers()
        if self.is_running and not self.cell.failures:
            self.unblock()
            blocked = self.box.take_blocked(self._passes_pause)
            own: list[MessageEnvelope] = []
            self.box.remove_all(self._passes_pause, own.append)
            for item in (*own, *blocked):
                self.box.put_control(item)
            self.cell.signal = None if self.cell.signal == "leave" else self.cell.signal
            self._pause()

    def _pause(self) -> None:
        self._signal()
        self.box.fast_path_limit = 0
        self.box.wake()  # A parked loop would let an inline ask pass.

    # -- called by the tasks

    def stream_ended(self, call: RunningCall) -> None:
        """Count the end of a concurrent stream."""
        self.subscriptions -= 1
        self.unread.discard(call)
        if self._cleanups.remove(call):
            self.box.restore_fast_path()
            self.box.end_doze()

    def last_call_ended(self) -> None:
        """Tell all that wait for the calls."""
        cell = self.cell
        if self.held.data and self.may_start:
            self.advance()
        if cell.ending is not None or cell.halting:
            self.box.wake()
        if self.box.is_gated:
            cell.system.shutdown_.note_change(cell)

    # -- ending

    def end_lingers(self) -> None:
        for method in self._methods.values():
            method.end_linger()

    def cancel(self) -> None:
        """Cancel all calls, and begin no more."""
        self.is_closed = True
        for scope in list(self.scopes):
            self.cell.system.interrupts.cancel(scope)

    async def close(self) -> None:
        """Cancel the tasks and wait for them, even under cancellation. Return the queued calls to the mailbox."""
        self.cancel()
        if self.tasks:
            with trio.CancelScope(shield=True):
                while self.tasks:
                    await self.box.doze()
        self.unload()
        self.box.methods = self.calls.slots = None


@final
class _MethodSlots:
    """The tasks of one concurrent method."""

    __slots__ = ("_execution", "_idle", "_linger", "_since", "_slots", "_woken", "active", "queue")

    def __init__(self, slots: Slots, queue: MethodQueue) -> None:
        self._slots, self._execution = slots, queue.execution
        self.queue: Final = queue
        self._idle: dict[Task, None] = {}
        self.active = 0
        self._woken = 0
        """The active tasks that have yet to take a call. A batched method has at most one, which collects."""
        self._linger: trio.CancelScope | None = None
        self._since = 0.0
        """When the first item of the next batch arrived."""

    def note_arrival(self, *, may_step: bool) -> None:
        """Handle a call that has been added to the queue. With `may_step`, it may begin before this returns."""
        if size := self._execution.batch_size:
            if len(self.queue.data) == 1:
                self._since = self._slots.cell.system.clock_()
            if len(self.queue.data) >= size:
                self.end_linger()
        if self.active < self._execution.concurrent:
            self._fill(may_step=may_step)

    @property
    def is_saturated(self) -> bool:
        """Whether calls are queued that no task has been woken for."""
        return len(self.queue.data) > self._woken

    @property
    def _has_unclaimed_call(self) -> bool:
        """Whether the queue has a call that no woken task is going to take."""
        return len(self.queue.data) > self._woken and not (self._woken and self._execution.batch_size)

    def _fill(self, *, may_step: bool = False) -> None:
        """Let a task take a call, if a slot is free."""
        slots, execution = self._slots, self._execution
        if self.active >= execution.concurrent or not self._has_unclaimed_call or not slots.may_start:
            return
        self.active += 1
        self._woken += 1
        slots.active += 1
        slots.unstarted += not execution.batch_size
        if self._idle:
            task, _ = self._idle.popitem()
            slots.context.renew(task)
            dispatcher = slots.box.slice.dispatcher
            (dispatcher.step_or_wake if may_step else dispatcher.wake)(task)
            return
        slots.tasks += 1
        nursery = slots.cell.task and slots.cell.task.parent_nursery
        assert nursery is not None
        slots.context.copy().run(lambda: nursery.start_soon(self._work, name=f"call of {slots.cell.name}"))

    @enable_ki_protection
    async def _work(self) -> None:
        """Run calls whenever `fill` has woken this task, until it is no longer needed."""
        slots, task, scope = self._slots, current_task(), trio.CancelScope()

        def abort(_: object) -> Abort:
            del self._idle[task]
            return Abort.SUCCEEDED

        sleep = prepare_wait(abort)
        slots.scopes.add(scope)
        try:
            with scope:
                await self._run_calls(task, scope)
                while not (scope.cancel_called or slots.is_closed) and len(self._idle) < MAX_IDLE_TASKS:
                    slots.context.renew(task)  # This releases the values of the last call.
                    self._idle[task] = None
                    await wait_again(sleep)
                    await self._run_calls(task, scope)
        finally:
            slots.scopes.remove(scope)
            slots.tasks -= 1
            if not slots.tasks:
                slots.box.end_doze()

    async def _run_calls(self, task: Task, scope: trio.CancelScope) -> None:
        """Run calls in one slot until the queue is empty, or `scope` is cancelled."""
        slots, queue, execution = self._slots, self.queue, self._execution
        cell, slice_ = slots.cell, slots.box.slice
        if not execution.batch_size:
            self._woken -= 1
            slots.unstarted -= 1
            if not slots.unstarted and slots.box.postponed is not None:
                slots.box.wake()
        try:
            while True:
                if execution.batch_size:
                    items = await self._collect()
                else:
                    items = [item] if slots.may_start and (item := queue.next_call()) is not None else []
                if not items:
                    return
                assert cell.target is not None
                if (handler := cell.target.handlers_.calls.get(execution)) is None:  # after `become`
                    for item in items:
                        cell.reject(item)
                else:
                    call = task.custom_sleep_data = RunningCall(cell, slots.calls, handler, items, task, scope)
                    slots.subscriptions += execution.streams
                    try:
                        await call.run()
                    finally:
                        for lane_call, owner in call.lane_calls:
                            await owner.wait(lane_call, awaits_background=True)  # noqa: ASYNC102 (shielded)
                        call.end()
                        if execution.streams:
                            slots.stream_ended(call)
                if scope.cancel_called or not queue.data:
                    return
                has_waited, task.custom_sleep_data = task.custom_sleep_data is None, None  # Trio clears it in a wait.
                slice_.left -= 1
                is_slice_over = not has_waited and (slice_.left < 0 or slice_.clock() > slice_.end)
                if slots.context.renew(task) or is_slice_over:
                    await checkpoint()
                    slice_.renew()
                if self._woken and not self._has_unclaimed_call:
                    return
        finally:
            task.custom_sleep_data = None
            self.active -= 1
            slots.active -= 1
            if queue.data:
                self._fill()
            if not slots.active:
                slots.last_call_ended()

    async def _collect(self) -> list[MessageEnvelope]:
        """Wait until the next batch is due, and take it. Until then its calls stay queued, so a restart keeps them."""
        slots, queue, size = self._slots, self.queue, self._execution.batch_size
        cell, rounds, self._woken = slots.cell, ROUNDS, 1
        try:
            while 0 < (seen := len(queue.data)) < size and slots.may_start:
                until = self._since + self._execution.linger
                if rounds:
                    await checkpoint()
                    rounds = rounds - 1 if len(queue.data) == seen else ROUNDS
                elif may_linger(cell) and not slots.has_barrier and cell.system.clock_() < until:
                    with trio.move_on_at(until) as self._linger:
                        await trio.sleep_forever()
                else:
                    break
        finally:
            self._woken, self._linger = 0, None
        items: list[MessageEnvelope] = []
        while len(items) < size and slots.may_start and (item := queue.next_call()) is not None:
            items.append(item)
        self._since = cell.system.clock_()
        if items:
            self._fill()
        return items

    def is_idle(self, task: Task) -> bool:
        return task in self._idle

    def end_linger(self) -> None:
        """Make a task that waits for the rest of a batch check again whether it may."""
        if self._linger is not None:
            self._linger.cancel()
