"""Cancellation at every step, combined with every store fault, leaks no handles or keys."""

from __future__ import annotations

from contextlib import asynccontextmanager
from functools import partial
from itertools import product
from typing import TYPE_CHECKING, Literal, get_args

import pytest
import trio
import trio.testing

from leases import Election, LeaseHandle, LeasesError, MemberInfo, Mutex, join
from leases.memory import FaultKind, MemoryStore, Operation
from tests._scale import FULL, scaled

from ._claimants import TTL, Process, keys, process
from .claims.test_faults import CancelAtStep

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator
    from contextlib import AbstractAsyncContextManager

Kind = Literal["grant", "register", "claim", "mutex", "election", "member"]

FAULTS: tuple[FaultKind | None, ...] = (
    None, "slow", "slow_reply", "error", "lost_request", "lost_reply", "late", "partition", "restart", "lost_watch",
)  # fmt: skip
OPERATIONS: tuple[Operation, ...] = (
    "grant",
    "transact",
    "create",
    "delete",
    "revoke",
    "range",
    "status",
    "watch",
    "get",
)
LASTING = ("slow", "slow_reply", "late", "partition", "restart")
WATCHES = ("slow", "error", "lost_watch", "partition", "restart")
NEVER = 1_000_000


@asynccontextmanager
async def handle(a: Process, given: LeaseHandle | None) -> AsyncGenerator[None, None]:
    made = await (
        a.manager.grant(a.client, TTL) if given is None else a.manager.register(given.lease_id, TTL, a.client)
    )
    try:
        yield
    finally:
        made.release()


def holding(a: Process, kind: Kind, given: LeaseHandle | None) -> AbstractAsyncContextManager[object]:
    match kind:
        case "grant" | "register":
            return handle(a, given)
        case "claim":
            return a.claim(lease=given)
        case "mutex":
            return Mutex(a.client, a.manager, a.hub, "orders", ttl=TTL)
        case "election":
            return Election(a.client, a.manager, a.hub, "orders", ttl=TTL).campaign(b"x", lease=given)
        case "member":
            return join(
                a.client, a.manager, a.hub, "c", MemberInfo("w", "h:1"), ttl=None if given else TTL, lease=given
            )


async def cancelled_at(
    step: int, kind: Kind, *, leave: bool, shares: bool, fault: FaultKind | None, operation: Operation, delay: float
) -> tuple[bool, bool, list[str]]:
    """Cancel at a step. Return whether the call finished first, whether it hit the fault, and any violations."""
    store, wrong, over = MemoryStore(seed=0), list[str](), False
    async with process(store) as a:
        given = await a.manager.grant(a.client, TTL) if shares else None
        if fault is not None:
            a.client.faults.next(operation, fault, delay=delay)
        canceller = CancelAtStep(step)
        trio.lowlevel.add_instrument(canceller)
        try:
            with canceller.scope:
                canceller.task = trio.lowlevel.current_task()
                async with holding(a, kind, given):
                    if not leave:
                        canceller.task = None
                        over = True
                over = True
        except LeasesError:
            over = canceller.left > 0
        finally:
            trio.lowlevel.remove_instrument(canceller)
        await trio.testing.wait_all_tasks_blocked()
        if a.contributions() != (given is not None):
            wrong.append("a handle is held")
        await trio.sleep(delay + 0.1)
        met = fault is None or bool(a.client.faults.injected)
        a.client.faults.clear()
        if shares and kind == "member":
            await trio.sleep(3)  # keys left under a live lease are deleted in the background
        wrong += [f"{item.key} has no lease" for item in (await store.range("")).items if not item.lease]
        try:
            with trio.fail_after(3 * TTL):
                async with holding(a, kind, given):
                    pass
        except (LeasesError, trio.TooSlowError) as error:
            wrong.append(f"the next attempt: {error!r}")
        if given is not None:
            given.release()
            del given
        await trio.sleep(TTL + 1)
        if store.state().leases or store.state().keys:
            wrong.append(f"left: {await keys(store, '')}")
    return over, met, wrong


CASES: list[tuple[Kind, bool]] = [
    ("grant", False), ("register", True), ("claim", False), ("claim", True), ("mutex", False), ("election", True),
    ("member", False), ("member", True),
]  # fmt: skip


@pytest.mark.parametrize("leave", [False, True], ids=["begins", "ends"])
@pytest.mark.parametrize(("kind", "shares"), CASES)
def test_cancelled_at_every_step_with_every_fault(kind: Kind, shares: bool, leave: bool) -> None:
    assert set(get_args(FaultKind)) - set(FAULTS) == {"short_answer"}  # specific to keepalives
    for number, (fault, operation) in enumerate(product(FAULTS, OPERATIONS)):
        delay = 1.5 if fault in LASTING else 0.0
        if (operation == "watch" and fault not in WATCHES) or (fault is None and operation != "get"):
            continue
        if not FULL and fault is not None and (number + leave) % 2:  # the other case of `leave` has these
            continue
        run = partial(
            cancelled_at, kind=kind, leave=leave, shares=shares, fault=fault, operation=operation, delay=delay
        )
        # A short run tries every step without a fault, and with each fault a different sample of the steps.
        stride = 1 if fault is None else scaled(11, 1)
        for step in (NEVER, *range(1 + number % stride, 80, stride)):
            over, met, wrong = trio.run(partial(run, step), clock=trio.testing.MockClock(autojump_threshold=0))
            assert wrong == [], f"{fault} of {operation}, {delay:g} s, cancelled at step {step}"
            if (step == NEVER and not met) or (step != NEVER and over):
                break
        else:
            pytest.fail("it does not come to an end")
