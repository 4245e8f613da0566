"""Runtime startup, failure handling and shutdown."""

import gc
import logging
import threading
import time

import attrs
import pytest
import trio
import trio.testing

from actors.testing import eventually
from lifecycle import (
    AlreadyInTrio,
    ConfigInvalid,
    ContractViolation,
    GroupClosed,
    Outcomes,
    Runtime,
    RuntimeConfig,
    RuntimePlan,
    ServiceContext,
    ShutdownReport,
    open_runtime,
)
from tests._scale import scaled
from tests.lifecycle._task_functions import ending_at, fail, ignore_cancel, report_of, until_stopping

QUIET = RuntimeConfig(signals=False, on_overrun="wait", shutdown_within=10)


def built(**changes: object) -> Runtime:
    """Build a runtime with a virtual clock that neither handles signals nor exits the process."""
    config = attrs.evolve(QUIET, **changes)  # type: ignore[arg-type]
    return Runtime.plan(config).build(clock=trio.testing.MockClock(autojump_threshold=0))


def report_at(exc: BaseException) -> ShutdownReport:
    report = getattr(exc, "report", None)
    assert isinstance(report, ShutdownReport)
    return report


async def test_tightening_the_deadline_does_not_request_shutdown(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async with open_runtime(QUIET) as context:
        begun = trio.current_time()
        context.runtime.deadline.follow(ending_at(begun + 120))
        await trio.sleep(1)
        assert context.runtime.ready
        assert not context.stopping.is_set()
        context.group.spawn_cancellable(trio.sleep_forever)
        context.runtime.request_shutdown("asked", within=1000)
        assert (context.deadline.reason, context.deadline.end) == ("asked", begun + 120)
    assert report_of(context).reason == "asked"


# -- running


def test_plan_has_no_side_effects_and_reports_all_errors() -> None:
    assert Runtime.plan() == RuntimePlan(RuntimeConfig())
    with pytest.raises(ConfigInvalid) as caught:
        Runtime.plan(RuntimeConfig(name="", shutdown_within=-1))
    assert len(caught.value.mistakes) == 2


def test_run_gives_main_the_root_context_and_its_arguments_and_returns_the_report() -> None:
    seen: list[object] = []

    async def main(context: ServiceContext, number: int, text: str) -> None:
        seen.extend([context.path, number, text, context.runtime.ready, context.runtime.report])

    report = built(name="shop").run(main, 3, "x")
    assert seen == ["/", 3, "x", True, None]
    assert (report.name, report.reason, report.outcome) == ("shop", "finished", "completed")
    assert report.totals() == Outcomes()
    assert report.is_healthy()


def test_returning_from_main_drains_the_tree() -> None:
    async def slow(context: ServiceContext) -> None:
        await context.stopping.wait()
        await trio.sleep(3)

    async def main(context: ServiceContext) -> None:
        context.component("a").group.spawn_service(slow, context)
        context.group.spawn_cancellable(trio.sleep_forever)

    report = built().run(main)
    assert report.totals() == Outcomes(cancelled=2)
    assert report.elapsed == 3
    assert report.is_healthy()


def test_runtime_is_single_use_and_its_plan_is_reusable() -> None:
    async def main(context: ServiceContext) -> None:
        pass

    plan = Runtime.plan(QUIET)
    runtime = plan.build()
    runtime.run(main)
    with pytest.raises(ContractViolation, match="has already been run") as caught:
        runtime.run(main)
    assert "Runtime 'tenure'" in str(caught.value)
    assert plan.build().run(main).is_healthy()


@pytest.mark.row("runtime:R7")
async def test_run_inside_trio_is_rejected_and_reported_as_never_run(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async def main(context: ServiceContext) -> None:
        pass

    reports: list[ShutdownReport] = []
    runtime = built(report_sink=reports.append)
    with pytest.raises(AlreadyInTrio):
        runtime.run(main)
    assert reports == []
    del runtime
    gc.collect()
    assert [(report.reason, report.outcome) for report in reports] == [("dropped", "never run")]
    assert [record.getMessage() for record in caplog.records if "never run" in record.getMessage()]

    runtime = built(report_sink=reports.append)
    with pytest.raises(AlreadyInTrio):
        runtime.run(main)
    report = await trio.to_thread.run_sync(runtime.run, main)  # It can still run outside Trio.
    del runtime
    gc.collect()
    assert reports[1:] == [report]


@pytest.mark.row("runtime:R8")
def test_a_runtime_that_is_never_run_or_left_by_an_exception_logs_one_report(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO", "tenure.lifecycle")
    reports: list[ShutdownReport] = []
    contexts: list[ServiceContext] = []

    async def main(context: ServiceContext) -> None:
        await fine(context)
        await fail()

    async def fine(context: ServiceContext) -> None:
        contexts.extend((context, context.component("part")))

    config = attrs.evolve(QUIET, report_sink=reports.append)
    Runtime.plan(config).build()
    gc.collect()
    assert [(report.reason, report.outcome) for report in reports] == [("dropped", "never run")]
    reports.clear()
    with pytest.raises(ValueError, match="planted"):
        Runtime.plan(config).build().run(main)
    gc.collect()
    assert [report.outcome for report in reports] == ["failed"]
    reports.clear()
    Runtime.plan(config).build().run(fine)
    gc.collect()
    assert [report.outcome for report in reports] == ["completed"]
    logged = [record.outcome for record in caplog.records if hasattr(record, "outcome")]
    assert logged == ["never run", "failed", "completed"]
    assert len(contexts) == 4
    for group in (context.group for context in contexts):
        for spawn in (group.start_soon, group.spawn, group.spawn_service, group.spawn_cancellable):
            with pytest.raises(GroupClosed):
                spawn(trio.sleep, 0)


# -- exception propagation


def test_main_exception_cancels_the_tree_and_propagates_with_the_report() -> None:
    planted = KeyError("planted")

    async def main(context: ServiceContext) -> None:
        context.group.spawn_service(trio.sleep_forever)
        await trio.sleep(1)
        raise planted

    with pytest.raises(KeyError) as caught:
        built().run(main)
    assert caught.value is planted
    report = report_at(planted)
    assert (report.reason, report.outcome, report.elapsed) == ("failed", "failed", 0)
    assert report.totals() == Outcomes(cancelled=1, panicked=1)
    assert "the body raised KeyError: 'planted'" in report.annotations
    assert not report.is_healthy()


def test_cleanup_gets_its_grace_period_when_main_raises() -> None:
    async def body(context: ServiceContext) -> None:
        try:
            await trio.sleep_forever()
        finally:
            with context.cleanup():
                await trio.sleep(2)  # noqa: ASYNC102 (the scope is one that ends)

    async def main(context: ServiceContext) -> None:
        context.group.spawn_service(body, context)
        await trio.sleep(1)
        await fail()

    with pytest.raises(ValueError, match="planted") as caught:
        built().run(main)
    report = report_at(caught.value)
    assert report.elapsed == 2
    assert report.totals() == Outcomes(cancelled=1, panicked=1)


def test_exception_group_from_main_propagates_unchanged() -> None:
    async def main(context: ServiceContext) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(fail, "one")
            nursery.start_soon(fail, "two")

    with pytest.RaisesGroup(ValueError, ValueError) as caught:
        built().run(main)
    assert not report_at(caught.value).is_healthy()


@pytest.mark.parametrize("kind", [SystemExit, KeyboardInterrupt])
def test_system_exit_propagates_unchanged_from_main_or_a_task(kind: type[BaseException]) -> None:
    async def leave() -> None:
        raise kind

    async def main_leaves(context: ServiceContext) -> None:
        context.group.spawn_service(trio.sleep_forever)
        await trio.sleep(1)
        raise kind

    async def task_leaves(context: ServiceContext) -> None:
        context.component("part").group.spawn_service(leave)
        context.group.spawn_service(trio.sleep_forever)
        await trio.sleep_forever()

    for main in (main_leaves, task_leaves):
        with pytest.raises(kind) as caught:
            built().run(main)
        assert report_at(caught.value).outcome == "completed"


def test_unhandled_task_failure_drains_the_tree_and_raises_a_flat_group(
    caplog: pytest.LogCaptureFixture,
) -> None:
    times: list[tuple[str, float]] = []

    async def drains(context: ServiceContext) -> None:
        await context.stopping.wait()
        await trio.sleep(3)
        times.append(("drained", trio.current_time()))

    async def main(context: ServiceContext) -> None:
        context.group.spawn_service(drains, context)
        context.component("a").component("b").group.spawn_service(fail)
        try:
            await trio.sleep_forever()
        finally:
            times.append(("main", trio.current_time()))

    with pytest.RaisesGroup(ValueError) as caught:
        built().run(main)
    assert times == [("drained", 3.0), ("main", 3.0)]
    report = report_at(caught.value)
    assert (report.reason, report.outcome) == ("internal", "poisoned")
    assert report.totals() == Outcomes(cancelled=1, panicked=1)
    assert "task /a/b/fail failed: ValueError: planted" in report.annotations
    (record,) = [record for record in caplog.records if record.exc_info]
    assert "/a/b/fail" in record.getMessage()
    assert "ValueError: planted" in caplog.text


def test_degrade_keeps_other_tasks_running_and_raises_at_exit() -> None:
    ready: list[bool] = []

    async def main(context: ServiceContext) -> None:
        part = context.component("part")
        ready.append(context.runtime.ready)
        await part.group.spawn_service(fail).wait()
        ready.append(context.runtime.ready)
        assert not context.stopping.is_set()
        assert await context.component("other").group.spawn_service(trio.sleep, 5).wait() == "completed"

    with pytest.RaisesGroup(ValueError) as caught:
        built(on_poison="degrade").run(main)
    assert ready == [True, False]
    report = report_at(caught.value)
    assert (report.reason, report.outcome) == ("finished", "poisoned")
    assert report.totals() == Outcomes(completed=1, panicked=1)


def test_main_and_task_failures_are_raised_in_one_group() -> None:
    async def main(context: ServiceContext) -> None:
        context.group.spawn_service(fail, "task")
        try:
            await trio.sleep_forever()
        finally:
            raise KeyError("main")

    with pytest.RaisesGroup(KeyError, ValueError) as caught:
        built().run(main)
    assert report_at(caught.value).totals() == Outcomes(panicked=2)


@pytest.mark.actor_system(unread_failures=ValueError)
def test_thousands_of_failures_are_counted_and_a_bounded_number_is_kept() -> None:
    count = scaled(200, 1000)

    async def main(context: ServiceContext) -> None:
        for number in range(count):
            await context.component("part").group.spawn_service(fail, str(number)).wait()

    with pytest.RaisesGroup(*[ValueError] * 64) as caught:
        built(on_poison="degrade").run(main)
    assert caught.value.__notes__ == [f"and {count - 64} more task failures; see the log"]
    report = report_at(caught.value)
    assert report.totals() == Outcomes(panicked=count)
    assert len(report.annotations) == 65


# -- shutdown sequence


def test_main_sees_the_stop_and_is_cancelled_only_when_the_tree_has_ended() -> None:
    times: list[tuple[str, float]] = []

    async def slow(context: ServiceContext) -> None:
        await context.stopping.wait()
        await trio.sleep(4)
        times.append(("tree", trio.current_time()))

    async def main(context: ServiceContext) -> None:
        context.group.spawn_service(slow, context)
        assert context.runtime.request_shutdown("asked")
        assert context.stopping.is_set()
        await trio.sleep(2)
        times.append(("main goes on", trio.current_time()))
        try:
            await trio.sleep_forever()
        finally:
            times.append(("main", trio.current_time()))

    report = built().run(main)
    assert times == [("main goes on", 2.0), ("tree", 4.0), ("main", 4.0)]
    assert report.reason == "asked"
    assert report.is_healthy()


def test_main_and_undrained_tasks_are_cancelled_at_the_work_deadline() -> None:
    times: list[tuple[str, float]] = []

    async def ignores(name: str) -> None:
        try:
            await trio.sleep_forever()
        finally:
            times.append((name, trio.current_time()))

    async def main(context: ServiceContext) -> None:
        context.group.spawn_service(ignores, "task")
        context.runtime.request_shutdown()
        await ignores("main")

    report = built().run(main)
    assert sorted(times) == [("main", 9.0), ("task", 9.0)]
    assert report.totals() == Outcomes(aborted=2, timed_out=2)
    assert not report.is_healthy()
    assert report.outcome == "completed"


@pytest.mark.row("runtime:R9")
def test_cleanup_gets_the_remainder_of_the_shutdown_timeout() -> None:
    seen: list[float] = []

    async def body(context: ServiceContext) -> None:
        await context.stopping.wait()
        await trio.sleep(0.8)
        with context.cleanup():
            await trio.sleep_forever()
        seen.append(trio.current_time())

    async def main(context: ServiceContext) -> None:
        context.group.spawn_service(body, context)

    report = built(shutdown_within=1).run(main)
    assert seen == [1.0]
    assert report.elapsed == 1.0


def test_later_shutdown_request_can_only_shorten_the_deadline() -> None:
    async def main(context: ServiceContext) -> None:
        context.group.spawn_service(trio.sleep_forever)
        assert context.runtime.request_shutdown("first", within=8)
        await trio.sleep(1)
        assert not context.runtime.request_shutdown("second", within=60)
        assert context.deadline.end == 8
        assert not context.runtime.request_shutdown("third", within=3)
        assert context.deadline.end == 4
        await trio.sleep_forever()

    report = built().run(main)
    assert report.reason == "first"
    assert report.elapsed == pytest.approx(3.7)


def test_expire_cancels_work_and_cleanup_immediately() -> None:
    async def body(context: ServiceContext) -> None:
        with context.cleanup():
            await trio.sleep_forever()

    async def main(context: ServiceContext) -> None:
        context.group.spawn_service(body, context)
        context.group.spawn_service(trio.sleep_forever)
        context.runtime.request_shutdown()
        await trio.sleep(2)
        context.deadline.expire(trio.current_time())
        await trio.sleep_forever()

    report = built().run(main)
    assert report.elapsed == 2
    assert report.totals().leaked == 0
    assert report.outcome == "completed"


def test_zero_shutdown_timeout_accounts_for_every_task() -> None:
    async def main(context: ServiceContext) -> None:
        for number in range(50):
            context.component(str(number)).group.spawn_service(trio.sleep_forever)
        await trio.testing.wait_all_tasks_blocked()

    report = built(shutdown_within=0).run(main)
    assert report.totals() == Outcomes(aborted=50, timed_out=50)
    assert report.elapsed == 0


# -- embedding in a Trio program


async def test_open_runtime_provides_the_report_after_exit(autojump_clock: trio.testing.MockClock) -> None:
    async with open_runtime() as context:
        context.group.spawn_service(until_stopping, context)
        assert context.runtime.report is None
        assert context.runtime.name == "tenure"
        assert context.runtime.config.shutdown_within == 30
    assert report_of(context).totals() == Outcomes(cancelled=1)
    assert not context.runtime.ready


async def test_a_requested_shutdown_ends_the_block_without_an_exception(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async def asks(context: ServiceContext) -> None:
        await trio.sleep(5)
        context.runtime.request_shutdown("asked")

    async with open_runtime() as context:
        context.group.spawn_service(asks, context)
        await trio.sleep_forever()
    assert trio.current_time() == 5
    assert report_of(context).reason == "asked"
    await trio.sleep(1)


async def test_enclosing_timeout_cancels_the_tree_and_is_caught_by_its_scope(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async def cleans(context: ServiceContext) -> None:
        try:
            await trio.sleep_forever()
        finally:
            with context.cleanup():
                await trio.sleep(3)  # noqa: ASYNC102 (the scope is one that ends)

    with pytest.raises(trio.TooSlowError):
        with trio.fail_after(1):
            async with open_runtime() as context:
                context.group.spawn_service(cleans, context)
                context.component("a").group.spawn_service(trio.sleep_forever)
                await trio.sleep_forever()
    assert trio.current_time() == 4
    report = report_of(context)
    assert report.reason == "cancelled"
    assert report.totals() == Outcomes(cancelled=2)
    assert report.is_healthy()


async def test_enclosing_timeout_cancels_a_draining_tree(
    autojump_clock: trio.testing.MockClock,
) -> None:
    with trio.move_on_after(1) as scope:
        async with open_runtime() as context:
            context.group.spawn_service(trio.sleep_forever)
    assert scope.cancelled_caught
    assert trio.current_time() == 1
    assert report_of(context).totals() == Outcomes(cancelled=1)


async def test_an_exception_in_the_block_keeps_its_traceback_and_its_identity() -> None:
    planted = ValueError("planted")
    with pytest.raises(ValueError, match="planted") as caught:
        async with open_runtime():
            raise planted
    assert caught.value is planted
    assert caught.traceback[-1].name == "test_an_exception_in_the_block_keeps_its_traceback_and_its_identity"
    assert report_at(planted).outcome == "failed"


async def test_concurrent_runtimes_share_no_state(autojump_clock: trio.testing.MockClock) -> None:
    async with open_runtime() as two:
        handle = two.group.spawn_service(until_stopping, two)
        async with open_runtime() as one:
            one.group.spawn_service(until_stopping, one)
            one.runtime.request_shutdown(within=1)
        await trio.sleep(2)
        assert not two.stopping.is_set()
        assert handle.outcome is None
        assert two.deadline.end == float("inf")


# -- overrun


async def test_overrun_is_reported_then_awaited_with_reminders(
    autojump_clock: trio.testing.MockClock, caplog: pytest.LogCaptureFixture
) -> None:
    published: list[tuple[float, ShutdownReport]] = []

    def sink(report: ShutdownReport) -> None:
        published.append((trio.current_time(), report))

    async with open_runtime(attrs.evolve(QUIET, report_sink=sink)) as context:
        context.component("part").group.spawn_service(ignore_cancel, 27, name="ignore_cancel")
    assert trio.current_time() == 27
    ((when, first),) = published
    assert when == 10
    assert first.outcome == "overrun"
    assert first.totals() == Outcomes(leaked=1, timed_out=1)
    (task,) = first.still_running()
    assert task.path == "/part/ignore_cancel"
    assert any(line.endswith("in ignore_cancel") for line in task.stack)
    reminders = [record for record in caplog.records if "past its shutdown deadline" in record.getMessage()]
    assert [round(getattr(record, "late", 0)) for record in reminders] == [5, 10, 15]
    assert all("/part/ignore_cancel" in record.getMessage() for record in reminders)
    assert report_of(context).annotations[-1] == "all tasks finished 17.000 s after the deadline"
    assert report_of(context).totals() == first.totals()


async def test_overrunning_body_is_reported_with_its_stack(autojump_clock: trio.testing.MockClock) -> None:
    async with open_runtime(QUIET) as context:
        context.runtime.request_shutdown()
        await ignore_cancel(20)
    report = report_of(context)
    assert report.totals() == Outcomes(leaked=1, timed_out=1)
    (task,) = report.still_running()
    assert (task.path, task.detail) == ("/", "the body of the runtime")
    assert any(line.endswith("in ignore_cancel") for line in task.stack)


async def test_blocked_thread_is_reported_with_its_stack() -> None:
    began, release = threading.Event(), threading.Event()

    def blocks() -> None:
        began.set()
        release.wait()

    async with open_runtime(attrs.evolve(QUIET, shutdown_within=0.05, report_sink=lambda _: release.set())) as context:
        context.group.spawn_service(trio.to_thread.run_sync, blocks, name="blocked")
        await eventually(began.is_set, within=30)
    (task,) = report_of(context).still_running()
    assert task.path == "/blocked"
    assert any("to_thread_run_sync" in line for line in task.stack)
    assert any(line.startswith("in thread 'blocks from") for line in task.stack)
    assert any(line.endswith("blocks") and "test_runtime.py" in line for line in task.stack)


async def test_report_is_published_at_the_deadline_in_real_time() -> None:
    when: list[float] = []
    began = time.perf_counter()
    published = trio.Event()

    def sink(report: ShutdownReport) -> None:
        when.append(time.perf_counter() - began)
        published.set()

    async def outlive_the_report() -> None:
        with trio.fail_after(10, shield=True):
            await published.wait()

    async with open_runtime(attrs.evolve(QUIET, shutdown_within=0.1, report_sink=sink)) as context:
        context.group.spawn_service(outlive_the_report)
        await trio.testing.wait_all_tasks_blocked()
    assert context.runtime.report.totals().leaked == 1
    assert when[0] >= 0.1


@pytest.mark.actor_system(unread_failures=OSError)
async def test_report_sink_error_is_logged_and_the_report_is_kept(caplog: pytest.LogCaptureFixture) -> None:
    def sink(report: ShutdownReport) -> None:
        raise OSError("disk full")

    async with open_runtime(attrs.evolve(QUIET, report_sink=sink)) as context:
        pass
    assert report_of(context).is_healthy()
    assert "disk full" in caplog.text


async def test_shutdown_request_and_report_are_logged_with_structured_fields(
    caplog: pytest.LogCaptureFixture,
) -> None:
    caplog.set_level(logging.INFO, logger="tenure.lifecycle")
    async with open_runtime(attrs.evolve(QUIET, name="shop")):
        pass
    request, report = caplog.records
    assert request.getMessage() == "runtime shop: shutdown requested (finished), timeout 10 s"
    assert report.levelno == logging.INFO
    assert report.getMessage().startswith("shutdown of shop: healthy")
    fields = ("runtime", "reason", "outcome", "healthy", "totals")
    assert [getattr(report, field) for field in fields] == ["shop", "finished", "completed", True, {}]


# -- unavailable signal handling


@pytest.mark.row("runtime:R128")
def test_signal_handling_outside_the_main_thread_raises_a_typed_error() -> None:
    raised: list[BaseException] = []
    reports: list[ShutdownReport] = []

    async def main(context: ServiceContext) -> None:
        pass

    def work(signals: bool) -> None:
        runtime = Runtime.plan(attrs.evolve(QUIET, name="shop", signals=signals)).build()
        try:
            reports.append(runtime.run(main))
        except ContractViolation as exc:
            raised.append(exc)

    for signals in (True, False):
        thread = threading.Thread(target=work, args=(signals,))
        thread.start()
        thread.join()
    (error,) = raised
    assert isinstance(error, ContractViolation)
    assert "Runtime 'shop' cannot handle signals outside the main thread" in str(error)
    assert isinstance(error.__cause__, RuntimeError)
    assert [report.is_healthy() for report in reports] == [True]
