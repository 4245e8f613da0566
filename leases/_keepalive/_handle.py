"""Lease handles and the cancel scopes tied to them."""

import weakref
from collections.abc import Callable
from types import TracebackType
from typing import Self, final

import trio

from leases._errors import ArgumentRefused, LeaseLost, LeaseReleased
from lifecycle._util._callables import synchronous

from ._registry_entry import HandleState, LossReason, call_safely
lazy from ._loop import LeaseClock
lazy from ._registry import Registry


@final
class LeaseHandle:
    """A reference that keeps a lease alive. Created by `LeaseManager`.

    A lease is renewed while at least one handle exists; knowing its ID is not enough. A handle is released by
    `release`, by leaving its `async with` block, or by garbage collection. Releasing never revokes the lease or deletes
    keys: they expire after the TTL. They remain for as long as another handle, in any process, renews the same lease.

    The lease is lost if the store reports it missing, no renewal succeeds before `deadline`, or the manager is closed.
    Then `lost` is set, blocks are cancelled and callbacks run, exactly once. In a running process this happens before
    the store expires the lease. A paused process (SIGSTOP, system suspend) finds out late, so call `check()` between
    any wait and an external side effect.

    Only `release` is thread-safe.
    """

    __slots__ = ("__weakref__", "_block", "_clock", "_registry", "_release", "_state")

    def __init__(
        self,
        handle_state: HandleState,
        registry: Registry,
        clock: LeaseClock,
        release: Callable[[HandleState], None],
        /,
    ) -> None:
        self._state = handle_state
        self._registry = registry
        self._clock = clock
        self._block: Holding | None = None
        self._release = weakref.finalize(self, release, handle_state)
        self._release.atexit = False

    def __repr__(self) -> str:
        handle_state = self._state
        state = handle_state.reason or ("released" if handle_state.released else "held")
        label = f" {handle_state.label!r}" if handle_state.label else ""
        return f"<LeaseHandle {self.lease_id}{label} of {self.backend}, {state}>"

    @property
    def lease_id(self) -> int:
        """The lease's ID in its backend."""
        return self._state.entry.lease_id

    @property
    def ttl(self) -> int:
        """The granted TTL in seconds."""
        return self._state.entry.ttl

    @property
    def backend(self) -> str:
        """The UID of the backend."""
        return self._state.entry.state.uid

    @property
    def label(self) -> str:
        """The holder's label, shown in errors and snapshots."""
        return self._state.label

    @property
    def deadline(self) -> float:
        """The Trio time at which the lease is lost unless renewed.

        It is the send time of the last successful renewal, plus the TTL, minus the margin. It remains readable after a
        release or loss.
        """
        return self._clock.to_trio_time(self._state.entry.deadline)

    def remaining(self) -> float:
        """Return the seconds until `deadline`, or 0 if the lease is lost or the handle released."""
        handle_state = self._state
        if handle_state.reason is not None or handle_state.released:
            return 0.0
        return max(0.0, handle_state.entry.deadline - self._clock())

    @property
    def lost(self) -> LossEvent:
        """An event that is set when the lease is lost. It is never set if the handle was released first."""
        return LossEvent(self)

    @property
    def reason(self) -> LossReason | None:
        """The reason for the loss (*gone*, *expired* or *unkept*; see `LeaseLost`), or None."""
        return self._state.reason

    def check(self) -> None:
        """Raise `LeaseLost` or `LeaseReleased` if the lease is no longer held.

        This does no I/O. It reads the clock, including time spent suspended, and reports any overdue loss to all
        holders.
        """
        error = self._loss_error()
        if error is not None:
            raise error

    def release(self) -> None:
        """Stop renewing the lease for this handle. Its open blocks are cancelled and raise `LeaseReleased`.

        This is idempotent, does no I/O, and is safe in any thread or finalizer. It never revokes or deletes anything.
        """
        self._release()

    def holding(self) -> Holding:
        """Return a context manager that is cancelled when the lease is lost; see `Holding`.

        It does not release the handle, and any number can be open in different tasks.
        """
        return Holding(self)

    async def __aenter__(self) -> Self:
        """Enter a block like `holding()` that also releases the handle on exit. Not a checkpoint.

        Raises `LeaseLost`, `LeaseReleased`, or `ArgumentRefused` if the handle is already entered.
        """
        if self._block is not None:
            raise ArgumentRefused(
                "lease handle", "already in use as a context manager; use holding() for additional blocks"
            )
        block = Holding(self)
        block.__enter__()
        self._block = block
        return self

    async def __aexit__(
        self, exc_type: type[BaseException] | None, exc: BaseException | None, traceback: TracebackType | None
    ) -> bool:
        block, self._block = self._block, None
        assert block is not None, "__aexit__ was called without __aenter__"
        try:
            return block.__exit__(exc_type, exc, traceback)
        finally:
            self._release()

    def on_lost(self, callback: Callable[[], None]) -> Callable[[], None]:
        """Register `callback` for the loss of the lease, and return an idempotent function that unregisters it.

        It runs once in the Trio thread, after blocks are cancelled, or immediately if the lease is already lost. It
        must not block, and its exceptions are logged. A callback that references the handle prevents its garbage
        collection.
        """
        callback = synchronous(callback, "callback")
        handle_state = self._state
        if handle_state.reason is not None:
            call_safely(callback)
            return lambda: None
        key = object()
        if not handle_state.released:
            handle_state.loss_callbacks[key] = callback

        def unsubscribe() -> None:
            handle_state.loss_callbacks.pop(key, None)

        return unsubscribe

    def mark_long_lived_(self) -> None:
        """Tell the log that the store keeps the lease for longer than `ttl`, and that its holder registers it again."""
        self._state.entry.is_long_lived = True

    def _loss_error(self) -> LeaseLost | LeaseReleased | None:
        handle_state = self._state
        if handle_state.reason is None and not handle_state.released:
            now = self._clock()
            if now < handle_state.entry.deadline:
                return None
            self._registry.expire(now)
        if handle_state.reason is not None:
            return LeaseLost(self.backend, self.lease_id, self.label, handle_state.reason)
        if handle_state.released:
            return LeaseReleased(self.backend, self.lease_id, self.label)
        return None


