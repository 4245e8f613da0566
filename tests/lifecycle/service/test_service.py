"""Service states, shutdown requests, readiness, liveness and atomic startup."""

import logging
import re
from collections import Counter
from collections.abc import AsyncGenerator, Callable
from contextlib import asynccontextmanager, suppress
from itertools import pairwise, product
from math import inf

import pytest
import trio
import trio.testing
from hypothesis import given, strategies as st
from trio.testing import MockClock

from lifecycle import (
    ConfigInvalid,
    ContractViolation,
    GroupClosed,
    OperationalError,
    RuntimeConfig,
    ServiceContext,
    ServiceLifecycle,
    ServiceSettings,
    ServiceState,
    ShutdownRequest,
    TransitionRefused,
    open_runtime,
)
from tests.lifecycle._task_functions import ending_at, until_stopping

QUIET = RuntimeConfig(signals=False, shutdown_within=10)


class InjectedError(Exception):
    """An exception injected to fail a server."""


class Server:
    """A fake server that records its calls."""

    def __init__(self, name: str = "server", bind: Callable[[], object] = lambda: None, binding: float = 0) -> None:
        self.name = name
        self.diary: list[str] = []
        self.fails = trio.Event()
        self._bind = bind
        self._binding = binding
        self._closed = trio.Event()

    async def bind(self) -> None:
        self._closed = trio.Event()
        self.diary.append("bind")
        await trio.sleep(self._binding)
        self._bind()

    async def serve(self) -> None:
        self.diary.append("serve")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._fail)
            await self._closed.wait()
            nursery.cancel_scope.cancel()
        self.diary.append("served")

    async def _fail(self) -> None:
        await self.fails.wait()
        raise InjectedError

    def close(self) -> None:
        self.diary.append("close")
        self._closed.set()


@asynccontextmanager
async def runtime(config: RuntimeConfig = QUIET) -> AsyncGenerator[ServiceContext]:
    try:
        async with open_runtime(config) as context:
            yield context
    except* InjectedError:
        pass


def tasks_under(context: ServiceContext) -> list[str]:
    return sorted(record.path for group in context.group.walk() for record in group.records())


def in_state(state: ServiceState) -> ServiceLifecycle:
    """Bring a service to `state` with the fewest transitions."""
    service = ServiceLifecycle(clock=lambda: 0.0)
    if state in ("ready", "maintenance"):
        service.mark_ready()
    if state == "maintenance":
        service.begin_maintenance()
    if state == "draining":
        service.request_shutdown("planted")
    if state == "stopped":
        service.mark_stopped()
    if state == "failed":
        service.mark_failed("planted")
    assert service.state == state
    return service


# -- transition table

CALLS = ["mark_ready", "begin_maintenance", "end_maintenance", "request_shutdown", "mark_stopped", "mark_failed"]
REFUSED = None
TABLE: dict[str, list[str | None]] = {
    # from               starting    ready          maintenance    draining    stopped    failed
    "mark_ready":        ["ready",    "ready",       "maintenance", REFUSED,    REFUSED,   REFUSED],
    "begin_maintenance": [REFUSED,    "maintenance", "maintenance", REFUSED,    REFUSED,   REFUSED],
    "end_maintenance":   [REFUSED,    "ready",       "ready",       REFUSED,    REFUSED,   REFUSED],
    "request_shutdown":  ["draining", "draining",    "draining",    "draining", "stopped", "failed"],
    "mark_stopped":      ["stopped",  "stopped",     "stopped",     "stopped",  "stopped", "failed"],
    "mark_failed":       ["failed",   "failed",      "failed",      "failed",   "stopped", "failed"],
}  # fmt: skip
STATES: tuple[ServiceState, ...] = ("starting", "ready", "maintenance", "draining", "stopped", "failed")
PAIRS = list(product(CALLS, enumerate(STATES)))


