"""`ask_sync` and `send_sync`, and the calls of a process that does not run the app."""

import asyncio
from functools import partial
from uuid import uuid4

import pytest
import trio
from trio.to_thread import run_sync

from actors import ActorCrashed, handles, open_system
from actors.app import App
from actors.entities import Entity, open_entities
from actors.node import NotDelivered
from actors.testing import run_simulation
from leases import open_store
from tests._postgres import sql
from tests.actors.entities._backup import assert_backup_restores
from tests.actors.jobs.table._table import open_table

from ._accounts import Add, Echo, Line, accounts, eventually
from ._support import SIMULATED, start, tenure, until

APP = accounts(None).app
TOKEN = b"a token for the tests"


@pytest.fixture
def caller(url):
    """An app that never runs."""
    made = accounts(url)
    yield made
    made.app.disconnect()


async def test_threads_of_a_running_app_use_a_ref_that_was_made_before(any_url):
    bank = accounts(any_url)
    ref = bank.ref()
    job = bank.app.job(name="count")(lambda: ref.send_sync(Add(5)))
    async with bank.app.open():
        assert ref == bank.ref() != bank.ref("b")
        assert await run_sync(ref.ask_sync, Add()) == 1
        await job.enqueue()
        await eventually(lambda: ref.ask(Add(0)), lambda total: total == 6)
        with pytest.raises(RuntimeError, match=r"send_sync\(\) would block .* `await ref.send"):
            ref.send_sync(Add())


async def test_a_thread_can_ask_entities_without_an_app():
    cls = accounts("embedded:").Account
    async with open_system() as system, open_entities(system, cls, store="embedded:") as entities:
        assert await run_sync(entities.ref(cls, "a").ask_sync, Echo(b"x")) == b"x"


async def test_a_process_without_the_app_gets_replies_and_errors_and_owns_nothing(url, caller):
    host, ref = accounts(url, jobs="none"), caller.ref("\0 \ud800")
    async with host.app.open(), open_table(url) as table:
        assert [await run_sync(partial(ref.ask_sync, Add(), request_id=id)) for id in ("x", "x", None)] == [1, 1, 2]
        assert await run_sync(ref.send_sync, Add()) is None
        assert await ref.ask(Add()) == 4
        assert await run_sync(lambda: asyncio.run(ref.ask(Add()))) == 5
        assert await host.ref(ref.key).ask(Add(), request_id="x") == 1
        with pytest.raises(ActorCrashed, match="raised KeyError: 'planned'"):
            await ref.ask(Add(fails=True))
        with pytest.raises(trio.TooSlowError):
            await ref.ask(Add(sleep=3600), timeout=0.3)
        assert await ref.ask(Add(0)) == 5
        assert await table.sql("SELECT count(*) FROM tenure_entity_hosts") == [(1,)]
    assert sum(each.fails for each in host.turns) == 1
    assert (await run_sync(assert_backup_restores, url))["replies"]


async def test_without_a_host_the_error_says_so_and_the_request_never_applies(url, caller):
    await caller.mail.get("creates the tables")
    with pytest.raises(NotDelivered, match="no process of app 'bank' hosts Konto / é; start one with") as raised:
        await run_sync(partial(caller.ref().ask_sync, Add(), timeout=1))
    assert isinstance(raised.value, trio.TooSlowError)
    async with accounts(url).app.open():
        assert await caller.ref().ask(Add(10)) == 10


async def test_an_app_with_only_entities_serves_requests(url):
    class Counter(Entity[Add, int]):
        @handles(Add)
        def add(self, msg):
            return msg.count

    host, client = App("plain", url), App("plain", url)
    host.entity(Counter), client.entity(Counter)
    async with host.open():
        assert await client.ref(Counter, "a").ask(Add(3)) == 3
    client.disconnect()


def test_a_store_in_memory_needs_the_running_app():
    with pytest.raises(RuntimeError, match=r"Cannot reach .* `with app.testing\(\)`"):
        accounts("embedded:").ref().ask_sync(Add())


