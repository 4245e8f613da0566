"""Cancellation at every step, combined with every store fault, leaks no handles or keys."""

from collections.abc import AsyncGenerator
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from functools import partial
from itertools import product
from typing import Literal, NamedTuple, get_args

import pytest
import trio
import trio.testing

from leases import Election, LeaseHandle, LeasesError, MemberInfo, Mutex, join
from leases.memory import FaultKind, MemoryStore, Operation
from tests._scale import FULL, scaled

from ._claimants import TTL, Process, keys, process
from .claims.test_faults import CancelAtStep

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


class Outcome(NamedTuple):
    has_finished: bool
    """Whether the call finished before the step at which it would have been cancelled."""
    has_hit_fault: bool
    """Also true for a run without a fault."""
    violations: list[str]


@asynccontextmanager
async def handle(claimant: Process, given: LeaseHandle | None) -> AsyncGenerator[None]:
    made = await (
        claimant.manager.grant(claimant.client, TTL)
        if given is None
        else claimant.manager.register(given.lease_id, TTL, claimant.client)
    )
    try:
        yield
    finally:
        made.release()


def holding(claimant: Process, kind: Kind, given: LeaseHandle | None) -> AbstractAsyncContextManager[object]:
    match kind:
        case "grant" | "register":
            return handle(claimant, given)
        case "claim":
            return claimant.claim(lease=given)
        case "mutex":
            return Mutex(claimant.client, claimant.manager, claimant.hub, "orders", ttl=TTL)
        case "election":
            return Election(claimant.client, claimant.manager, claimant.hub, "orders", ttl=TTL).campaign(
                b"x", lease=given
            )
        case "member":
            return join(
                claimant.client,
                claimant.manager,
                claimant.hub,
                "c",
                MemberInfo("w", "h:1"),
                ttl=None if given else TTL,
                lease=given,
            )


async def cancelled_at(
    step: int, kind: Kind, *, leave: bool, shares: bool, fault: FaultKind | None, operation: Operation, delay: float
) -> Outcome:
    """Cancel at a step, and check that nothing is left behind."""
    store = MemoryStore(seed=0)
    violations: list[str] = []
    has_finished = False
    async with process(store) as claimant:
        given = await claimant.manager.grant(claimant.client, TTL) if shares else None
        if fault is not None:
            claimant.client.faults.next(operation, fault, delay=delay)
        canceller = CancelAtStep(step)
        trio.lowlevel.add_instrument(canceller)
        try:
            with canceller.scope:
                canceller.task = trio.lowlevel.current_task()
                async with holding(claimant, kind, given):
                    if not leave:
                        canceller.task = None
                        has_finished = True
                has_finished = True
        except LeasesError:
            has_finished = canceller.left > 0
        finally:
            trio.lowlevel.remove_instrument(canceller)
        await trio.testing.wait_all_tasks_blocked()
        if claimant.contributions() != (given is not None):
            violations.append("a handle is held")
        await trio.sleep(delay + 0.1)
        has_hit_fault = fault is None or bool(claimant.client.faults.injected)
        claimant.client.faults.clear()
        if shares and kind == "member":
            await trio.sleep(3)  # keys left under a live lease are deleted in the background
        violations += [f"{item.key} has no lease" for item in (await store.range("")).items if not item.lease]
        try:
            with trio.fail_after(3 * TTL):
                async with holding(claimant, kind, given):
                    pass
        except (LeasesError, trio.TooSlowError) as error:
            violations.append(f"the next attempt: {error!r}")
        if given is not None:
            given.release()
            del given
        await trio.sleep(TTL + 1)
        if store.state().leases or store.state().keys:
            violations.append(f"left: {await keys(store, '')}")
    return Outcome(has_finished, has_hit_fault, violations)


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
            outcome = trio.run(partial(run, step), clock=trio.testing.MockClock(autojump_threshold=0))
            assert outcome.violations == [], f"{fault} of {operation}, {delay:g} s, cancelled at step {step}"
            is_fault_unreachable = step == NEVER and not outcome.has_hit_fault
            is_past_last_step = step != NEVER and outcome.has_finished
            if is_fault_unreachable or is_past_last_step:
                break
        else:
            pytest.fail("it does not come to an end")
