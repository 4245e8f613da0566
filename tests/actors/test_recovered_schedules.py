"""A schedule that has recovered does not spoil the stop of a service, but fails any other program."""

import pytest
import trio

from actors import Actor, Call, Child, method, one_for_one, open_system
from actors.node import in_process
from actors.scheduled import ScheduledTask
from actors.testing import UncleanSystem, open_test_system
from lifecycle import FixedDelay, FixedRate, RuntimeConfig, Schedule, ScheduleControl, ShutdownReport, open_runtime


def schedule(results, period=1.0, **options):
    """Each letter is a run: it completes (.), fails (F) or hangs (H)."""
    runs = iter(results)

    async def job():
        result = next(runs, results[-1])
        await trio.sleep(100 if result == "H" else 0)
        if result == "F":
            raise ConnectionError

    return Schedule("export", job, FixedDelay(period), **options)


async def report_of(*schedules, reason="signal", after=10):
    async with open_runtime() as context, open_system(context) as system:
        for each in schedules:
            await system.supervise(one_for_one(), Child(ScheduledTask, each))
        await trio.sleep(after)
        context.runtime.request_shutdown(reason)
        await system.wait_stopped()
    assert system.report.is_healthy() == context.runtime.report.is_healthy()
    return context.runtime.report


@pytest.mark.actor_system(unread_failures=ConnectionError)
@pytest.mark.parametrize("reason", ["signal", "pre_stop"])
@pytest.mark.parametrize(
    ("results", "options"), [(".F.F.", {}), ("HH.", {"max_run_time": 1}), ("FF.", {"on_failure": "raise"})]
)
async def test_the_stop_of_a_service_only_notes_the_failures(autojump_clock, reason, results, options):
    report = await report_of(schedule(results, **options), reason=reason)
    assert report.is_healthy()
    assert report.annotations == ("failed runs of schedule 'export', which has recovered: 2",)
    assert ShutdownReport.from_json(report.to_json()) == report


@pytest.mark.actor_system(unread_failures=ConnectionError)
@pytest.mark.parametrize("reason", ["finished", "requested", "drain"])
async def test_a_program_that_ends_by_itself_fails_for_any_run(autojump_clock, reason):
    assert (await report_of(schedule(".F."), reason=reason)).totals().failed == 1


@pytest.mark.actor_system(unread_failures=ConnectionError)
async def test_a_schedule_whose_last_run_has_failed_counts_beside_one_of_the_same_name(autojump_clock):
    report = await report_of(schedule("F."), schedule(".F", period=4))
    assert "a run of schedule 'export' failed" in report.render()
    assert not report.is_healthy()


@pytest.mark.actor_system(unread_failures=ConnectionError)
async def test_a_failure_after_the_stop_request_always_counts(autojump_clock):
    async def job():
        runs.append(is_first := not runs)
        await trio.sleep(5)
        if is_first:
            raise ConnectionError

    runs = []
    report = await report_of(Schedule("export", job, FixedRate(1), max_active=2), after=3)
    assert (runs, report.is_healthy()) == ([True, False], False)


@pytest.mark.actor_system(unread_failures=ConnectionError)
async def test_a_failure_during_the_drain_delay_counts(autojump_clock):
    async with open_runtime(RuntimeConfig(signals=False, drain_delay=5)) as context:
        context.schedules("exports").add(schedule("..F."))
        await trio.sleep(0.5)
        context.runtime.shutdown_after_delay_("signal")
        await trio.sleep_forever()
    assert (context.runtime.report.totals().failed, context.runtime.report.is_healthy()) == (1, False)


@pytest.mark.actor_system(unread_failures=(ConnectionError, OSError))
async def test_another_failure_is_not_excused(autojump_clock):
    class Broken(Actor[Call["Broken"]]):
        async def stopping(self, reason):
            raise OSError

    async with open_system() as system:
        await system.supervise(one_for_one(), Child(ScheduledTask, schedule("F.")), Child(Broken))
        await trio.sleep(10)
        system.service.runtime.request_shutdown("signal")
    assert (system.report.totals().failed, system.report.is_healthy()) == (1, False)


@pytest.mark.actor_system(unread_failures=ConnectionError)
async def test_a_registry_recovers_too(autojump_clock):
    async with open_runtime() as context:
        context.schedules("exports").add(schedule("F."))
        await trio.sleep(10)
        context.runtime.request_shutdown("signal")
    assert context.runtime.report.is_healthy()


async def test_a_test_fails_for_any_run(autojump_clock):
    with pytest.raises(UncleanSystem, match="schedule export raised ConnectionError"):
        async with open_test_system() as system:
            await system.spawn(ScheduledTask, schedule("F."))
            await trio.sleep(10)
            system.service.runtime.request_shutdown("signal")


class Exporter(Actor[Call["Exporter"]]):
    @method
    async def run(self, results: str) -> None:
        async def job():
            if runs.pop(0) == "F":
                raise ConnectionError
            return ScheduleControl.CONTINUE if runs else ScheduleControl.STOP

        runs = list(results)
        export = Schedule("export", job, FixedDelay(0.01), on_failure="continue" if runs[-1] == "." else "raise")
        supervision = await self.context.supervise(one_for_one())
        await (await supervision.start(Child(ScheduledTask, export, restart="temporary"))).wait_stopped()


@pytest.mark.actor_system(unread_failures=ConnectionError)
@pytest.mark.system
@pytest.mark.parametrize(("results", "is_healthy"), [("F.", True), (".F", False)])
async def test_the_same_holds_in_a_child_process(results, is_healthy):
    async with open_system() as system:
        await (await system.spawn(in_process(Exporter))).ask(Exporter.run(results))
        system.service.runtime.request_shutdown("signal")
    assert system.report.is_healthy() == is_healthy, system.report
