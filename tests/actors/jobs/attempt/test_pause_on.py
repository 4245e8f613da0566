"""`pause_on=` of jobs. The rules are tried in `tests/actors/workers`."""

import asyncio
import json
from itertools import pairwise

import pytest
import trio

from actors import InvalidSetting, aio
from actors.app import App, Retry, current_job
from tests._subprocess import ROOT
from tests.actors.aio.test_admin_access import client_of, no_cooldowns  # noqa: F401 (a fixture)
from tests.actors.aio.test_admin_jobs import watch
from tests.actors.app._support import SIMULATED, failed_jobs, notes, tenure, until
from tests.actors.jobs.children import process_jobs
from tests.actors.page.test_panels import rows

simulated = pytest.mark.tenure_simulation(seeds=1, time_limit=86_400)


class Sender:
    """An app whose job fails while the server is down, and always for a negative number."""

    def __init__(self, store="embedded:", admin=None, *, is_up=False, **options):
        self.is_up, self.refused, self.sent, self.starts = is_up, 0, [], []
        self.app = App("shop", store, **({} if admin is None else {"admin": admin}))

        @self.app.job(retries=0, pause_on=ConnectionError, **options)
        async def send(number: int) -> None:
            self.starts.append(trio.current_time())
            if number < 0 or not self.is_up:
                self.refused += 1
                raise ConnectionRefusedError
            self.sent.append(number)

        self.send = send


@simulated
@pytest.mark.parametrize("store", [SIMULATED, "etcd://store:2379"], ids=["table", "channels"])
async def test_calls_without_retries_outlast_an_outage(simulation, store):
    sender = Sender(store)
    async with sender.app.open():
        for number in range(12):
            await sender.send.enqueue(number)
            await trio.sleep(5)
        await trio.sleep(60)
        sender.is_up = True
        await trio.sleep(40)
    assert sorted(sender.sent) == [*range(12)]
    assert sender.refused <= 25


async def test_a_backlog_that_was_claimed_ahead_costs_few_calls_and_keeps_the_order_of_its_locks(autojump_clock):
    sender = Sender(is_up=True, concurrency=20)
    async with sender.app.open():
        await sender.send.enqueue(1000)  # It is fast, so the worker claims ahead from now on.
        await trio.sleep(1)
        sender.is_up = False
        await sender.app.enqueue_many([sender.send.options(lock=str(n % 250)).prepare(n) for n in range(500)])
        await trio.sleep(900)
        sender.is_up = True
        await trio.sleep(45)
    assert sender.refused <= 200
    assert sorted(sender.sent) == [*range(500), 1000]
    assert all(sender.sent.index(n) < sender.sent.index(n + 250) for n in range(250))


@pytest.mark.parametrize("options", [{"global_concurrency": 1}, {"rate_limit": "30/m"}], ids=str)
async def test_100_urgent_calls_for_a_dead_host_delay_a_healthy_one_by_under_ten_minutes(autojump_clock, options):
    sender = Sender(is_up=True, **options)
    async with sender.app.open():
        await sender.app.enqueue_many([sender.send.options(priority=1).prepare(-1)] * 100 + [sender.send.prepare(1)])
        with trio.fail_after(600):
            while not sender.sent:  # noqa: ASYNC110
                await trio.sleep(1)
    assert sender.refused <= 105


async def test_probes_and_the_resumption_obey_a_rate_limit(autojump_clock):
    sender = Sender(rate_limit="12/m")
    async with sender.app.open():
        await sender.app.enqueue_many([sender.send.prepare(number) for number in range(10)])
        await trio.sleep(300)
        sender.is_up = True
        await trio.sleep(120)
    assert sorted(sender.sent) == [*range(10)]
    assert min(later - earlier for earlier, later in pairwise(sender.starts)) > 4.9
    assert sender.refused <= 20


