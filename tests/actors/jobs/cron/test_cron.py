"""Each tick runs once, across processes, handovers, crashes and clock skew. Simulated time starts at midnight."""

import logging
import random
import re
from datetime import UTC, datetime
from itertools import pairwise

import dateutil.tz
import pytest
import pytz
import trio

from actors._jobs.cron._scheduler import Scheduler
from actors._jobs.cron._ticks import TickRecord, plan, record_key
from actors.app import App, current_job
from actors.mq import open_channels
from leases import LeasesError
from lifecycle import Cron
from tests._scale import sample, scaled
from tests.actors.app._support import SIMULATED, failed_jobs, serve, start
from tests.lifecycle.schedules.test_cron_zones import Berlin

pytestmark = pytest.mark.tenure_simulation(seeds=1, time_limit=30 * 86_400, check_replay=False)

MIDNIGHT = datetime(2030, 1, 1, tzinfo=UTC)


class Schedule:
    """An app with one schedule. `ticks` has the seconds since midnight of each run's tick."""

    def __init__(self, expression, duration=lambda _: 0, store=SIMULATED, **options):
        self.app = App("shop", store=store)
        self.ticks, self.ids, self.spans = [], [], []

        @self.app.cron(expression, **options)
        async def report():
            job, began = current_job(), trio.current_time()
            self.ticks.append(tick := (job.scheduled_at - MIDNIGHT).total_seconds())
            self.ids.append(job.id)
            await trio.sleep(duration(tick))
            self.spans.append((began, trio.current_time()))

        self.job = report


async def run_until_cancelled(app):
    async with app.open():
        await trio.sleep_forever()


async def start_with_skew(simulation, name, app, skew):
    async def main():
        await trio.sleep(0.001)  # The clock is set meanwhile.
        await serve(app, {})

    host = await simulation.start_host(name, main, restart_on=LeasesError)
    host.set_clock_skew(skew)
    return host


@pytest.mark.parametrize("event", ["nothing", "kill", "deploy"])
async def test_a_nightly_job_runs_once_across_a_failover(simulation, event):
    schedule = Schedule("2 0 * * *")
    leader = await start(simulation, "east", schedule.app)
    await trio.sleep(1)
    standby = await start(simulation, "west", schedule.app)
    if event == "kill":
        await trio.sleep_until(120 - 3)
        leader.crash(power_loss=False)
    elif event == "deploy":
        standby.set_clock_skew(-2)
        await trio.sleep_until(120 + 0.5)
        await leader.stop()
    await trio.sleep(200)
    assert (schedule.ticks, schedule.ids) == ([120], ["report-20300101T000200Z"])


@pytest.mark.parametrize("how", ["stop", "cancel", "crash"])
@pytest.mark.parametrize("after", sample([step / 1000 for step in range(0, 120, 6)], 2))
async def test_a_process_that_ends_during_a_tick_never_loses_it(simulation, how, after):
    schedule = Schedule("1 0 * * *", catch_up=False)
    simulation.set_latency(0.002, 0.004)
    if how == "stop":
        first = await start(simulation, "east", schedule.app)
    else:
        first = await simulation.start_host("east", run_until_cancelled, schedule.app)
    await trio.sleep(1)
    await start_with_skew(simulation, "west", schedule.app, -2)
    await trio.sleep_until(60 + after)
    if how == "crash":
        first.crash()
    else:
        await first.stop()
    await trio.sleep(60)
    assert set(schedule.ids) == {"report-20300101T000100Z"}
    assert len(schedule.ids) == 1 or how == "crash"


@pytest.mark.tenure_simulation(seeds=scaled(1, 3))
@pytest.mark.parametrize("after", sample([step / 1000 for step in range(30, 130, 10)], 1))
async def test_a_process_that_was_paused_during_a_tick_does_not_make_later_ones_repeat(simulation, after):
    schedule = Schedule("* * * * *")
    simulation.set_latency(0.002, 0.004)
    first = await start(simulation, "east", schedule.app)
    await trio.sleep(1)
    await start_with_skew(simulation, "west", schedule.app, -2)
    await trio.sleep_until(60 + after)
    first.pause()
    await trio.sleep_until(130)
    first.resume()
    await trio.sleep(20)
    assert 60 in schedule.ticks
    assert schedule.ticks.count(120) == 1