async def ask_from_another_host(simulation, msg, *, name="caller", patience=3600, **options):
    """Return the host, and a list that gets the reply or the error and the seconds that it took."""
    outcome = []

    async def main():
        began = trio.current_time()
        try:
            with trio.move_on_after(patience):
                outcome.append(await accounts(SIMULATED).ref().ask(msg, **options))
        except Exception as error:
            outcome.append(error)
        outcome.append(trio.current_time() - began)

    return await simulation.start_host(name, main), outcome


@pytest.mark.parametrize("ending", ["dies", "is cancelled"])
def test_a_request_never_applies_after_its_caller_has_gone(ending):
    async def scenario(simulation):
        caller, _ = await ask_from_another_host(simulation, Add(), patience=2, timeout=10 if ending == "dies" else 100)
        await trio.sleep(1)
        if ending == "dies":
            caller.crash()
        await trio.sleep(10)
        await start(simulation, "host", accounts(SIMULATED).app)
        await trio.sleep(10)
        _, outcome = await ask_from_another_host(simulation, Add(10), name="next")
        await trio.sleep(10)
        assert outcome[0] == 10

    run_simulation(scenario, seeds=[0], check_replay=False)


@pytest.mark.parametrize("deaths", [1, 2])
def test_a_request_survives_one_dead_host_promptly_and_is_not_run_on_a_third(deaths):
    async def scenario(simulation):
        banks = [accounts(SIMULATED) for _ in range(deaths + 1)]
        _, outcome = await ask_from_another_host(simulation, Add(sleep=1), timeout=100)
        for number, bank in enumerate(banks):
            host = await start(simulation, f"host-{number}", bank.app)
            while not (outcome or (bank.turns and number < deaths)):  # noqa: ASYNC110
                await trio.sleep(0.1)
            host.crash()
        if deaths == 1:
            assert outcome[0] == 1
            assert outcome[1] < 12
        else:
            assert isinstance(outcome[0], ActorCrashed)
            assert outcome[1] < 30
            assert [len(each.turns) for each in banks] == [1, 1, 0]

    run_simulation(scenario, seeds=[0], check_replay=False)


async def start_cluster(simulation, count):
    """Return the hosts and their apps, once each owns its share of the entities."""
    banks = [accounts(SIMULATED, address=f"host-{number}:7000", token=TOKEN, insecure=True) for number in range(count)]
    hosts = [await start(simulation, f"host-{number}", bank.app) for number, bank in enumerate(banks)]
    await trio.sleep(20)
    return hosts, banks


@pytest.mark.parametrize("skew", [-3600, 0, 3600])
@pytest.mark.system
def test_a_forwarded_request_does_not_start_after_its_timeout(skew):
    async def scenario(simulation):
        hosts, banks = await start_cluster(simulation, 2)
        hosts[0].set_clock_skew(skew)
        await ask_from_another_host(simulation, Add(0), name="first")
        await until(lambda: any(bank.turns for bank in banks))
        owner, other = hosts if banks[0].turns else hosts[::-1]
        await trio.sleep(1)
        simulation.partition([owner], [other])
        owner.pause()  # The other host takes the request.
        _, outcome = await ask_from_another_host(simulation, Add(), timeout=1)
        await trio.sleep(0.5)
        other.pause()
        owner.resume()
        await until(lambda: outcome)
        assert isinstance(outcome[0], trio.TooSlowError)
        simulation.heal()
        await trio.sleep(1)
        other.resume()
        await trio.sleep(10)
        assert [each.count for bank in banks for each in bank.turns] == [0]

    run_simulation(scenario, seeds=range(3), check_replay=False)


@pytest.mark.parametrize("skew", [-3600, -4, 3600])
def test_a_caller_with_a_wrong_clock_gets_its_whole_timeout(skew):
    async def scenario(simulation):
        async def main():
            await trio.sleep(1)
            replies.append(await accounts(SIMULATED).ref().ask(Add(sleep=2), timeout=5))

        replies = []
        await start_cluster(simulation, 2)
        (await simulation.start_host("caller", main)).set_clock_skew(skew)
        await until(lambda: replies)
        assert replies == [1]

    run_simulation(scenario, seeds=[0], check_replay=False)