@final
class LossEvent:
    """A read-only event, like `trio.Event`, for the loss of a lease. It keeps its handle alive."""

    __slots__ = ("_handle",)

    def __init__(self, handle: LeaseHandle, /) -> None:
        self._handle = handle

    def is_set(self) -> bool:
        """Return whether the loss has been reported."""
        return self._handle.reason is not None

    async def wait(self) -> None:
        """Wait until the lease is lost. This is a checkpoint; cancellation does not affect the lease."""
        event = trio.Event()
        unsubscribe = self._handle.on_lost(event.set)
        try:
            await event.wait()
        finally:
            unsubscribe()


@final
class Holding:
    """A single-use synchronous context manager tied to a lease. Created by `LeaseHandle.holding`.

    If the lease is lost, the body is cancelled and the block raises `LeaseLost`, even if the body then finishes
    normally. Releasing the handle does the same with `LeaseReleased`. Entering raises these errors if the lease is not
    held.

    An exception from the body propagates with the loss as its context. Outside cancellation passes through.
    """

    __slots__ = ("_handle", "_scope")

    def __init__(self, handle: LeaseHandle, /) -> None:
        self._handle = handle
        self._scope = trio.CancelScope()

    def __enter__(self) -> None:
        self._handle.check()
        self._scope.__enter__()
        self._handle._state.cancel_callbacks[self._scope] = self._scope.cancel  # pyright: ignore[reportPrivateUsage]

    def __exit__(
        self, exc_type: type[BaseException] | None, exc: BaseException | None, traceback: TracebackType | None
    ) -> bool:
        handle = self._handle
        handle._state.cancel_callbacks.pop(self._scope, None)  # pyright: ignore[reportPrivateUsage]
        try:
            over = self._scope.__exit__(exc_type, exc, traceback)
        except BaseException as left:
            _chain_loss(left, handle)
            raise
        if exc is not None and not over:
            _chain_loss(exc, handle)
            return False
        handle.check()
        return over


def _chain_loss(left: BaseException, handle: LeaseHandle) -> None:
    """Append the lease's loss, if any, to an exception's `__context__` chain."""
    if isinstance(left, (trio.Cancelled, LeaseLost, LeaseReleased)):
        return
    error = handle._loss_error()  # pyright: ignore[reportPrivateUsage]
    if error is not None:
        seen = {id(left)}
        while left.__context__ is not None and id(left.__context__) not in seen:
            left = left.__context__
            seen.add(id(left))
        left.__context__ = error