@pytest.mark.tenure_simulation(seeds=scaled(1, 2, soak=4))
@pytest.mark.parametrize("catch_up", [True, False])
@pytest.mark.parametrize("max_skew", [2, 150])
async def test_each_tick_runs_once_through_rolling_deploys_with_skewed_clocks(simulation, catch_up, max_skew):
    schedule = Schedule("* * * * *", lambda _: 1, catch_up=catch_up)
    hosts = [await start(simulation, "host-0", schedule.app)]
    await trio.sleep(160)
    for number in range(1, 9):
        hosts.append(
            await start_with_skew(simulation, f"host-{number}", schedule.app, random.uniform(-1, 1) * max_skew)
        )
        await trio.sleep(random.uniform(1, 40))
        if len(hosts) > 2 or random.random() < 0.5:
            await hosts.pop(random.randrange(len(hosts) - 1)).stop()
    await trio.sleep(2 * max_skew + 90)
    due = range(60, int(trio.current_time()) - max_skew - 10, 60)
    assert len(schedule.ticks) == len(set(schedule.ticks))
    assert set(due) <= set(schedule.ticks)
    assert all(earlier[1] <= later[0] for earlier, later in pairwise(schedule.spans))


@pytest.mark.parametrize(("catch_up", "missed"), [(True, [7200]), (False, [])])
@pytest.mark.parametrize("ending", ["stop", "crash"])
async def test_after_downtime_only_the_latest_missed_tick_runs(simulation, catch_up, missed, ending, skipped_ticks):
    schedule = Schedule("*/2 * * * *", catch_up=catch_up)
    hosts = [await start(simulation, name, schedule.app) for name in ("east", "west")]
    await trio.sleep(130)
    for host in hosts:
        await host.stop() if ending == "stop" else host.crash()
    await trio.sleep_until(7250)
    for host in hosts:
        await host.restart()
    await trio.sleep_until(7330)
    assert schedule.ticks == [120, *missed, 7320]
    assert skipped_ticks == [f"{59 - len(missed)} ticks"]


@pytest.fixture
def skipped_ticks(monkeypatch):
    """The counts in the warnings. A simulation keeps the records from `caplog`."""
    found = []

    def note(record):
        found.extend(re.findall(r"has skipped (.*), because no process", record.getMessage()))
        return True

    monkeypatch.setattr(logging.getLogger("tenure.app"), "filters", [note])
    return found


async def test_the_count_of_the_ticks_that_a_downtime_skips_is_limited(simulation, skipped_ticks):
    schedule = Schedule("* * * * * *")
    host = await start(simulation, "east", schedule.app)
    await trio.sleep(2)
    await host.stop()
    await trio.sleep(86_400)
    await host.restart()
    await trio.sleep(2)
    assert skipped_ticks == ["at least 1000 ticks"]


async def test_a_tick_is_caught_up_even_if_none_has_run_before(simulation):
    schedule = Schedule("0 3 * * *", zone="Europe/Berlin")
    host = await start(simulation, "east", schedule.app)
    await trio.sleep(5)
    await host.stop()
    await trio.sleep(3 * 86_400)
    await host.restart()
    await trio.sleep(5)
    assert schedule.ticks == [2 * 86_400 + 2 * 3600]


async def test_a_tick_is_caught_up_by_a_process_with_another_instance_of_the_zone(simulation):
    before, after = (Schedule("0 3 * * *", zone=Berlin()) for _ in range(2))
    host = await start(simulation, "east", before.app)
    await trio.sleep(5)
    await host.stop()
    await trio.sleep(3 * 3600)
    await start(simulation, "west", after.app)
    await trio.sleep(5)
    assert after.ticks == [2 * 3600]