@pytest.mark.parametrize("patience", [0.001, 0.1, 0.25])
@pytest.mark.system
def test_a_cancellation_rolls_back_a_short_handler(patience):
    async def scenario(simulation):
        async def keep_busy():  # An idle host looks for cancellations after every change.
            for step in range(30):
                await bank.mail.options(delay=step / 10).enqueue("now")

        await start(simulation, "host", (bank := accounts(SIMULATED)).app, keep_busy)
        await trio.sleep(1 + simulation.seed / 4)
        await ask_from_another_host(simulation, Add(sleep=0.5), patience=patience)
        await trio.sleep(5)
        _, outcome = await ask_from_another_host(simulation, Add(0), name="next")
        await until(lambda: outcome)
        assert outcome[0] == 0

    run_simulation(scenario, seeds=range(4), check_replay=False)


async def test_an_app_with_only_entities_runs_under_a_role_that_cannot_create_the_job_tables(postgres, caplog):
    url, cls, role = postgres.create_database(), accounts("embedded:").Account, f"role_{uuid4().hex}"
    async with open_store(url), open_system() as system, open_entities(system, cls, store=url):
        pass
    grants = "".join(f"GRANT ALL ON ALL {kind} IN SCHEMA public TO {role};" for kind in ("TABLES", "SEQUENCES"))
    sql(url, f"CREATE ROLE {role}; REVOKE CREATE ON SCHEMA public FROM PUBLIC; {grants}")
    app = App("plain", f"{url}{'&' if '?' in url else '?'}options=-crole%3D{role}")
    app.entity(cls)
    async with app.open():
        assert await app.ref(cls, "a").ask(Echo(b"x")) == b"x"
    assert "run `tenure migrate URL` as the schema's owner" in caplog.text


def test_a_timeout_in_an_outage_does_not_say_that_a_stored_request_had_no_effect():
    async def scenario(simulation):
        _, outcome = await ask_from_another_host(simulation, Add(), timeout=20)
        await trio.sleep(1)
        simulation.partition(["caller"], ["store"])
        await trio.sleep(60)
        assert type(outcome[0]) is trio.TooSlowError
        assert "is unavailable" in str(outcome[0])
        assert "no effect" not in str(outcome[0])

    run_simulation(scenario, seeds=[0], check_replay=False)


def test_a_request_that_times_out_first_on_its_host_is_a_timeout_for_its_caller():
    async def scenario(simulation):
        bank = accounts(SIMULATED)
        _, outcome = await ask_from_another_host(simulation, Add(sleep=100), timeout=30)
        await trio.sleep(1)
        simulation.set_latency(0.3)  # The host then reads the time that is left a little late.
        await start(simulation, "host", bank.app)
        await until(lambda: bank.turns, 28)
        simulation.set_latency(0.001)
        await until(lambda: outcome)
        assert type(outcome[0]) is trio.TooSlowError
        assert outcome[1] >= 30

    run_simulation(scenario, seeds=[0], check_replay=False)


def test_a_simulated_host_enqueues_and_inspects_jobs_without_running_the_app():
    async def scenario(simulation):
        results = []

        async def produce():
            pay = accounts(SIMULATED).pay
            results.append(await pay.result(await pay.enqueue("now")))

        simulation.stop_store()
        await simulation.start_host("producer", produce)
        await trio.sleep(10)
        simulation.start_store()
        await start(simulation, "worker", accounts(SIMULATED).app)
        await until(lambda: results)
        assert results == [Line(7, "now")]

    run_simulation(scenario, seeds=[0], check_replay=False)


@pytest.mark.system
async def test_an_operator_sees_requests_and_pauses_them_only_by_name(url, caller):
    jobs, queue = partial(tenure, "jobs", f"{__name__}:APP", "--store", url), "entity:Konto___é"
    async with accounts(url).app.open():
        await caller.ref().ask(Add(text="private"))
        listed = await jobs("--list", "succeeded")
        assert ("Add for Konto / é['a']" in listed, "private" in listed) == (True, False)
        assert queue not in await jobs("--pause")
        await jobs("--pause", queue)
        with pytest.raises(NotDelivered, match=f"has paused the queue {queue}"):
            await caller.ref().ask(Add(), timeout=1)
        await jobs("--resume")
        assert await caller.ref().ask(Add()) == 2