async def test_a_tick_outlasts_an_outage(autojump_clock):
    app, ticks = App("shop", "embedded:"), []

    @app.cron("0 * * * *", pause_on=OSError)
    async def report():
        ticks.append(current_job().id)
        if len(ticks) < 8:
            raise TimeoutError

    async with app.open():
        await trio.sleep(3900)
    assert ticks[:9].count(ticks[0]) == 8


async def test_a_retry_keeps_its_meaning_even_if_its_base_class_is_listed(autojump_clock):
    app, attempts = App("shop", "embedded:"), []

    @app.job(pause_on=Exception)
    async def poll():
        attempts.append((current_job().attempt, round(trio.current_time())))
        if len(attempts) == 1:
            raise Retry(after=60)

    async with app.open():
        await poll.enqueue()
        await trio.sleep(100)
    assert attempts == [(1, 0), (2, 60)]


def test_an_asyncio_job_and_its_timeout_are_excused():
    app, attempts = App("shop", "embedded:", loop="asyncio"), []

    @app.job(retries=0, timeout=0.05, keep_result=60, pause_on=TimeoutError)
    async def fetch() -> int:
        attempts.append(current_job().attempt)
        if len(attempts) == 1:
            await asyncio.Event().wait()
        return len(attempts)

    async def main():
        async with app.open():
            return await fetch.result(await fetch.enqueue())

    assert asyncio.run(main()) == 2
    assert attempts == [1, 1]


@pytest.mark.actor_system(unread_failures=ChildProcessError)
async def test_a_child_process_is_excused_for_a_listed_error_but_not_for_its_death(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    async with process_jobs.app.open(store="sqlite:app.db"):
        await process_jobs.connect.enqueue()
        with trio.fail_after(60):
            while not (failed := await failed_jobs("sqlite:app.db", "connect")):  # noqa: ASYNC110
                await trio.sleep(0.2)
    assert notes() == [["1"], ["1"]]
    assert failed[0].fate.error.startswith("ChildProcessError")


def test_the_tester_only_snoozes():
    sender = Sender()
    with sender.app.testing() as jobs:
        id = sender.send.enqueue_sync(1)
        for _ in range(10):
            jobs.run(advance=30)
        assert sender.refused >= 10
        assert sender.send.get_sync(id).state == "scheduled"
        sender.is_up = True
        jobs.run(advance=30)
    assert sender.sent == [1]


def test_an_invalid_value_is_refused():
    app = App("shop", "embedded:")
    for register in (app.job(pause_on=[OSError]), app.cron("* * * * *", pause_on=OSError())):
        with pytest.raises(InvalidSetting, match=r"pause_on .* must be a subclass of Exception"):
            register(notes)


async def test_the_dashboard_shows_a_pause_only_while_it_lasts(autojump_clock):
    sender = Sender(admin=aio.AdminApp(authorize=lambda _: True))
    async with sender.app.open(), client_of(sender.app.admin) as client:
        await sender.send.enqueue(1)
        await trio.sleep(100)
        assert [row["State"] for row in rows((await watch(client))["part"])] == ["outage"]
        sender.is_up = True
        await trio.sleep(40)
        await watch(client)  # It starts the next poll.
        assert [row["State"] for row in rows((await watch(client))["part"])] == ["idle"]


@pytest.mark.system
async def test_tenure_jobs_shows_the_pause_of_a_live_process(url, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    source = f"from {__name__} import Sender\napp = Sender({url!r}).app"
    await trio.Path("shop.py").write_text(f"import sys\nsys.path.append({str(ROOT)!r})\n{source}")
    sender = Sender(url, concurrency=1)
    async with sender.app.open():
        await sender.app.enqueue_many([sender.send.prepare(number) for number in range(100)])
        await until(lambda: sender.refused > 6)
        assert "pause_on has paused send in 1 of 1 processes" in await tenure("jobs", "shop:app")
        assert "pause_on has paused the job in every process" in await tenure("jobs", "shop:app", "--list", "waiting")
    assert json.loads(await tenure("jobs", "shop:app", "--json"))[0]["in_outage"] == []
