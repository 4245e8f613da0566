"""A simulation fails on an assertion or exception that no code has seen, and reports a seed that does not replay."""

import time
from contextlib import nullcontext, suppress
from functools import partial
from itertools import count

import pytest
import trio

from actors import ActorCrashed, Terminated, one_for_one, open_system
from actors.node import Cluster, Node, NodeSettings
from actors.testing import SimulationFailed, open_probe, run_simulation, simulated
from leases import Leases, open_leases, open_store
from lifecycle import RuntimeConfig, open_runtime
from tests.actors.testing._failing_assertions import SOURCES, Check, Checker, fail, supervised


def run_host(main, *args, seconds=10, restart_on=(), **options):
    async def test(simulation):
        await simulation.start_host("a", main, *args, restart_on=restart_on)
        await trio.sleep(seconds)

    return run_simulation(test, **{"seeds": 1, "check_replay": False, **options})


async def in_a_system(source):
    async with open_system() as system:
        await source(system)
        await system.wait_stopped()


@pytest.mark.parametrize("source", SOURCES)
def test_an_unseen_assertion_on_a_host_fails(source):
    with pytest.raises(SimulationFailed, match="AssertionError: on purpose") as found:
        run_host(in_a_system, source)
    assert "run_simulation(..., unread_failures=AssertionError)" in found.value.__cause__.__notes__[0]
    assert run_host(in_a_system, source, unread_failures=AssertionError)


@pytest.mark.parametrize("in_lane", [False, True])
def test_an_assertion_in_an_abandoned_thread_fails(in_lane):
    def check():
        time.sleep(1)
        raise AssertionError("on purpose")

    async def main(seconds):
        async with open_runtime() as context:
            run = context.lanes.storage_io.run if in_lane else partial(trio.to_thread.run_sync, abandon_on_cancel=True)
            with suppress(AssertionError), trio.move_on_after(seconds):
                await run(check)
            await trio.sleep(2)

    assert run_host(main, 2)
    with pytest.raises(SimulationFailed, match="on purpose"):
        run_host(main, 0.5)


def test_restart_on_hides_an_assertion_only_if_it_names_it():
    async def replaces_it():
        try:
            await fail()
        finally:
            raise OSError

    for main, restart_on in ((fail, Exception), (replaces_it, OSError)):
        with pytest.raises(SimulationFailed, match="on purpose"):
            run_host(main, restart_on=restart_on)
        assert run_host(main, restart_on=restart_on, unread_failures=True)
    assert run_host(fail, restart_on=AssertionError)


@pytest.mark.parametrize("use", ["ask", "watch", "tell"])
def test_a_remote_asker_or_watcher_sees_an_assertion(use):
    async def join(name, system, store):
        node = Node(NodeSettings(name, listen=[f"tcp://{name}:7000"], token=b"x" * 16, insecure=True))
        await system.supervise(one_for_one(), *Cluster(node, Leases(store)).children())
        return node

    async def server():
        async with open_store("etcd://store") as store, open_system() as system:
            node = await join("a", system, store)
            node.export(await supervised(system, Checker, restart="temporary"), "checker")
            await system.wait_stopped()

    async def test(simulation):
        await simulation.start_host("a", server)
        async with open_store("etcd://store") as store, open_system() as system:
            node = await join("test", system, store)
            await trio.sleep(2)
            checker, probe = await node.find("checker", Checker, at="a"), await open_probe(system, Terminated)
            if use == "watch":
                probe.watch(checker)
            with suppress(ActorCrashed):
                await checker.ask(Check()) if use == "ask" else checker.tell(Check())
            await trio.sleep(1)

    with pytest.raises(SimulationFailed, match="on purpose") if use == "tell" else nullcontext():
        assert run_simulation(test, seeds=1, check_replay=False)


async def in_own_system():
    async with open_system(shutdown_within=1) as system:
        system.drain()
        await trio.sleep(60)
        assert not system


async def in_own_runtime():
    async with open_runtime(RuntimeConfig(signals=False)) as context, open_store("embedded:"):
        context.runtime.request_shutdown("deploy")
        await trio.sleep(60)
        assert not context


