"""The `tenure_jobs_*` metrics, and the manual's alert rules on real scrapes, as promtool evaluates them."""

import os
import re
import shutil
import subprocess
from contextlib import AsyncExitStack, asynccontextmanager
from itertools import count
from math import inf

import pytest
import trio
import yaml

from actors._jobs.monitor import JobMonitor
from actors.app import App
from lifecycle import DiagnosticsSources, FixedRate, RuntimeMetrics, Schedule, open_runtime
from lifecycle._diagnostics._diagnostics import diagnose
from tests._prometheus import numbers_of
from tests._subprocess import ROOT
from tests.actors.aio.test_admin_access import client_of

MINUTES = 15
HOUR, DAY, SCRAPE_INTERVAL = 60, 24 * 60, 2
"""In minutes."""


@asynccontextmanager
async def shop(jobs):
    """Yield an app that serves `jobs`, and a function that scrapes it."""
    app = App("shop", "embedded:", jobs=jobs)

    @app.job(retries=1, concurrency=1)
    async def ship(seconds: float) -> None:
        await trio.sleep(seconds)  # It fails if they are negative.

    @app.job
    async def mail() -> None: ...

    @app.job(rate_limit="6/m", concurrency=1)
    async def notify(seconds: float) -> None:
        await trio.sleep(seconds)

    @app.cron("*/5 * * * *")
    async def report() -> None: ...

    async def scrape():
        return (await client.get("/metrics")).content

    async with client_of(app.admin) as client, app.open():
        yield (ship, mail, notify), scrape


async def test_the_metrics_cover_the_store_from_a_process_that_serves_nothing(autojump_clock):
    async with shop("none") as ((ship, *_), scrape):
        for delay in 0, 0, 3600:
            await ship.options(delay=delay).enqueue(1)
        await trio.sleep(30)
        found = numbers_of(await scrape(), "tenure_jobs_")
    assert [found["stored", "shop", "ship", state] for state in ("waiting", "scheduled", "running")] == [2, 1, 0]
    assert (round(found["wait_seconds", "shop", "ship"]), found["wait_seconds", "shop", "mail"]) == (30, 0)
    assert (found["processes", "shop", "ship"], found["paused", "shop", "ship"], found["up", "shop"]) == (0, 0, 1)


async def test_durations_and_ticks_are_reported(autojump_clock):
    async with shop("all") as ((ship, *_), scrape):
        for seconds in 2, 20:
            await ship.enqueue(seconds)
        await trio.sleep(400)
        found = numbers_of(await scrape(), "tenure_jobs_")
    assert [round(found[f"duration_seconds_{end}", "shop", "ship"]) for end in ("count", "sum")] == [2, 22]
    assert round(found["mean_duration_seconds", "shop", "ship"]) == 11
    assert found["last_tick_timestamp_seconds", "shop", "report"] % 300 == 0
    assert found["tick_overdue_seconds", "shop", "report"] == 0


async def healthy(ship, mail, *_):
    await ship.enqueue(1000)  # long, but nothing waits for it
    await ship.options(delay=86_400).enqueue(1)
    await mail.options(delay=700).enqueue()


async def paused(ship, mail, *_):
    for job in ship, mail:
        await job.pause()
    await ship.enqueue(1), await mail.enqueue()


async def due_tomorrow(_, mail, *__):
    await mail.options(delay=86_400).enqueue()


async def unserved(_, mail, *__):
    await trio.sleep(400)
    for _ in range(37):
        await mail.enqueue()


async def slow(ship, *_):
    for _ in range(20):
        await ship.enqueue(60)


async def at_its_rate_limit(_, __, notify, ___):
    for _ in range(100):
        await notify.enqueue(0)


async def below_its_rate_limit(_, __, notify, ___):
    for _ in range(100):
        await notify.enqueue(60)


async def failing(ship, *_):
    await ship.enqueue(-1)


async def nothing(*_):
    pass


async def outage(_, __, ___, monkeypatch):
    async def broken(self):
        raise OSError("no route")

    monkeypatch.setattr(JobMonitor, "jobs", broken)


SCENARIOS = [
    ("all", healthy, {}),
    (["ship"], paused, {}),
    (["ship"], due_tomorrow, {}),
    (["ship"], unserved, {"JobsNotServed": "mail"}),
    ("all", slow, {"JobsFallBehind": "ship"}),
    ("all", at_its_rate_limit, {}),
    ("all", below_its_rate_limit, {"JobsFallBehind": "notify"}),
    ("all", failing, {"JobsFailed": "ship"}),
    ("none", nothing, {"JobTickMissed": "report"}),
    ("all", outage, {"JobStoreUnreadable": ""}),
]


@pytest.fixture
def promtool():
    program = shutil.which("promtool", path=f"{os.environ['PATH']}:{ROOT}/.servers/bin")
    if program is None:
        (pytest.fail if os.environ.get("CI") else pytest.skip)("promtool was not found: run `make servers`")
    return program