@pytest.mark.parametrize(
    ("zone", "stored", "is_same"),
    [
        ("Europe/Berlin", "Europe/Berlin", True),
        (pytz.timezone("Europe/Berlin"), "Europe/Berlin", True),
        (pytz.FixedOffset(60), "pytz.FixedOffset(60)", True),
        (dateutil.tz.gettz("Europe/Berlin"), "tzfile('/srv/releases/41/tzdata/zoneinfo/Europe/Berlin')", True),
        (dateutil.tz.gettz("Europe/Berlin"), "tzfile('/usr/share/zoneinfo/Europe/London')", False),
        (Berlin(), f"<{Berlin.__module__}.Berlin object at 0x7f3a5c1e2d50>", True),
    ],
    ids=["name", "pytz", "offset", "file", "other-file", "class"],
)
def test_the_zone_in_a_released_record_is_recognized(zone, stored, is_same):
    midnight = MIDNIGHT.timestamp()
    record, now = TickRecord(schedule=f"0 3 * * * {stored}", spans=((midnight, midnight + 5),)), midnight + 3 * 3600
    ticks, written = plan(Cron("0 3 * * *", zone), record, now, now, catch_up=True, is_first=True, is_last=False)
    assert ticks == ([midnight + 2 * 3600] if is_same else [])
    assert written.schedule == f"0 3 * * * {zone}".replace(f" at {id(zone):#x}", "")


async def test_a_first_deploy_and_a_new_expression_run_no_past_tick(simulation):
    await trio.sleep(90)
    old, new = Schedule("1 0 * * *"), Schedule("2 0 * * *")
    host = await start(simulation, "old", old.app)
    await trio.sleep(60)
    await start(simulation, "new", new.app)
    await trio.sleep(5)
    await host.stop()
    await trio.sleep(30)
    assert old.ticks == new.ticks == []


@pytest.mark.parametrize("change", [{"expression": "2 0 * * *"}, {"expression": "2 1 * * *", "zone": "Europe/Berlin"}])
async def test_a_new_expression_runs_no_past_tick_however_many_processes_start_together(simulation, change):
    old, new = Schedule("2 1 * * *"), Schedule(**change)
    host = await start(simulation, "old", old.app)
    await trio.sleep_until(200)
    await host.stop()
    # By their own clocks, each has started before the one that wrote the record.
    for number in range(3):
        await start_with_skew(simulation, f"new-{number}", new.app, -5 * number)
        await trio.sleep(1)
    await trio.sleep(100)
    assert old.ticks == new.ticks == []


@pytest.mark.parametrize("ending", ["stop", "crash"])
@pytest.mark.parametrize(("old_ends", "missed"), [(130, 140), (130, 600), (100, 110)])
async def test_a_rollback_runs_no_tick_from_the_time_of_the_other_expression(simulation, ending, old_ends, missed):
    old, new = Schedule(f"0,{missed % 60} 2,{missed // 60} 0 * * *"), Schedule("0 12 * * *")
    host = await start(simulation, "old", old.app)
    await trio.sleep_until(95)
    await start(simulation, "new", new.app)
    await trio.sleep_until(old_ends)
    await host.stop() if ending == "stop" else host.crash()
    await trio.sleep_until(missed + 5)
    before = sorted(old.ticks + new.ticks)
    await host.restart()
    await trio.sleep(4)
    assert sorted(old.ticks + new.ticks) == before


@pytest.mark.parametrize(("before", "after"), [("2 0 * * ?", "2 0 * * *"), ("2 0 * * *", "2 0 ? * *")])
async def test_a_question_mark_is_no_change_of_the_expression(simulation, before, after):
    old, new = Schedule(before), Schedule(after)
    host = await start(simulation, "old", old.app)
    await trio.sleep(5)
    await host.stop()
    await trio.sleep_until(200)
    await start(simulation, "new", new.app)
    await trio.sleep(5)
    assert (old.ticks, new.ticks) == ([], [120])