async def after_own_system():
    async with open_system(shutdown_within=1) as system:
        assert system.name
        system.drain()
        await trio.sleep(60)
    assert system.report.reason == "drain"


@pytest.mark.parametrize("block", [in_own_system, in_own_runtime])
def test_a_shutdown_must_not_skip_an_assertion_of_the_test(block):
    async def test(_):
        await block()

    for run in (partial(run_simulation, test, seeds=1), simulated()(test)):
        with pytest.raises(AssertionError, match=r"the assertion at .*test_verdict\.py:\d+ did not run"):
            run()
    assert run_host(block, seconds=100)
    assert run_simulation(lambda _: after_own_system(), seeds=1)


async def slow_cleanup():
    with trio.CancelScope(shield=True):
        await trio.sleep(60)


async def in_finally(error):
    try:
        raise error("on purpose")
    finally:
        await slow_cleanup()


async def in_except_that_raises_again(error):
    try:
        raise error("on purpose")
    except Exception:
        await slow_cleanup()
        raise


async def in_a_nursery(error):
    async def child():
        raise error("on purpose")

    async with trio.open_nursery() as nursery:
        nursery.start_soon(slow_cleanup)
        nursery.start_soon(child)


async def in_a_system_that_stops_slowly(error):
    class Slow(Checker):
        async def stopping(self, reason):
            await slow_cleanup()

    async with open_system() as system:
        await system.spawn(Slow)
        await trio.sleep(9.99)
        raise error("on purpose")


async def past_an_unrelated_handler(error):
    with suppress(KeyError):
        try:
            await in_finally(error)
        except OSError, trio.TooSlowError:
            pass


@pytest.mark.parametrize("error", [AssertionError, ValueError])
@pytest.mark.parametrize(
    "main",
    [in_finally, in_except_that_raises_again, in_a_nursery, in_a_system_that_stops_slowly, past_an_unrelated_handler],
)
def test_an_exception_that_is_still_unwinding_fails(main, error):
    with pytest.raises(SimulationFailed, match=f"{error.__name__}: on purpose"):
        run_host(main, error)
    assert run_host(main, error, restart_on=error)


def test_a_crash_does_not_hide_an_exception_that_is_unwinding():
    async def leader():
        async with open_leases("etcd://store:2379") as leases, leases.claim("leader"):
            await trio.sleep(5)
            await fail()

    async def test(simulation):
        host = await simulation.start_host("a", leader)
        await trio.sleep(4)
        simulation.partition([host], ["store"])
        await trio.sleep(2)
        host.crash()
        await trio.sleep(1)

    with pytest.raises(SimulationFailed, match="on purpose"):
        run_simulation(test, seeds=1)


async def retries(error):
    while True:
        try:
            raise error
        except error as last:
            await trio.sleep(len(last.args) + 3)


async def will_catch(error):
    with suppress(error):
        await in_finally(error)


async def keeps_it(error):
    try:
        raise error
    except error as raised:
        last = raised
    await trio.sleep(60)
    return last


async def raises_when_cancelled(error):
    try:
        await trio.sleep_forever()
    finally:
        raise error


@pytest.mark.parametrize("error", [AssertionError, OSError])
@pytest.mark.parametrize("main", [retries, will_catch, keeps_it, raises_when_cancelled])
def test_an_exception_that_is_handled_or_follows_the_end_passes(main, error):
    assert run_host(main, error)


def test_a_passing_seed_that_does_not_replay_is_reported():
    runs = count(1)

    async def test(simulation):
        await trio.sleep(next(runs))

    with pytest.warns(RuntimeWarning, match="Seed 0 does not replay exactly"):
        assert len(run_simulation(test, seeds=2)) == 2
    run_simulation(test, seeds=2, check_replay=False)
    assert next(runs) == 6


@pytest.mark.parametrize(("value", "text"), [("5", "with PYTHONHASHSEED=5"), ("random", "PYTHONHASHSEED is not set")])
def test_a_failure_reports_the_hash_seed(monkeypatch, value, text):
    monkeypatch.setenv("PYTHONHASHSEED", value)
    with pytest.raises(SimulationFailed, match=text):
        run_simulation(fail)