@pytest.mark.actor_system(unread_failures=ValueError)
@pytest.mark.parametrize(("jobs", "scenario", "firing"), SCENARIOS, ids=[each[1].__name__ for each in SCENARIOS])
async def test_only_an_incident_raises_its_alert(
    autojump_clock, promtool, monkeypatch, tmp_path, jobs, scenario, firing
):
    series = {}
    async with AsyncExitStack() as stack:
        defined, scrape = await stack.enter_async_context(shop(jobs))
        (await stack.enter_async_context(trio.open_nursery())).start_soon(scenario, *defined, monkeypatch)
        for minute in range(MINUTES + 1):
            for name, value in re.findall(r"(?m)^(tenure_(?:jobs|channels)_\S+) (\S+)$", (await scrape()).decode()):
                series.setdefault(name, ["_"] * (MINUTES + 1))[minute] = f"{float(value):f}"
            await trio.sleep(60)
    rules = (ROOT / "docs/prometheus/alerts.yml").read_text()
    alerts = [rule["alert"] for rule in yaml.safe_load(rules)["groups"][0]["rules"]]
    checks = [
        {
            "eval_time": f"{minute}m",
            "alertname": alert,
            "exp_alerts": [{"exp_labels": {"app": "shop"} | ({"name": firing[alert]} if firing[alert] else {})}]
            if alert in firing
            else [],
        }
        for alert in alerts
        for minute in ([MINUTES] if firing else range(MINUTES + 1))
    ]
    inputs = [{"series": name, "values": " ".join(values)} for name, values in series.items()]
    test = {
        "rule_files": ["rules.yml"],
        "tests": [{"interval": "1m", "input_series": inputs, "alert_rule_test": checks}],
    }
    evaluate(promtool, tmp_path, rules, test)


def limited_job(app, per_day, starts, minutes, paused="0"):
    """Return the series of a process in which the job "sms" has a backlog. `starts` counts them up to a minute."""
    job, samples = f'{{app="{app}",name="sms",instance="{app}:9100"}}', range(0, minutes + 1, 4)
    series = {
        f"tenure_jobs_wait_seconds{job}": [60 * minute for minute in samples],
        f"tenure_jobs_rate_limit{job}": [f"{per_day / 86_400:.9f}" for _ in samples],
        f"tenure_jobs_paused{job}": [paused for _ in samples],
        f'tenure_channels_messages_total{{channel="sms",event="got",instance="{app}:9100"}}': map(starts, samples),
    }
    return [{"series": name, "values": " ".join(map(str, values))} for name, values in series.items()]


