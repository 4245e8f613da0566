"""The handle of a lease: what its holder has, and what keeps it alive."""

from __future__ import annotations

import weakref
from typing import TYPE_CHECKING, Self, final

import trio

from leases._errors import ArgumentRefused, LeaseLost, LeaseReleased

from ._registry_entry import call_safely

if TYPE_CHECKING:
    from collections.abc import Callable
    from types import TracebackType

    from ._loop import LeaseClock
    from ._registry import Registry
    from ._registry_entry import Contribution, LossReason


@final
class LeaseHandle:
    """One local contribution to keeping a lease alive. `LeaseManager` makes it.

    The lease is renewed while anybody holds a handle of it. A handle ends by `release`, by the end of its `async with`
    block, or by being collected as garbage, in any thread: each ends the contribution and does nothing else; no lease
    is revoked, no key deleted, the rest goes by the TTL. So keep the handle: knowing the id keeps nothing alive.

    The lease is lost when the store says that it is gone, when no renewal succeeded until `deadline`, or when the
    manager was closed. That is announced once: `lost` fires, blocks are cancelled, callbacks are called. While the
    process runs this is before the store gives the lease up. A process that was stopped (SIGSTOP), or a machine that
    was suspended, cannot be told in time: call `check()` after each wait, before an effect that leaves the process.

    Everything but `release` belongs to the thread of the Trio program.
    """

    __slots__ = ("__weakref__", "_block", "_clock", "_contribution", "_registry", "_release")

    def __init__(
        self,
        contribution: Contribution,
        registry: Registry,
        clock: LeaseClock,
        release: Callable[[Contribution], None],
        /,
    ) -> None:
        self._contribution = contribution
        self._registry = registry
        self._clock = clock
        self._block: Holding | None = None
        self._release = weakref.finalize(self, release, contribution)
        self._release.atexit = False

    def __repr__(self) -> str:
        contribution = self._contribution
        state = contribution.reason or ("released" if contribution.released else "held")
        label = f" {contribution.label!r}" if contribution.label else ""
        return f"<LeaseHandle {self.lease_id}{label} of {self.backend}, {state}>"

    @property
    def lease_id(self) -> int:
        """The id of the lease, as the backend names it."""
        return self._contribution.entry.lease_id

    @property
    def ttl(self) -> int:
        """The granted TTL in seconds."""
        return self._contribution.entry.ttl

    @property
    def backend(self) -> str:
        """The uid of the backend."""
        return self._contribution.entry.line.uid

    @property
    def label(self) -> str:
        """What the holder called it, for people."""
        return self._contribution.label

    @property
    def deadline(self) -> float:
        """When the lease is lost, on Trio's clock, if it is not renewed before: the time at which the last successful
        renewal was sent, plus TTL, less the margin. Of a handle that has ended: when that would have been."""
        return self._clock.on_trio(self._contribution.entry.deadline)

    def remaining(self) -> float:
        """The seconds until `deadline`; 0 if the lease is lost, or the handle released."""
        contribution = self._contribution
        if contribution.reason is not None or contribution.released:
            return 0.0
        return max(0.0, contribution.entry.deadline - self._clock())

    @property
    def lost(self) -> LossEvent:
        """The event of the loss. It never fires for a handle that was released before."""
        return LossEvent(self)

    @property
    def reason(self) -> LossReason | None:
        """Why it is lost: *gone*, *expired* or *unkept*, see `LeaseLost`; None if it is not."""
        return self._contribution.reason

    def check(self) -> None:
        """Raise LeaseLost if the lease is lost, or LeaseReleased. Sync, no call to the backend.

        It looks at the clock itself, also at the time that the machine was suspended: a loss that was not announced yet
        is announced by it.
        """
        error = self._ended()
        if error is not None:
            raise error

    def release(self) -> None:
        """End the contribution: no renewal is begun for it any more, and blocks that it covers end with LeaseReleased.

        Sync, no I/O, idempotent, and safe in any thread and in a finalizer. Never revokes or deletes anything.
        """
        self._release()

    def holding(self) -> Holding:
        """A block that is cancelled when the lease is lost; it does not release the handle. There may be several at a
        time, in any tasks; see `Holding`."""
        return Holding(self)

    async def __aenter__(self) -> Self:
        """A block that holds the lease: as `holding()`, and the handle is released at its end. No checkpoint.

        Raises LeaseLost, LeaseReleased, and ArgumentRefused for a handle that has a block already.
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
        """Call `callback` once when the lease is lost, after blocks were cancelled; at once if it is lost already.

        Returns what takes it back, which may be called any number of times. The callback is called in the thread of the
        Trio program, must not block, and its failure is logged. A callback that refers to the handle keeps it from
        being collected.
        """
        contribution = self._contribution
        if contribution.reason is not None:
            call_safely(callback)
            return _nothing
        key = object()
        if not contribution.released:
            contribution.watchers[key] = callback

        def take_back() -> None:
            contribution.watchers.pop(key, None)

        return take_back

    def _ended(self) -> LeaseLost | LeaseReleased | None:
        contribution = self._contribution
        if contribution.reason is None and not contribution.released:
            now = self._clock()
            if now < contribution.entry.deadline:
                return None
            self._registry.expire(now)
        if contribution.reason is not None:
            return LeaseLost(self.backend, self.lease_id, self.label, contribution.reason)
        if contribution.released:
            return LeaseReleased(self.backend, self.lease_id, self.label)
        return None


@final
class LossEvent:
    """The event of a loss, to be waited for as a `trio.Event`. It keeps its handle from being collected."""

    __slots__ = ("_handle",)

    def __init__(self, handle: LeaseHandle, /) -> None:
        self._handle = handle

    def is_set(self) -> bool:
        """Whether the loss was announced."""
        return self._handle.reason is not None

    async def wait(self) -> None:
        """Return when the loss is announced. A checkpoint; cancelling ends only the wait."""
        event = trio.Event()
        take_back = self._handle.on_lost(event.set)
        try:
            await event.wait()
        finally:
            take_back()


@final
class Holding:
    """A block under a lease, made by `LeaseHandle.holding`. A sync context manager, to be entered once.

    Entering raises LeaseLost or LeaseReleased if there is nothing to hold. When the lease is lost the block's body is
    cancelled, and the block leaves with LeaseLost: also if the body came to its end after the loss, so that nobody
    takes it for done. An exception of the body leaves as it is, with the loss as its context; a cancellation from
    outside passes through. If the handle is released meanwhile, the same happens with LeaseReleased.
    """

    __slots__ = ("_handle", "_scope")

    def __init__(self, handle: LeaseHandle, /) -> None:
        self._handle = handle
        self._scope = trio.CancelScope()

    def __enter__(self) -> None:
        self._handle.check()
        self._scope.__enter__()
        self._handle._contribution.ends[self._scope] = self._scope.cancel  # pyright: ignore[reportPrivateUsage]

    def __exit__(
        self, exc_type: type[BaseException] | None, exc: BaseException | None, traceback: TracebackType | None
    ) -> bool:
        handle = self._handle
        handle._contribution.ends.pop(self._scope, None)  # pyright: ignore[reportPrivateUsage]
        try:
            over = self._scope.__exit__(exc_type, exc, traceback)
        except BaseException as left:
            _explain(left, handle)
            raise
        if exc is not None and not over:
            _explain(exc, handle)
            return False
        handle.check()
        return over


def _explain(left: BaseException, handle: LeaseHandle) -> None:
    """Let an exception that leaves a block say that the lease was lost, at the end of its chain of contexts."""
    if isinstance(left, (trio.Cancelled, LeaseLost, LeaseReleased)):
        return
    error = handle._ended()  # pyright: ignore[reportPrivateUsage]
    if error is not None:
        seen = {id(left)}
        while left.__context__ is not None and id(left.__context__) not in seen:
            left = left.__context__
            seen.add(id(left))
        left.__context__ = error


def _nothing() -> None:
    pass
