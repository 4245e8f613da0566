"""What keeps leases and watches going, as actors: supervised, and there until those that need them have ended.

Make the lease manager and the watch hub outside, and give them to these actors and to all that use them:
`Child(LeaseKeepalive, manager, name="leases")`, `Child(WatchFollower, hub, name="watches")`. So what is registered, and
what is seen, outlives a restart.

Leases are granted and registered, and views entered, by calls on the manager and the hub, in the task that needs them:
`await manager.grant(store, 10)`. There are no messages for it. A handle belongs to who waits for it: the answer to an
asker that has gone would be a lease that nobody holds, and one slow store would hold up everybody's.

In a shutdown both go on while other actors are ending and use them, at most until the shutdown deadline: nobody has to
declare a need. The body of the `open_system` block is cancelled later, so what it holds is lost before.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, ClassVar

import attrs
import trio

from leases import HubSnapshot, LeaseManagerSnapshot

from ._core._actor import Actor
from ._core._handlers import handles
from ._core._message import Request
from ._core._shutdown_order import wait_for_other_actors

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from leases import LeaseManager, WatchHub

    from ._core._context import ActorContext
    from ._core._message import Exit

__all__ = ["GetHubSnapshot", "GetSnapshot", "LeaseKeepalive", "WatchFollower"]


@attrs.frozen
class GetSnapshot(Request[LeaseManagerSnapshot]):
    """Answered with what is kept alive; see `LeaseManager.snapshot`."""

    shield: ClassVar[bool] = True


@attrs.frozen
class GetHubSnapshot(Request[HubSnapshot]):
    """Answered with where the views stand; see `WatchHub.snapshot`."""

    shield: ClassVar[bool] = True


class LeaseKeepalive(Actor[GetSnapshot]):
    """Runs a lease manager. Ready when leases are renewed.

    A crash loses no lease: after the restart all that are registered are renewed, and those that ended in between are
    announced as lost. Until then nothing is announced, but `LeaseHandle.check` tells.

    Told to end, in whatever way, it goes on while handles are held and other actors are ending: they have their leases
    until they have finished, or cleaned up. Then it closes the manager, for all who have it: what is still held
    is lost, with reason *unkept*. A start fails with `ManagerClosed` after that, as after a restart of what is above
    its supervisor; a restart with its siblings (`one_for_all`) keeps all leases. It fails with `ManagerAlreadyRunning`
    where the manager runs already.
    """

    outlasts_: ClassVar[int] = 2

    def __init__(self, manager: LeaseManager) -> None:
        self.manager = manager

    async def started(self) -> None:
        await _begin(self.context, self.manager.run)

    async def stopping(self, reason: Exit) -> None:
        try:
            await _run_until_others_stop(
                self.context, self.manager.run, lambda: self.manager.snapshot(most=0).handles > 0
            )
        finally:
            self.manager.close()

    @handles(GetSnapshot)
    def get_snapshot(self, msg: GetSnapshot) -> LeaseManagerSnapshot:
        """See `GetSnapshot`."""
        return self.manager.snapshot()


class WatchFollower(Actor[GetHubSnapshot]):
    """Runs a watch hub. Ready when prefixes are followed.

    After a crash the views go on after their last change; until then they are stale, and say so. Told to end, it
    goes on while there are views and other actors are ending. The hub may be run again. A start fails with
    `HubAlreadyRunning` where it runs already.
    """

    outlasts_: ClassVar[int] = 2

    def __init__(self, hub: WatchHub) -> None:
        self.hub = hub

    async def started(self) -> None:
        await _begin(self.context, self.hub.run)

    async def stopping(self, reason: Exit) -> None:
        await _run_until_others_stop(self.context, self.hub.run, lambda: bool(self.hub.snapshot().prefixes))

    @handles(GetHubSnapshot)
    def get_snapshot(self, msg: GetHubSnapshot) -> HubSnapshot:
        """See `GetHubSnapshot`."""
        return self.hub.snapshot()


async def _begin(context: ActorContext[Any], run: Callable[[], Awaitable[None]]) -> None:
    """Run it beside the actor's messages, from now on. What it refuses to begin with is a failed start."""
    begun = trio.Event()

    async def drive() -> None:
        begun.set()  # whoever waits for it comes after the first step of what follows
        await run()

    context.start_soon(drive)
    await begun.wait()
    await trio.lowlevel.checkpoint()  # cancelled, if that step has failed


async def _run_until_others_stop(
    context: ActorContext[Any], run: Callable[[], Awaitable[None]], is_used: Callable[[], bool]
) -> None:
    """Run it on while it is used and others are ending."""
    if not is_used():
        return
    async with trio.open_nursery() as nursery:
        nursery.start_soon(run)
        await wait_for_other_actors(context.system, is_used, trio.current_effective_deadline)
        nursery.cancel_scope.cancel()
