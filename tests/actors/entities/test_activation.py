"""Activation, passivation, limits, supervision and shutdown."""

import gc
import weakref
from contextvars import ContextVar

import pytest
import trio

from actors import Actor, ActorCrashed, ActorStopped, MailboxFull, open_system
from actors.entities import open_entities
from actors.entities._runtime._activation import Activation
from actors.node import DeliveryUnknown, NotDelivered
from actors.testing import open_test_system
from leases import StoreUnavailable

from ._journal import Journal, Read, Script, Write, in_order, read


def active(entities):
    return entities.snapshot().types[0].active


async def test_idle_entity_is_passivated_and_reloaded(autojump_clock, serve):
    async with serve(idle_timeout=10) as entities:
        await entities.ref(Journal, "a").ask(Script(write="x", sleep=15))
        await trio.sleep(9)
        assert active(entities) == 1
        await trio.sleep(2)
        assert active(entities) == 0
        assert await read(entities, "a") == ["x"]


async def test_least_recently_used_entity_is_passivated(autojump_clock, serve):
    async with serve(max_active=2) as entities:
        for key in "abacada":
            await read(entities, key)
        assert entities.snapshot().types[0].activations == 4


async def test_burst_of_keys_is_loaded_in_batches_within_the_limit(autojump_clock, serve, faults):
    faults.delay = 0.1
    async with serve(max_active=50) as entities:
        for count in (1, 2):
            results = await in_order(*(entities.ref(Journal, str(n)).ask(Write("x")) for n in range(500)))
            assert results == [count] * 500
        assert 10 < max(len(keys) for (keys, _), _ in faults.calls["load"]) <= 50
        await trio.sleep(1)
        gc.collect()
        assert sum(type(each) is Activation and not each.partition.is_closed for each in gc.get_objects()) < 55


@pytest.mark.parametrize("callee", ["new", "key9"])
async def test_nested_asks_do_not_deadlock_at_the_activation_limit(autojump_clock, serve, callee):
    async with serve(max_active=3) as entities:
        askers = [entities.ref(Journal, f"key{n}").ask(Script(sleep=1, ask=(callee, f"leaf{n}"))) for n in range(9)]
        assert await in_order(*askers, read(entities, "key9")) == [[]] * 10
        assert active(entities) == 3


async def test_wait_for_activation_ends_with_its_caller(autojump_clock, serve):
    async with serve(max_active=1) as entities:
        a, b = entities.ref(Journal, "a"), entities.ref(Journal, "b")
        _, error = await in_order(a.ask(Script(sleep=10)), b.ask(Write("x"), timeout=1))
        assert isinstance(error, trio.TooSlowError)
        assert await b.ask(Read()) == []


async def test_overloaded_key_rejects_only_its_own_requests(autojump_clock, serve):
    async with serve(max_queued=2) as entities:
        results = await in_order(*(entities.ref(Journal, key).ask(Script(sleep=1)) for key in "aaab"))
        assert [isinstance(result, MailboxFull) for result in results] == [False, False, True, False]
        results = await in_order(*(entities.ref(Journal, str(n)).ask(Script(sleep=1)) for n in range(22)))
        assert sum(isinstance(result, MailboxFull) for result in results) == 2


async def test_failing_key_uses_no_shared_restart_limit(autojump_clock, serve):
    async with serve(partitions=1) as entities:
        for count in range(1, 51):
            error, reply = await in_order(
                entities.ref(Journal, "bad").ask(Script(fail=True)), entities.ref(Journal, "good").ask(Write("x"))
            )
            assert isinstance(error, ActorCrashed)
            assert reply == count
        assert entities.snapshot().types[0].activations == 2


@pytest.mark.actor_system(unread_failures=ActorStopped)
@pytest.mark.parametrize("path", ["/entities/host/active/Journal:a#1", "/entities/host/active"])
@pytest.mark.parametrize("mode", ["stop", "kill"])
async def test_requests_survive_the_loss_of_an_actor(autojump_clock, serve, faults, path, mode):
    async def interfere():
        await trio.sleep(2.2)
        await getattr(serve.system.find(path, Actor), mode)()

    faults.delay = 0.5
    async with serve() as entities:
        ref = entities.ref(Journal, "a")
        await in_order(*(ref.ask(Script(write=line, sleep=1), request_id=line) for line in "12345"), interfere())
        assert await read(entities, "a") == list("12345")
        assert entities.snapshot().types[0].activations > 1


