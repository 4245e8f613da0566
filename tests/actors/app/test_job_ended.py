"""An entity gets one `JobEnded` for each of its jobs, whatever ends that."""

import json
from functools import partial

import pytest
import trio

from actors import InvalidSetting, handles
from actors.app import App, JobEnded
from actors.entities import Entity, EntitySettings
from actors.mq import open_channels
from actors.testing import run_simulation
from tests.actors.jobs.table._table import open_table

from ._accounts import Add, Ends, Line, Start, accounts, ends_of, eventually
from ._support import SIMULATED, start, tenure, until

KEY = "k \0 \ud800 é"


async def stored(bank, job, *actions, key="a", **options):
    """Let an entity enqueue jobs, and return their ids."""
    return await bank.ref(key).ask(Start(job, [*actions], **options))


async def test_each_job_reports_its_result_or_its_last_error_once(any_url):
    bank = accounts(any_url)
    async with bank.app.open():
        await bank.mail.enqueue("from no entity")
        ok, flaky, failed = await stored(bank, "pay", "ok", "flaky", "fail", key=KEY)
        [plain], [locked] = await stored(bank, "mail", "ok", key=KEY), await stored(bank, "mail", "", key=KEY, lock="l")
        ends = {each.id: each for each in await ends_of(bank.ref(KEY), 5)}
        assert [ends[id].result(bank.pay) for id in (ok, flaky)] == [Line(7, "ok"), Line(7, "flaky")]
        assert (ends[flaky].name, ends[flaky].state, ends[flaky].error) == ("überweisung", "succeeded", None)
        assert ends[plain] == JobEnded(id=plain, name="mail", state="succeeded")
        assert ends[locked].result(bank.mail) is None
        assert (ends[failed].state, ends[failed].error) == ("failed", (await bank.pay.get(failed)).attempts[-1].error)
        assert ends[failed].error.startswith("ValueError: declined: é")

        assert await bank.pay.retry(failed)
        assert (await ends_of(bank.ref(KEY), 6))[5:] == [ends[failed]]


async def test_the_largest_result_arrives(any_url):
    bank = accounts(any_url)
    async with bank.app.open():
        await stored(bank, "pay", "large")
        assert await eventually(lambda: bank.ref().ask(Add(0))) == 999_900


async def test_cancelling_a_waiting_or_running_job_reports_it(any_url):
    bank = accounts(any_url)
    async with bank.app.open():
        ids = await stored(bank, "mail", "hang", "blocked", lock="l") + await stored(bank, "mail", "later", delay=3600)
        await until(lambda: bank.started)
        for id in [*reversed(ids), *ids]:
            await bank.mail.cancel(id)
        assert await ends_of(bank.ref(), 3) == [JobEnded(id=id, name="mail", state="cancelled") for id in ids[::-1]]


@pytest.mark.parametrize("action", ["purge", "delete"])
async def test_deleting_jobs_reports_only_the_unfinished_ones(url, action):
    bank = accounts(url)
    async with bank.app.open():
        [failed], [waiting] = await stored(bank, "mail", "fail"), await stored(bank, "mail", "later", delay=3600)
        await ends_of(bank.ref(), 1)
    async with open_channels(url, cluster="bank") as client:
        await getattr(client, action)("mail")
    async with bank.app.open():
        [last] = await stored(bank, "mail", "ok")
        found = [(each.id, each.state) for each in await ends_of(bank.ref(), 3)]
    assert found == [(failed, "failed"), (waiting, "cancelled"), (last, "succeeded")]


async def test_a_cancelled_job_is_reported_however_its_worker_loses_it(url):
    bank = accounts(url, jobs="none")
    async with bank.app.open():
        ids = await stored(bank, "mail", "rejoins", "leaves", "dies")
    async with open_table(url) as table:
        jobs = await table.other_client("bank")
        workers = [await table.worker(("mail",), jobs) for _ in ids]
        assert [(await each.claim(1, "mail"))[0].id for each in workers] == ids
        await jobs.control.cancel("mail", ids)
        await workers[0].join()
        await workers[1].session.leave({})
        await table.rescue(workers[0], workers[2])
    async with bank.app.open():
        assert await ends_of(bank.ref(), 3) == [JobEnded(id=id, name="mail", state="cancelled") for id in ids]