async def test_an_expression_that_was_withdrawn_runs_no_past_tick_when_it_returns(simulation):
    old, new = Schedule("0 12 * * *"), Schedule("5 0 * * *")
    await start(simulation, "old", old.app)
    await trio.sleep(5)
    canary = await start(simulation, "new", new.app)
    await trio.sleep(5)
    await canary.stop()
    await trio.sleep_until(400)
    await canary.restart()
    await trio.sleep(5)
    assert old.ticks == new.ticks == []


@pytest.mark.parametrize("ending", ["stop", "crash"])
async def test_two_expressions_run_side_by_side_and_the_last_one_catches_up(simulation, ending):
    old, new = Schedule("* * * * *"), Schedule("30 */2 * * * *")
    first = await start(simulation, "old", old.app)
    await trio.sleep_until(40)
    second = await start(simulation, "new", new.app)
    await trio.sleep_until(305)
    await first.stop()
    await trio.sleep(5 if ending == "stop" else 35)
    await second.stop() if ending == "stop" else second.crash()
    await trio.sleep_until(520)
    await second.restart()
    await trio.sleep(30)
    assert sorted(old.ticks + new.ticks) == [60, 120, 150, 180, 240, 270, 300, 510]


@pytest.mark.parametrize("step", ["enqueue", "record"])
async def test_a_process_that_has_lost_the_lock_neither_enqueues_nor_records(simulation, monkeypatch, step):
    """It is paused just before the step, and takes that step before any other task of its process runs."""
    schedule, enqueued, stalls = Schedule("* * * * *"), [], [step]
    room_for, request = Scheduler._room_for, Scheduler._request

    async def stall(before):
        if before in stalls:
            stalls.clear()
            east.pause()
            await trio.sleep(1)

    async def stall_before_enqueue(self, ticks):
        store, commit = self._stores.control, type(self._stores.control).commit

        async def stall_before_record(self, compares, writes, *more, **options):
            if self is not store or record_key("shop", "report") not in [getattr(each, "key", "") for each in writes]:
                return await commit(self, compares, writes, *more, **options)
            with trio.CancelScope(shield=True):
                await stall("record")
                return await commit(self, compares, writes, *more, **options)

        if stalls:
            monkeypatch.setattr(type(store), "commit", stall_before_record)
        with trio.CancelScope(shield=True):
            overloaded = await room_for(self, ticks)
            await stall("enqueue")
        return overloaded

    monkeypatch.setattr(Scheduler, "_room_for", stall_before_enqueue)
    monkeypatch.setattr(Scheduler, "_request", lambda self, tick: enqueued.append(tick) or request(self, tick))
    east = await start(simulation, "east", schedule.app)
    await trio.sleep(10)
    await start_with_skew(simulation, "west", schedule.app, -2)
    await trio.sleep_until(130)
    before = len(enqueued)
    east.resume()
    await trio.sleep(30)
    assert (stalls, enqueued[-1] - MIDNIGHT.timestamp(), len(enqueued)) == ([], 120, before)


@pytest.mark.parametrize(("outage", "ticks"), [(40, [20, 40, 60, 80]), (200, [20, 220, 240])])
async def test_a_short_store_outage_delays_ticks_and_a_long_one_is_downtime(simulation, outage, ticks, skipped_ticks):
    schedule = Schedule("*/20 * * * * *")
    for name in ("east", "west"):
        await start(simulation, name, schedule.app)
    await trio.sleep(25)
    simulation.stop_store()
    await trio.sleep(outage)
    simulation.start_store()
    await trio.sleep(33)
    assert schedule.ticks == ticks
    assert skipped_ticks == ([] if outage == 40 else ["9 ticks"])


async def test_a_clock_that_was_far_ahead_does_not_stop_the_schedule(simulation):
    schedule = Schedule("* * * * *")
    host = await start(simulation, "east", schedule.app)
    await trio.sleep(70)
    host.set_clock_skew(365 * 86_400)
    await trio.sleep(100)
    host.set_clock_skew(0)  # A process notices this within a minute.
    await trio.sleep_until(370)
    assert schedule.ticks[-3:] == [240, 300, 360]
    assert len(schedule.ticks) == len(set(schedule.ticks))