@pytest.mark.row("runtime:R122")
@pytest.mark.parametrize(("call", "place"), PAIRS, ids=lambda value: value if isinstance(value, str) else value[1])
def test_state_transitions_match_the_transition_table(call: str, place: tuple[int, ServiceState]) -> None:
    column, state = place
    service = in_state(state)
    entered = dict(service.entered)
    expected = TABLE[call][column]
    if expected is REFUSED:
        with pytest.raises(TransitionRefused) as refused:
            getattr(service, call)()
        assert (refused.value.state, refused.value.call) == (state, call)
        assert isinstance(refused.value, OperationalError)
        assert service.state == state
        assert service.entered == entered
        return
    result = getattr(service, call)()
    assert service.state == expected
    if call != "request_shutdown":
        assert result is (state != expected)
    if state == expected:
        assert service.entered == entered  # no state was reentered
    else:
        assert service.entered == {**entered, expected: entered.get(expected, 0) + 1}


@pytest.mark.row("runtime:R122")
def test_draining_and_failure_are_irreversible() -> None:
    service = in_state("draining")
    with pytest.raises(TransitionRefused, match="draining, which is irreversible"):
        service.mark_ready()
    assert service.mark_failed("disk")
    assert not service.mark_stopped()
    assert not service.mark_failed("again")
    assert (service.state, service.failure) == ("failed", "disk")
    with pytest.raises(TransitionRefused, match="starting; call mark_ready"):
        in_state("starting").begin_maintenance()


@pytest.mark.row("runtime:R122")
@given(st.lists(st.sampled_from(CALLS), max_size=30))
def test_each_transition_is_counted_once_and_none_follows_a_terminal_state(calls: list[str]) -> None:
    service = ServiceLifecycle(clock=lambda: 0.0)
    way = [service.state]
    for call in calls:
        with suppress(TransitionRefused):
            getattr(service, call)()
        if service.state != way[-1]:
            way.append(service.state)
    assert service.entered == Counter(way[1:])
    assert [state for state in way[:-1] if state in ("stopped", "failed")] == []


@pytest.mark.row("runtime:R122")
@pytest.mark.parametrize("state_", ["starting", "ready", "maintenance", "draining", "stopped", "failed"])
async def test_service_can_start_only_before_draining(autojump_clock: MockClock, state_: str) -> None:
    calls: dict[str, list[str]] = {
        "starting": [],
        "ready": ["mark_ready"],
        "maintenance": ["mark_ready", "begin_maintenance"],
        "draining": ["request_shutdown"],
        "stopped": ["mark_stopped"],
        "failed": ["mark_failed"],
    }
    async with open_runtime(QUIET) as context:
        service = ServiceLifecycle()
        for call in calls[state_]:
            getattr(service, call)()
        entered = dict(service.entered)
        if state_ in ("draining", "stopped", "failed"):
            with pytest.raises(TransitionRefused) as refused:
                await service.start(context)
            assert (refused.value.call, refused.value.state) == ("start", state_)
            assert context.group.component_count == context.group.task_count == 0
        else:
            await service.start(context)
        # Calls that are not transitions never change the state.
        service.degrade("store")
        service.restore("store")
        service.record_progress()
        assert (service.state, dict(service.entered)) == (state_, entered)


# -- shutdown requests