@pytest.mark.parametrize(
    ("per_day", "last_quiet", "first_firing"), [(9, 356, 364), (100, 356, 364), (170, 356, 364), (14_400, 8, 12)]
)
def test_jobs_fall_behind_fires_only_for_the_stuck_one_of_the_apps_that_share_a_name(
    promtool, tmp_path, per_day, last_quiet, first_firing
):
    end = 7 * HOUR
    inputs = [
        *limited_job("stuck", per_day, lambda _: 3, end),
        *limited_job("busy", per_day, lambda minute: minute * per_day // DAY, end),
        *limited_job("paused", per_day, lambda _: 3, end, paused="1"),
        *limited_job("daily", 1, lambda _: 1, end),
    ]
    stuck = [{"exp_labels": {"app": "stuck", "name": "sms"}}]
    checks = [
        {"eval_time": f"{minute}m", "alertname": "JobsFallBehind", "exp_alerts": alerts}
        for minutes, alerts in ((range(0, last_quiet + 1, 4), []), (range(first_firing, end, 4), stuck))
        for minute in minutes
    ]
    test = {
        "rule_files": ["rules.yml"],
        "evaluation_interval": "4m",
        "tests": [{"interval": "4m", "input_series": inputs, "alert_rule_test": checks}],
    }
    evaluate(promtool, tmp_path, only_rule("JobsFallBehind"), test)


async def scrape_schedule(period, durations, minutes):
    """Return promtool's input series for a schedule that runs beside a healthy one. All times are in minutes.

    `durations` maps the number of a run, from 0, to its duration. The other runs end at once.
    """
    numbers, series, finished = count(), {}, trio.Event()

    async def run():
        with trio.move_on_after(60 * durations.get(next(numbers), 0)):
            await finished.wait()

    async with open_runtime() as context:
        schedules = context.schedules("maintenance")
        schedules.add(Schedule("observed", run, FixedRate(60 * period)))
        schedules.add(Schedule("healthy", trio.lowlevel.checkpoint, FixedRate(300)))
        metrics = RuntimeMetrics(lambda: diagnose(context, sources=DiagnosticsSources(schedules=(schedules,))))
        await trio.sleep(1)  # No scrape coincides with a tick.
        for _ in range(0, minutes + 1, SCRAPE_INTERVAL):
            page = metrics.render()[1].decode()
            for name, value in re.findall(r"(?m)^(tenure_schedule_(?:ticks|runs)_\S+) (\S+)$", page):
                series.setdefault(name, []).append(value)
            await trio.sleep(60 * SCRAPE_INTERVAL)
        finished.set()
    return [{"series": name, "values": " ".join(values)} for name, values in series.items()]


@pytest.mark.parametrize(
    ("period", "durations", "minutes", "quiet", "firing"),
    [
        pytest.param(1, {5: inf}, 60, [(0, 20)], [(24, 60)], id="hung, every minute"),
        pytest.param(1, dict.fromkeys(range(60), 1.2), 60, [(0, 14)], [(20, 60)], id="slow, every minute"),
        pytest.param(10, {1: inf}, 2 * HOUR, [(0, 34)], [(40, 2 * HOUR)], id="hung, every 10 minutes"),
        pytest.param(30, {1: inf}, 4 * HOUR, [(0, 74)], [(78, 4 * HOUR)], id="hung, every half hour"),
        pytest.param(HOUR, {0: inf}, 5 * HOUR, [(0, 74)], [(78, 5 * HOUR)], id="hung, hourly"),
        pytest.param(
            DAY,
            {0: inf},
            50 * HOUR,
            [(0, DAY + 14)],
            [(DAY + 18, 50 * HOUR)],
            id="hung, daily",
            marks=pytest.mark.system,
        ),
        pytest.param(HOUR, {0: 61}, 5 * HOUR, [(0, 74), (146, 5 * HOUR)], [(78, 140)], id="one miss, hourly"),
        pytest.param(1, {30: 3.5}, 2 * HOUR, [(0, 2 * HOUR)], [], id="one slow run, every minute"),
        pytest.param(1, {0: 3.5}, HOUR, [(0, HOUR)], [], id="slow first run, every minute"),
        pytest.param(1, {}, HOUR, [(0, HOUR)], [], id="healthy, every minute"),
        pytest.param(HOUR, dict.fromkeys(range(5), 59.5), 4 * HOUR, [(0, 4 * HOUR)], [], id="healthy, hourly"),
    ],
)
async def test_ticks_missed_fires_for_a_stalled_schedule_of_any_period(
    autojump_clock, promtool, tmp_path, period, durations, minutes, quiet, firing
):
    inputs = await scrape_schedule(period, durations, minutes)
    checks = [
        {"eval_time": f"{minute}m", "alertname": "TicksMissed", "exp_alerts": alerts}
        for spans, alerts in ((quiet, []), (firing, [{"exp_labels": {"why": "skipped"}}]))
        for first, last in spans
        for minute in range(first, last + 1)
    ]
    test = {
        "rule_files": ["rules.yml"],
        "tests": [{"interval": f"{SCRAPE_INTERVAL}m", "input_series": inputs, "alert_rule_test": checks}],
    }
    evaluate(promtool, tmp_path, only_rule("TicksMissed"), test)


def only_rule(alert):
    """Return the rule file without the other alerts, which only cost time."""
    (group,) = yaml.safe_load((ROOT / "docs/prometheus/alerts.yml").read_text())["groups"]
    group["rules"] = [rule for rule in group["rules"] if rule["alert"] == alert]
    return yaml.safe_dump({"groups": [group]})


@pytest.mark.parametrize(
    ("alert", "series"),
    [
        ("ScheduledRunsFail", 'tenure_schedule_runs_total{result="failed"}'),
        ("ScheduledRunsFail", 'tenure_schedule_runs_total{result="timed_out"}'),
        ("SavesFail", 'tenure_metadata_writes_total{result="failed"}'),
    ],
)
def test_a_failure_raises_its_alert_even_before_the_first_scrape(promtool, tmp_path, alert, series):
    cases = {"0x200": [], "0x9 1x190": [10, 79], "1x200": [0, 10, 79], "0+1x200": [10, 79, 200]}
    labels = {"result": series.split('"')[1]}
    tests = [
        {
            "interval": "1m",
            "input_series": [{"series": series, "values": values}],
            "alert_rule_test": [
                {"eval_time": f"{at}m", "alertname": alert, "exp_alerts": [{"exp_labels": labels}] * (at in firing)}
                for at in (0, 10, 79, 200)
            ],
        }
        for values, firing in cases.items()
    ]
    rules = (ROOT / "docs/prometheus/alerts.yml").read_text()
    evaluate(promtool, tmp_path, rules, {"rule_files": ["rules.yml"], "tests": tests})


def evaluate(promtool, folder, rules, test):
    (folder / "rules.yml").write_text(rules)
    (folder / "test.yml").write_text(yaml.safe_dump(test))
    command = [promtool, "test", "rules", "test.yml"]
    ended = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
    assert ended.returncode == 0, ended.stdout + ended.stderr