@pytest.mark.parametrize("is_cut_off", [False, True])
async def test_runs_do_not_overlap_after_their_queue_was_deleted(simulation, is_cut_off):
    schedule = Schedule("* * * * *", lambda tick: 150 if tick == 60 else 1)
    for name in ("east", "west"):
        await start(simulation, name, schedule.app)
    await trio.sleep(10)
    if is_cut_off:  # The store keeps the limit only for the workers that it has heard from.
        simulation.partition(["east", "west"], ["store"])
        await trio.sleep(25)
    async with open_channels(SIMULATED, cluster="shop") as client:
        await client.delete("cron:report")
    simulation.heal()
    await trio.sleep_until(250)
    assert schedule.ticks == [60, 120, 180, 240]
    assert all(earlier[1] <= later[0] for earlier, later in pairwise(sorted(schedule.spans)))


@pytest.mark.parametrize("overlap", [False, True])
async def test_a_tick_waits_for_its_predecessor_unless_runs_may_overlap(simulation, overlap):
    schedule = Schedule("* * * * *", lambda tick: 150 if tick == 60 else 1, overlap=overlap)
    for name in ("east", "west"):
        await start(simulation, name, schedule.app)
    await trio.sleep(250)
    assert schedule.ticks == [60, 120, 180, 240]
    assert any(earlier[1] > later[0] for earlier, later in pairwise(sorted(schedule.spans))) == overlap


@pytest.mark.parametrize("store", [SIMULATED, "etcd://store:2379"])
async def test_a_run_that_hangs_leaves_a_bounded_backlog(simulation, store):
    schedule = Schedule("*/10 * * * * *", lambda tick: 305 if tick == 10 else 0, store)
    await start(simulation, "east", schedule.app)
    await trio.sleep(335)
    assert schedule.ticks == [*range(10, 120, 10), 320, 330]


@pytest.mark.parametrize("period", [2, 20])
async def test_a_paused_schedule_keeps_ten_ticks_also_across_a_restart(simulation, period):
    schedule = Schedule(f"*/{period} * * * * *")
    first = await start(simulation, "east", schedule.app, schedule.job.pause)
    await trio.sleep_until(13.5 * period)
    await first.stop()
    await trio.sleep(period)
    await start(simulation, "west", schedule.app)
    await trio.sleep_until(15.25 * period)
    await start(simulation, "north", schedule.app, schedule.job.resume)
    await trio.sleep_until(15.95 * period)
    assert schedule.ticks == [*range(period, 11 * period, period)]


@pytest.mark.actor_system(unread_failures=ValueError)
async def test_a_failed_tick_is_kept_and_not_retried_by_default(simulation):
    app, runs = App("shop", store=SIMULATED), []

    @app.cron("1 0 * * *")
    def report():
        runs.append(current_job().id)
        raise ValueError("no data")

    await start(simulation, "east", app)
    await trio.sleep(200)
    assert len(runs) == 1
    assert [each.fate.error for each in await failed_jobs(SIMULATED, "cron:report")] == ["ValueError: no data"]


async def test_standing_by_for_a_schedule_is_not_a_crash(simulation):
    schedule, systems = Schedule("* * * * *"), []

    async def remember():
        systems.append(schedule.app.system)

    hosts = [await start(simulation, name, schedule.app, remember) for name in ("east", "west", "north")]
    for host in hosts:
        await trio.sleep(5)
        await host.stop()
    assert [system.crashes for system in systems] == [0, 0, 0]


async def test_a_schedule_runs_on_the_virtual_clock(autojump_clock):
    app, ticks = App("shop", store="embedded:"), []

    @app.cron("@hourly")
    async def report():
        ticks.append(current_job().scheduled_at)

    async with app.open():
        await trio.sleep(2.5 * 3600)
    assert {(later - earlier).total_seconds() for earlier, later in pairwise(ticks)} == {3600}
    assert len(ticks) in (2, 3)