@pytest.mark.row("runtime:R123")
async def test_first_shutdown_request_fixes_the_reason_and_deadline(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async with runtime() as context:
        service = ServiceLifecycle()
        await service.start(context)
        service.mark_ready()
        assert service.shutdown_request is None
        await trio.sleep(2)
        context.group.spawn_service(trio.sleep, 2)  # the end of the shutdown would cancel this block
        first = service.request_shutdown("pre_stop", within=5)
        assert first == ShutdownRequest("pre_stop", at=2.0, end=7.0)
        assert first.remaining(3.0) == 4.0
        assert first.remaining(8.0) == 0.0
        await trio.sleep(1)
        assert service.request_shutdown("internal", within=1) is first
        assert service.request_shutdown("internal", within=100) is first
        assert service.shutdown_request is first
        assert await service.wait_for_shutdown() is first
        assert first == ShutdownRequest("pre_stop", at=2.0, end=7.0)
        deadline = context.runtime.deadline
        assert (deadline.reason, deadline.end) == ("pre_stop", 7.0)


@pytest.mark.row("runtime:R123")
@pytest.mark.parametrize("how", ["runtime", "component", "settings"])
async def test_service_adopts_an_external_shutdown_request(autojump_clock: trio.testing.MockClock, how: str) -> None:
    async with runtime() as context:
        settings = ServiceSettings(shutdown_within=3) if how == "settings" else None
        place = context.component("shop")
        service = ServiceLifecycle(settings)
        await service.start(place)
        service.mark_ready()
        if how == "runtime":
            context.runtime.request_shutdown("signal", 4)
            expected = ("signal", 4.0)
        elif how == "settings":
            service.request_shutdown("pre_stop")
            expected = ("pre_stop", 3.0)
        else:
            place.group.close()
            expected = ("stopped", inf)
        request = service.shutdown_request
        assert request is not None
        assert (request.reason, request.end) == expected
        assert service.state == "draining"
        assert service.request_shutdown("late", 1) is request
        assert (context.runtime.deadline.reason is None) == (how == "component")


@pytest.mark.row("runtime:R123")
async def test_service_in_a_late_stopping_group_drains_with_the_runtime(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async with runtime() as context:
        owner = context.group.spawn_service(until_stopping, context)
        owned = context.group.child("actor", owner)  # its owner decides when it stops
        service = ServiceLifecycle()
        await service.start(ServiceContext(owned, context.runtime))
        context.runtime.request_shutdown("signal")
        assert owned.state == "open"
        assert service.state == "draining"
        assert service.shutdown_request == ShutdownRequest("signal", at=0.0, end=10.0)
        owned.close()


@pytest.mark.row("runtime:R123")
async def test_late_stopping_group_records_a_request_that_keeps_the_deadline(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async with runtime() as context:
        owner = context.group.spawn_service(until_stopping, context)
        owned = context.group.child("actor", owner)
        service = ServiceLifecycle()
        await service.start(ServiceContext(owned, context.runtime))
        context.runtime.deadline.follow(ending_at(2.0))
        assert service.request_shutdown("internal") == ShutdownRequest("internal", at=0.0, end=2.0)
        owned.close()


async def test_runtime_does_not_retain_a_stopped_service(autojump_clock: trio.testing.MockClock) -> None:
    async with runtime() as context:
        followers = len(context.runtime.deadline._subscribers)
        for _ in range(3):
            place = context.component("shop")
            await ServiceLifecycle().start(place)
            place.group.close()
            await place.group.wait_over()
        assert len(context.runtime.deadline._subscribers) == followers
        assert context.group.component_count == 0


@pytest.mark.row("runtime:R123")
async def test_earlier_deadline_limits_the_shutdown_request(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async with runtime() as context:
        service = ServiceLifecycle()
        await service.start(context)
        context.runtime.deadline.follow(ending_at(2.0))
        assert service.shutdown_request is None
        assert service.request_shutdown("internal") == ShutdownRequest("internal", at=0.0, end=2.0)


@pytest.mark.row("runtime:R123")
def test_shutdown_request_is_recorded_before_start_and_after_stop() -> None:
    early = ServiceLifecycle(clock=lambda: 5.0)
    assert early.request_shutdown("a") == ShutdownRequest("a", at=5.0, end=inf)
    early = ServiceLifecycle(ServiceSettings(shutdown_within=20), clock=lambda: 5.0)
    assert early.request_shutdown("a") == ShutdownRequest("a", at=5.0, end=25.0)
    failed = in_state("failed")
    first = failed.request_shutdown("internal")
    assert failed.request_shutdown("b") is first
    assert failed.state == "failed"


async def test_wait_for_shutdown_returns_on_and_after_a_request(
    autojump_clock: trio.testing.MockClock,
) -> None:
    service = ServiceLifecycle()
    found: list[ShutdownRequest] = []

    async def wait() -> None:
        found.append(await service.wait_for_shutdown())

    async with trio.open_nursery() as nursery:
        nursery.start_soon(wait)
        nursery.start_soon(wait)
        await trio.sleep(1)
        assert found == []
        request = service.request_shutdown()
    assert found == [request, request]
    with trio.testing.assert_checkpoints():
        assert await service.wait_for_shutdown() is request


# -- readiness


@pytest.mark.row("runtime:R124")
async def test_maintenance_is_reversible_until_a_shutdown_is_requested(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async with runtime() as context:
        service = ServiceLifecycle()
        await service.start(context)
        service.mark_ready()
        for _ in range(2):
            assert service.begin_maintenance()
            assert (service.state, service.is_ready, service.is_live) == ("maintenance", False, True)
            assert service.end_maintenance()
            assert (service.state, service.is_ready, service.is_live) == ("ready", True, True)
        service.begin_maintenance()
        service.request_shutdown("pre_stop")
        with pytest.raises(TransitionRefused) as refused:
            service.end_maintenance()
        assert refused.value.state == "draining"
        assert service.state == "draining"


async def test_readiness_needs_every_dependency(autojump_clock: trio.testing.MockClock) -> None:
    service = ServiceLifecycle()
    assert service.degrade("store")
    service.mark_ready()
    assert (service.state, service.is_ready, service.is_live) == ("ready", False, True)
    assert not service.degrade("store")
    assert service.degrade("peer")
    assert service.degraded == ("store", "peer")
    assert service.restore("store")
    assert not service.restore("store")
    assert not service.is_ready
    assert service.restore("peer")
    assert service.is_ready
    for number in range(64):
        service.degrade(f"store {number}")
    with pytest.raises(OperationalError, match="Too many degraded dependencies") as refused:
        service.degrade("one more")
    assert "(limit 64)" in str(refused.value)
    assert not service.degrade("store 3")


async def test_a_poisoned_runtime_is_not_ready(autojump_clock: trio.testing.MockClock) -> None:
    async def fail() -> None:
        raise InjectedError

    async with runtime(RuntimeConfig(signals=False, on_poison="degrade")) as context:
        service = ServiceLifecycle()
        await service.start(context)
        service.mark_ready()
        assert service.is_ready
        await context.component("store").group.spawn(fail).wait()
        assert (service.state, service.is_ready, service.is_live) == ("ready", False, True)


# -- liveness


@pytest.mark.row("runtime:R125")
async def test_stale_progress_fails_liveness_until_progress_resumes(
    autojump_clock: trio.testing.MockClock,
) -> None:
    service = ServiceLifecycle(ServiceSettings(stale_after=5))
    service.mark_ready()
    await trio.sleep(5)
    assert service.is_live
    await trio.sleep(0.001)
    assert not service.is_live
    assert service.is_ready  # readiness is independent of liveness
    service.record_progress()
    assert service.is_live
    await trio.sleep(4)
    service.begin_maintenance()  # a transition is progress
    await trio.sleep(4)
    assert service.is_live


@pytest.mark.row("runtime:R125")
async def test_heartbeat_keeps_a_draining_service_live(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async with runtime(RuntimeConfig(signals=False, shutdown_within=100)) as context:
        service = ServiceLifecycle(ServiceSettings(stale_after=2))
        await service.start(context)
        context.group.spawn_service(trio.sleep, 30)
        await trio.sleep(10)
        assert service.is_live
        service.request_shutdown("pre_stop")
        for _ in range(9):
            with trio.CancelScope(shield=True):
                await trio.sleep(2)
            assert (service.state, service.is_live, service.is_ready) == ("draining", True, False)


@pytest.mark.row("runtime:R125")
async def test_blocked_event_loop_fails_liveness(
    mock_clock: trio.testing.MockClock, caplog: pytest.LogCaptureFixture
) -> None:
    async with runtime() as context:
        service = ServiceLifecycle()
        await service.start(context)
        await trio.testing.wait_all_tasks_blocked()
        mock_clock.jump(30.5)  # simulates blocking code that starves the heartbeat
        assert not service.is_live
        await trio.testing.wait_all_tasks_blocked()
        assert service.is_live
    assert "the event loop was blocked for 29.5 s" in caplog.text


@pytest.mark.row("runtime:R125")
@pytest.mark.parametrize("end", ["stopped", "failed"])
def test_terminated_service_is_not_live(end: ServiceState) -> None:
    service = in_state(end)
    assert not service.is_live
    service.record_progress()
    assert not service.is_live


# -- startup


@pytest.mark.row("runtime:R126")
async def test_a_start_runs_a_heartbeat_and_one_task_for_each_server(autojump_clock: trio.testing.MockClock) -> None:
    async with runtime() as context:
        alone, served = ServiceLifecycle(), ServiceLifecycle()
        await alone.start(context.component("alone"))
        await served.start(context.component("served"), Server("probe-server"))
        assert tasks_under(context) == [
            "/alone/service-lifecycle/heartbeat",
            "/served/service-lifecycle/heartbeat",
            "/served/service-lifecycle/probe-server",
        ]


@pytest.mark.row("runtime:R126")
async def test_second_start_is_rejected_even_while_the_first_is_in_progress(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async with runtime() as context, trio.open_nursery() as nursery:
        service = ServiceLifecycle()
        nursery.start_soon(service.start, context, Server(binding=2))
        await trio.sleep(1)
        for _ in range(2):
            with pytest.raises(ContractViolation, match="was already started") as refused:
                await service.start(context)
            assert isinstance(refused.value, ContractViolation)
            assert "at '/service-lifecycle'" in str(refused.value)
            await trio.sleep(2)
        assert len(tasks_under(context)) == 2


def refuse() -> None:
    raise InjectedError


@pytest.mark.row("runtime:R126")
async def test_bind_failure_rolls_back_and_start_can_be_retried(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async with runtime() as context:
        service = ServiceLifecycle()
        good, bad = Server("good"), Server("bad", bind=refuse)
        for _ in range(3):
            with pytest.raises(InjectedError):
                await service.start(context, good, bad)
            assert tasks_under(context) == []
            assert context.group.component_count == 0
            assert service.state == "starting"
        assert good.diary == ["bind", "close"] * 3
        await service.start(context, good)
        assert len(tasks_under(context)) == 2
        await trio.testing.wait_all_tasks_blocked()  # the server has begun
    assert good.diary[-5:] == ["bind", "serve", "close", "served", "close"]
    assert service.state == "stopped"
    assert bad.diary == ["bind", "close"] * 3


@pytest.mark.row("runtime:R126")
async def test_cancelled_start_rolls_back_and_can_be_retried(autojump_clock: trio.testing.MockClock) -> None:
    async with runtime() as context:
        service = ServiceLifecycle()
        good, slow = Server("good"), Server("slow", binding=10)
        with trio.move_on_after(1) as scope:
            await service.start(context, good, slow)
        assert scope.cancelled_caught
        assert tasks_under(context) == []
        assert context.group.component_count == 0
        assert service.state == "starting"
        assert good.diary == ["bind", "close"]
        assert slow.diary == ["bind", "close"]
        await service.start(context, good, slow)
        assert len(tasks_under(context)) == 3


@pytest.mark.row("runtime:R126")
async def test_spawn_rejected_after_bind_rolls_back_the_start(autojump_clock: trio.testing.MockClock) -> None:
    async with runtime() as context:
        service = ServiceLifecycle()
        place = context.component("shop")
        server = Server(bind=place.group.close)
        with pytest.raises(GroupClosed):
            await service.start(place, server)
        assert tasks_under(context) == []
        assert context.group.component_count == 0
        assert server.diary == ["bind", "close"]
        with pytest.raises(GroupClosed):
            await service.start(place, server)
        assert service.state == "starting"
        await service.start(context, Server())


async def test_a_service_whose_shutdown_was_requested_does_not_start(autojump_clock: trio.testing.MockClock) -> None:
    async with runtime() as context:
        for state in ("draining", "stopped", "failed"):
            service = ServiceLifecycle()
            getattr(service, {"draining": "request_shutdown"}.get(state, f"mark_{state}"))()
            with pytest.raises(TransitionRefused) as refused:
                await service.start(context)
            assert (refused.value.call, refused.value.state) == ("start", state)


# -- draining


async def test_servers_run_until_all_other_tasks_have_finished(
    autojump_clock: trio.testing.MockClock,
) -> None:
    server, service = Server(), ServiceLifecycle()
    seen: list[object] = []
    async with runtime() as context:
        other = ServiceLifecycle()
        await service.start(context, server)
        await other.start(context)  # two services must not wait for each other

        async def last() -> None:
            await trio.sleep(4)
            seen.append((service.state, list(server.diary)))

        context.component("deep").component("deeper").group.spawn_service(last)
        await trio.sleep(1)
        service.request_shutdown("pre_stop")
        assert service.state == "draining"
    assert seen == [("draining", ["bind", "serve"])]
    assert server.diary == ["bind", "serve", "close", "served", "close"]
    assert (service.state, other.state) == ("stopped", "stopped")
    report = context.runtime.report
    assert report is not None
    assert report.is_healthy()
    assert 4 <= trio.current_time() <= 4.12


async def test_service_cancelled_at_the_work_deadline_is_not_marked_stopped(
    autojump_clock: trio.testing.MockClock,
) -> None:
    server, service = Server(), ServiceLifecycle()
    async with runtime() as context:
        await service.start(context, server)
        context.group.spawn_service(trio.sleep_forever)
    assert service.state == "draining"
    assert server.diary == ["bind", "serve", "close"]


async def test_shutdown_before_a_server_starts_releases_its_port(
    autojump_clock: trio.testing.MockClock,
) -> None:
    server, service = Server(), ServiceLifecycle()
    async with runtime() as context:
        await service.start(context, server)
        context.group.shutdown_now()
    assert server.diary == ["bind", "close"]


async def test_server_failure_fails_the_service_and_shuts_down_the_runtime(
    autojump_clock: trio.testing.MockClock,
) -> None:
    server, service = Server("probe"), ServiceLifecycle()
    with pytest.raises(ExceptionGroup) as raised:
        async with open_runtime(QUIET) as context:
            await service.start(context, server)
            service.mark_ready()
            server.fails.set()
            await trio.sleep_forever()
    assert [type(exc) for exc in raised.value.exceptions] == [InjectedError]
    assert (service.state, service.failure) == ("failed", "the server probe failed: InjectedError")
    assert service.shutdown_request is not None
    assert service.shutdown_request.reason == "internal"
    assert server.diary[-1] == "close"


# -- concurrent transitions


@pytest.mark.row("runtime:R129")
@pytest.mark.parametrize("round_", range(4))
async def test_one_of_64_racing_tasks_makes_the_terminal_transition(round_: int) -> None:
    service = ServiceLifecycle()
    won: list[str] = []

    async def race(number: int) -> None:
        await trio.lowlevel.checkpoint()
        call = service.mark_stopped if number % 2 else service.mark_failed
        if call():
            won.append(call.__name__)

    async with trio.open_nursery() as nursery:
        for number in range(64):
            nursery.start_soon(race, number)
    assert len(won) == 1
    assert service.state == won[0].removeprefix("mark_")
    assert service.entered == {service.state: 1}


@pytest.mark.row("runtime:R129")
async def test_transitions_from_64_racing_threads_are_serialized(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO, "tenure.lifecycle")
    service = ServiceLifecycle()
    service.mark_ready()
    calls = [service.begin_maintenance, service.end_maintenance, service.mark_ready, service.request_shutdown]
    calls = [*calls[:3] * 20, calls[3], service.mark_stopped, service.mark_failed, service.mark_stopped]
    assert len(calls) == 64

    def thread(call: Callable[[], object]) -> None:
        try:
            trio.from_thread.run_sync(call)
        except TransitionRefused:
            pass

    limiter = trio.CapacityLimiter(64)
    async with trio.open_nursery() as nursery:
        for call in calls:
            nursery.start_soon(lambda call=call: trio.to_thread.run_sync(thread, call, limiter=limiter))
    seen = re.findall(r"service: (\w+) -> (\w+)", caplog.text)
    assert seen[0] == ("starting", "ready")
    assert all(before[1] == after[0] for before, after in pairwise(seen))
    assert seen[-1][1] == service.state
    assert service.state in ("stopped", "failed")
    assert sum(state in ("stopped", "failed") for _, state in seen) == 1


# -- the settings


@pytest.mark.parametrize(
    ("field", "value"),
    [
        ("stale_after", 1.9),
        ("stale_after", 301),
        ("stale_after", float("nan")),
        ("stale_after", "30"),
        ("stale_after", True),
        ("shutdown_within", 0),
        ("shutdown_within", inf),
    ],
)
def test_out_of_range_setting_error_names_the_setting(field: str, value: float) -> None:
    with pytest.raises(ConfigInvalid, match=field):
        ServiceSettings(**{field: value})


async def test_the_report_does_not_blame_the_heartbeat_or_a_server_for_waiting(autojump_clock: MockClock) -> None:
    async with open_runtime(QUIET) as context:
        await ServiceLifecycle().start(context, Server())
        context.component("modem").group.start_soon(trio.sleep_forever)
    report = context.runtime.report
    assert report is not None
    assert report.render().partition("\n")[0].endswith("): /modem/sleep_forever was cancelled at the deadline")
    assert report.totals().timed_out == 1