async def test_entity_does_not_inherit_context_variables(autojump_clock, serve):
    user = ContextVar("user", default="nobody")

    class Whoami(Journal):
        def read(self, msg):
            return [user.get(), self.key]

    async with serve(Whoami) as entities:
        user.set("alice")
        for _ in ("activating", "inline"):
            assert await entities.ref(Whoami, "a").ask(Read()) == ["nobody", "a"]


async def test_leaving_the_block_finishes_accepted_requests(autojump_clock, serve):
    async with trio.open_nursery() as nursery, serve() as entities:
        for _ in range(3):
            nursery.start_soon(entities.ref(Journal, "a").ask, Script(write="x", sleep=4, ask=("b",)))
        await trio.sleep(1)
    with pytest.raises(ActorStopped):
        await read(entities, "a")
    async with serve() as entities:
        assert await read(entities, "a") == ["x"] * 3


async def test_draining_actors_can_still_activate_entities(autojump_clock, serve):
    async def worker(inbox, entities):
        async for key in inbox:
            await trio.sleep(1)
            await entities.ref(Journal, key).ask(Write("x"))

    async with serve() as entities:
        ref = await serve.system.spawn(worker, entities)
        for key in "abc":
            ref.tell(key)
        serve.system.drain()
        await serve.system.wait_stopped()
    async with serve() as entities:
        assert [await read(entities, key) for key in "abc"] == [["x"]] * 3


@pytest.mark.parametrize("obstacle", ["handler", "commit", "outage"])
@pytest.mark.parametrize("trigger", ["block", "drain", "kill"])
async def test_shutdown_keeps_its_deadline_and_fails_the_callers(autojump_clock, faults, obstacle, trigger):
    faults.delay = 100 * (obstacle == "commit")
    faults.errors["commit"] = [StoreUnavailable("db", "commit", "down")] * 1000 * (obstacle == "outage")
    errors = []

    async def request(ref):
        errors.extend(await in_order(ref.ask(Script(write="x", sleep=100 * (obstacle == "handler")))))

    async with (
        trio.open_nursery() as nursery,
        open_system(shutdown_within=10) as system,
        open_entities(system, Journal, store="embedded:") as entities,
    ):
        nursery.start_soon(request, entities.ref(Journal, "a"))
        await trio.sleep(1)
        if trigger != "block":
            getattr(system, trigger)()
            await system.wait_stopped()
    assert trio.current_time() <= 11
    assert [type(error) for error in errors] == [DeliveryUnknown if obstacle == "commit" else NotDelivered]


@pytest.mark.parametrize("key", ["", " ", "a/b", "\0", "\ud800", "'; DROP TABLE x; --", "é" * 512], ids=range(7))
async def test_any_text_is_a_key_on_sqlite(tmp_path, key):
    for count in (1, 2):
        async with (
            open_test_system() as system,
            open_entities(system, Journal, store=f"sqlite:{tmp_path}/db") as entities,
        ):
            ref = entities.ref(Journal, key)
            assert await ref.ask(Write("x"), request_id=key[:9] + str(count)) == count
            assert (ref.key, ref, system.node_id) == (key, entities.ref(Journal, key), "")
            with pytest.raises(ValueError, match="at most 1024 bytes"):
                entities.ref(Journal, key + "x" * 1025)


async def test_passivation_frees_the_state_without_a_garbage_collection(serve, autojump_clock):
    instances = weakref.WeakSet()

    class Tracked(Journal):
        def __init__(self):
            super().__init__()
            instances.add(self)

    async with serve(Tracked, max_active=2) as entities:
        for key in range(10):
            await entities.ref(Tracked, str(key)).ask(Write("line"))
        await trio.sleep(1)
        assert {instance.key for instance in instances} == {"8", "9"}


@pytest.mark.parametrize("request_id", [None, "first"])
async def test_passivation_leaves_no_reference_cycles(serve, autojump_clock, request_id):
    async with serve(max_active=2) as entities:
        await read(entities, "warm-up")
        gc.collect()
        gc.disable()
        try:
            for key in range(200):
                await entities.ref(Journal, str(key)).ask(Write("line"), request_id=request_id)
            await trio.sleep(1)
            assert gc.collect() < 100
        finally:
            gc.enable()
