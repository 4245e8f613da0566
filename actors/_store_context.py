"""A process's context in a coordination store, and the actors that renew its leases and run its watches.

An app on the job table uses this alone. A channel client adds its payload store, producers and consumers.
"""

from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import asynccontextmanager
from random import Random
from typing import Final

import attrs
import trio

from leases import CoordinationStore, InstantStore, LeaseManager, WatchHub
from lifecycle._tasks._deadline import scope_until
from lifecycle._util._environment import id_random, new_random, process_name
from lifecycle._util._rate_limited_log import RateLimitedLog
from lifecycle._util._wall_clock import WallClock

from ._model.core._current import current_cell
from ._model.core._internals import core_of
from ._model.stopping._infrastructure import wait_for_other_actors
from ._model.stopping._ranks import StopRank
from ._model.stopping._slow_stop import internal_stop
from ._model.supervision._child import Child
from ._model.supervision._numbered import supervise_numbered
from ._model.supervision._policy import one_for_one
from ._supervision._backoff import Backoff
from .keepalive import LeaseKeepalive, WatchFollower
lazy from ._model.core._system import System
lazy from ._model.core._system_core import SystemCore
lazy from ._model.supervision._handle import Supervision

CLOSE_MARGIN: Final = 0.25
"""Seconds before the shutdown deadline at which a context's actors stop. Messages in flight stay reserved."""

_STRATEGY: Final = one_for_one(max_restarts=1000, within=5.0, backoff=Backoff(0.01, max=2.0))
"""The limit is high because all endpoints of a channel client share it, and one fault may crash them all."""

_CONTEXTS_CREATED: Final = trio.lowlevel.RunVar[int]("tenure_store_contexts", default=0)


@attrs.frozen(kw_only=True)
class StoreContext:
    """A process's store, with the leases, watches, clock, randomness and log of its work there.

    An app's `cluster` is its name. `instance` names the process in logs and snapshots.
    """

    control: CoordinationStore
    manager: LeaseManager
    hub: WatchHub
    clock: WallClock
    cluster: str
    instance: str
    random: Random
    warnings: RateLimitedLog = attrs.field(factory=lambda: RateLimitedLog("tenure.mq"))


def new_context(
    store: CoordinationStore, system: System, cluster: str, instance: str, hub: WatchHub | None = None
) -> StoreContext:
    """Return a context whose manager and hub are not running yet; see `supervise_context`."""
    seed = _seed(system) if isinstance(store, InstantStore) else None
    return StoreContext(
        control=store,
        manager=LeaseManager(name=f"kv {instance}", seed=seed),
        hub=hub or WatchHub(store, seed=seed),
        clock=WallClock.of_run(),
        cluster=cluster,
        instance=instance,
        random=new_random(id_random().getrandbits(64) if seed is None else seed + 1),
    )


def _seed(system: System) -> int:
    """Return a seed that repeats with the system's, but differs for each context of one Trio run.

    It is only for embedded stores: member ids come from it, and must never repeat in a store that outlives the run.
    """
    _CONTEXTS_CREATED.set(_CONTEXTS_CREATED.get() + 1)
    return _CONTEXTS_CREATED.get() << 65 | system.random.getrandbits(64)


async def supervise_context(context: StoreContext, system: System) -> Supervision:
    """Start renewing a context's leases and running its watches."""
    children = Child(LeaseKeepalive, context.manager, name="leases"), Child(WatchFollower, context.hub, name="watches")
    return await supervise_numbered(system, _STRATEGY, *children, name=f"kv {context.instance}")


@asynccontextmanager
async def running_context(store: CoordinationStore, system: System, cluster: str) -> AsyncGenerator[StoreContext]:
    """Run a new context during a block. In a shutdown, it outlasts the other actors, which may still take leases."""
    context, core, is_open = new_context(store, system, cluster, process_name()), core_of(system), True

    async def outlast_users() -> None:
        if system.stopping.is_set():
            await wait_for_users(core, lambda: is_open and has_time_left(core))

    async def wait_for_drain() -> None:
        if current_cell() is None:  # An actor would wait for itself.
            await outlast_users()

    supervision = await supervise_context(context, system)
    supervision.before_stop_(outlast_users)
    try:
        try:
            yield context
        except Exception as error:
            await drain_after(core, error, wait_for_drain)  # noqa: ASYNC120 (shielded)
            raise
        await wait_for_drain()
    finally:
        is_open = False
        with trio.CancelScope(shield=True), internal_stop():  # takes seconds at most, and precedes closing the store
            await supervision.stop()


def has_time_left(system: SystemCore) -> bool:
    """Return whether the shutdown deadline lets a context's actors keep running."""
    return trio.current_time() < system.deadline.work - CLOSE_MARGIN


async def wait_for_users(system: SystemCore, is_needed: Callable[[], bool]) -> None:
    """Wait while `is_needed()` is true, and actors that may use a context are stopping."""
    await trio.lowlevel.checkpoint()
    await wait_for_other_actors(system, is_needed, lambda: system.deadline.work, rank=StopRank.CLIENTS)


async def drain_after(system: SystemCore, error: Exception, wait_for_drain: Callable[[], Awaitable[None]]) -> None:
    """Wait for the actors, if `open_system` lets them finish after `error`, as after a refusal.

    The end of the shutdown cancels the main function. This is shielded, so that the error is not replaced.
    """
    if system.is_expected_in_shutdown_(error):
        deadline = system.deadline
        with trio.CancelScope(shield=True), scope_until(deadline, lambda: deadline.work):
            await wait_for_drain()