def test_a_job_that_kills_its_process_is_reported_as_failed():
    async def scenario(simulation):
        bank, ends = accounts(SIMULATED), []

        async def body():
            await bank.ref().ask(Start("mail", ["kill"]), request_id="once")
            while not ends:
                await trio.sleep(5)
                ends.extend(await bank.ref().ask(Ends()))

        host = await start(simulation, "a", bank.app, body)
        bank.kill = partial(host.crash, power_loss=False)
        with trio.fail_after(600):
            while not ends:
                await trio.sleep(1)
                if host.state == "down":
                    await host.restart()
        assert [(each.state, each.error) for each in ends] == [("failed", "Its process died, or was taken for dead")]
        assert bank.started == [ends[0].id] * 3

    run_simulation(scenario, seeds=[0], check_replay=False)


def test_a_workflow_runs_to_its_end_in_a_synchronous_test():
    bank = accounts("sqlite:unused.db")
    with bank.app.testing() as jobs:
        ids = bank.ref().ask_sync(Start("mail", ["ok", "fail"])) + bank.ref().ask_sync(Start("mail", ["later"], 60))
        assert [each.id for each in bank.mail.list_sync()] == ids[::-1]
        assert bank.ref().ask_sync(Ends()) == []
        assert jobs.run(raises=False) == 2
        assert bank.mail.cancel_sync(ids[2])
        jobs.run()
        found = [(each.id, each.state) for each in bank.ref().ask_sync(Ends())]
    assert found == [*zip(ids, ["succeeded", "failed", "cancelled"], strict=True)]


def test_a_synchronous_test_keeps_the_order_of_jobs_and_timeouts_and_raises_a_handlers_error():
    app, events = App("bank", "embedded:"), []
    job = app.job(name="work")(lambda: None)

    @app.entity
    class Account(Entity[Ends | Line | JobEnded, int]):
        @handles(Ends)
        def begin(self, msg):
            self.remind("timeout", Line(0), after=60)
            for delay in 0, 10, 90:
                self.enqueue(job.options(delay=delay))
            return []

        @handles(Line)
        def time_out(self, msg):
            events.append(Line)

        @handles(JobEnded)
        def record(self, msg):
            events.append(type(msg))
            assert len(events) < 4, "planned"

    with app.testing() as jobs:
        app.ref(Account, "a").ask_sync(Ends())
        with pytest.raises(AssertionError, match="planned"):
            jobs.run(advance=100)
    assert events[:4] == [JobEnded, JobEnded, Line, JobEnded]


def test_an_entity_without_the_handler_gets_no_message(caplog):
    app = App("bank", "embedded:")
    job = app.job(name="work")(lambda: None)

    @app.entity
    class Account(Entity[Add, int]):
        @handles(Add)
        def add(self, msg):
            return len(self.enqueue(job))

    with app.testing() as jobs:
        app.ref(Account, "a").ask_sync(Add())
        assert jobs.run() == 1
    assert not caplog.records


def test_result_says_why_it_has_none():
    bank = accounts("embedded:")
    discarding = bank.app.job(name="discarding")(lambda: 1)
    with pytest.raises(ValueError, match="about job mail, not überweisung"):
        JobEnded(id="1", name="mail", state="succeeded").result(bank.pay)
    with pytest.raises(LookupError, match="state is 'cancelled'"):
        JobEnded(id="1", name="mail", state="cancelled").result(bank.mail)
    with pytest.raises(InvalidSetting, match="Pass keep_result="):
        JobEnded(id="1", name="discarding", state="succeeded").result(discarding)


@pytest.mark.system
async def test_a_workflow_continues_in_another_store_with_other_partitions(url, postgres, tmp_path):
    bank = accounts(url, jobs="none")
    async with bank.app.open():
        cancelled, waiting = await stored(bank, "mail", "a", "b")
    await bank.mail.cancel(cancelled)
    bank.app.disconnect()
    shown = json.loads(await tenure("entities", "show", url, "Konto / é", "a", "--json"))
    assert shown["pending"][0]["message"] == {"id": cancelled, "name": "mail", "state": "cancelled", "error": None}
    assert waiting in await tenure("migrate", url, "--jobs-to-channels", check=False)

    target = postgres.create_database() if url.startswith("sqlite:") else f"sqlite:{tmp_path}/target.db"
    await tenure("channels", url, "--copy-to", target)
    await tenure("entities", "export", url, tmp_path / "entities.jsonl")
    await tenure("entities", "import", target, tmp_path / "entities.jsonl", "--partitions", 3)
    bank = accounts(target, entity_settings=EntitySettings(partitions=3))
    async with bank.app.open():
        found = [(each.id, each.state) for each in await ends_of(bank.ref(), 2)]
    assert found == [(cancelled, "cancelled"), (waiting, "succeeded")]
