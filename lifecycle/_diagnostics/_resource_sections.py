"""Build the snapshot sections for process-wide resources."""

import heapq
from itertools import islice
from typing import get_args

import attrs

from lifecycle._lanes._policy import LANES
from lifecycle._service._state import SERVICE_STATES
lazy from lifecycle._budgets._budget import Budget
lazy from lifecycle._budgets._snapshot import BudgetSnapshot
lazy from lifecycle._lanes._lane_set import Lanes
lazy from lifecycle._lanes._snapshot import LaneSnapshot
lazy from lifecycle._machine._memory import MemoryLimit
lazy from lifecycle._runtime._context import ServiceContext
lazy from lifecycle._service._service import ServiceLifecycle

from ._sections import (
    BudgetsSection,
    LanesSection,
    MemorySection,
    ServiceSection,
    ShutdownReason,
    ShutdownSection,
)
lazy from ._diagnostics import DiagnosticsOptions

SHUTDOWN_REASONS: tuple[ShutdownReason, ...] = get_args(ShutdownReason)

_REASONS: dict[str, ShutdownReason] = {reason: reason for reason in SHUTDOWN_REASONS}


def reason_of(text: str | None) -> ShutdownReason | None:
    """Map a shutdown reason to a built-in one, or to `other`."""
    return None if text is None else _REASONS.get(text, "other")


def shutdown_section(context: ServiceContext, now: float) -> ShutdownSection:
    """Describe the shutdown that applies to a component."""
    nearest, of_runtime = context.deadline, context.runtime.deadline
    holds = nearest if nearest.frozen else of_runtime
    return ShutdownSection(
        scope="process" if holds is of_runtime else "subtree",
        requested=holds.frozen,
        reason=reason_of(holds.reason),
        remaining=nearest.remaining(now) if holds.frozen else None,
        runtime_ready=context.runtime.ready,
    )


def memory_section(limit: MemoryLimit) -> MemorySection:
    return MemorySection("process", limit.bytes, limit.source)


def service_section(service: ServiceLifecycle) -> ServiceSection:
    entered = service.entered
    return ServiceSection(
        scope="process",
        state=service.state,
        ready=service.is_ready,
        live=service.is_live,
        degraded=len(service.degraded),
        entered={state: entered.get(state, 0) for state in SERVICE_STATES},
    )


def lanes_section(source: Lanes, options: DiagnosticsOptions) -> LanesSection:
    """Summarize all lanes and list calls up to the limits in `options`."""
    found = source.snapshot()
    every = (*found.lanes, *found.isolated)
    shown = _limit_calls(every[: len(found.lanes) + options.max_isolated], options.max_blocking)
    calls = sum(len(lane.tasks) for lane in every)
    truncated = len(shown) < len(every) or sum(len(lane.tasks) for lane in shown) < calls
    if not options.names:
        shown = [_redact_lane(lane) for lane in shown]
    return LanesSection(
        scope="process",
        capacity=found.capacity,
        running=found.running,
        headroom=found.headroom,
        dedicated_threads=found.dedicated_threads,
        queued=sum(lane.queued for lane in every),
        blocking_still_running=found.blocking_still_running,
        timed_out_still_running=sum(lane.timed_out_still_running for lane in every),
        entries=tuple(shown[: len(found.lanes)]),
        isolated=tuple(
            lane if options.names else attrs.evolve(lane, lane=f"isolated-{number}")
            for number, lane in enumerate(shown[len(found.lanes) :], 1)
        ),
        truncated=truncated,
    )


def _limit_calls(lanes: tuple[LaneSnapshot, ...], maximum: int) -> list[LaneSnapshot]:
    """Return `lanes` with only the `maximum` longest-running calls overall."""
    calls = [call for lane in lanes for call in lane.tasks]
    kept = {id(call) for call in heapq.nlargest(maximum, calls, key=lambda call: call.elapsed)}
    return [attrs.evolve(lane, tasks=tuple(call for call in lane.tasks if id(call) in kept)) for lane in lanes]


def _redact_lane(lane: LaneSnapshot) -> LaneSnapshot:
    """Redact call names and user-defined lane names."""
    tasks = tuple(attrs.evolve(call, name=f"call-{call.id}") for call in lane.tasks)
    return attrs.evolve(lane, lane=lane.lane if lane.lane in LANES else "other", tasks=tasks)


def budgets_section(root: Budget, options: DiagnosticsOptions) -> BudgetsSection:
    """Summarize the tree under `root` and list up to `max_budgets` nodes."""
    budgets = sum(1 for _ in root.walk())
    shown = [budget.snapshot() for budget in islice(root.walk(), options.max_budgets)]
    total = root.snapshot()
    if not options.names:
        total = attrs.evolve(total, path="0")
        shown = _redact_paths(shown)
    return BudgetsSection("process", total, budgets, tuple(shown), len(shown) < budgets)


def _redact_paths(snapshots: list[BudgetSnapshot]) -> list[BudgetSnapshot]:
    """Replace path segments with numbers, preserving the hierarchy. Parents must come first."""
    labels: dict[str, str] = {}
    for number, each in enumerate(snapshots):
        above = labels.get(each.path.rpartition("/")[0])
        labels[each.path] = str(number) if above is None else f"{above}/{number}"
    return [attrs.evolve(each, path=labels[each.path]) for each in snapshots]
