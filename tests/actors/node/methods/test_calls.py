"""Concurrent, exclusive and batched methods through remote refs, `Node.remote` and relays."""

import pytest
import trio

from actors import ActorCrashed, MailboxFull
from actors.node import DeliveryUnknown, RemoteFailure
from tests.actors.node._pair import open_pair

from ._actors import ROUTES, Declared, InResults, Model, Undeclared, open_route, start_ask

every_route = pytest.mark.parametrize("kind", ROUTES)


async def ask_in_order(nursery, ref, messages):
    """Start an ask for each message, and return the list that gets their outcomes."""
    outcomes = []
    for message in messages:
        start_ask(nursery, ref, message, outcomes)
        await trio.sleep(0.01)
    return outcomes


@every_route
async def test_plain_messages_pass_waiting_calls_and_a_barrier(kind, autojump_clock):
    async with open_route(kind) as route:
        async with trio.open_nursery() as nursery:
            messages = [Model.wait(1), Model.wait(2), Model.wait(3), Model.reset(), Model.echo(4), Model.reset()]
            outcomes = await ask_in_order(nursery, route.ref, messages)
            assert await route.ref.ask(Model.read_log()) == ["began 1", "began 2"]
            route.ref.tell(Model.open_gate())
        assert (await route.ref.ask(Model.read_log()))[2:] == ["began 3", "reset", "echo 4", "reset"]
        assert set(outcomes) == {1, 2, 3, 4, None}


@every_route
async def test_a_cancelled_call_reaches_its_handler_and_frees_its_slot(kind, autojump_clock):
    async with open_route(kind) as route:
        for number in range(3):
            with trio.move_on_after(1):
                await route.ref.ask(Model.wait(number))
            await trio.sleep(1)
        expected = [f"{event} {number}" for number in range(3) for event in ("began", "cancelled")]
        assert await route.ref.ask(Model.read_log()) == expected


@pytest.mark.system
@pytest.mark.parametrize("kind", ["ref", "relay"])
async def test_calls_that_wait_for_a_slot_leave_credit_for_other_messages(kind, autojump_clock):
    async with open_route(kind) as route:
        ref, sent = route.ref, 0
        with trio.move_on_after(1):
            while True:
                await ref.send(Model.wait(sent))
                sent += 1
        assert 300 < sent < 5000
        with pytest.raises(MailboxFull):
            ref.tell(Model.wait(-1))
        async with trio.open_nursery() as nursery:
            outcomes = []
            for _ in range(1100):
                start_ask(nursery, ref, Model.wait(sent), outcomes)
            await trio.sleep(1)
            assert await ref.ask(Model.echo(0)) == 0
            await ask_in_order(nursery, ref, [Model.reset(), Model.echo(1)])
            assert await ref.ask(Model.read_log()) == ["began 0", "began 1", "echo 0"]
            await ref.ask(Model.open_gate())
        began = [f"began {number}" for number in [*range(2, sent), *[sent] * 1100]]
        assert (await ref.ask(Model.read_log()))[3:] == [*began, "reset", "echo 1"]
        assert outcomes == [sent] * 1100


@pytest.mark.parametrize("verb", ["ask", "send"])
async def test_calls_go_on_when_an_exclusive_message_is_cancelled_at_the_sender(verb, autojump_clock):
    async with open_route("ref") as route, trio.open_nursery() as nursery:
        for number in range(300):
            route.ref.tell(Model.wait(number))
        outcomes = await ask_in_order(nursery, route.ref, [Model.wait(0)] * 10)  # The last ones wait at the sender.

        async def give_up_a_reset():
            with trio.move_on_after(2):
                await getattr(route.ref, verb)(Model.reset())

        nursery.start_soon(give_up_a_reset)
        await trio.sleep(1)
        start_ask(nursery, route.ref, Model.echo(7), outcomes)
        await trio.sleep(0.5)
        assert outcomes == []
        await trio.sleep(1)
        assert outcomes == [7]
        route.ref.tell(Model.open_gate())


@pytest.mark.system
@pytest.mark.parametrize("event", ["drain", "reconnect"])
async def test_calls_that_wait_at_the_sender_survive(event, autojump_clock):
    async with open_route("ref") as route, trio.open_nursery() as nursery:
        outcomes = []
        for number in range(3000):
            start_ask(nursery, route.ref, Model.wait(number), outcomes)
        await trio.sleep(1)
        if event == "reconnect":
            route.cable.plug()
            await trio.sleep(1)
        await route.ref.ask(Model.open_gate())
        if event == "drain":
            await route.ref.drain()
    assert sorted(outcomes) == list(range(3000))


@pytest.mark.actor_system(unread_failures=Undeclared)
async def test_a_proxy_keeps_the_waiting_calls_through_a_crash(autojump_clock):
    async with open_route("proxy") as route, trio.open_nursery() as nursery:
        messages = [Model.wait(1), Model.wait(2), Model.wait(3), Model.reset(), Model.crash()]
        outcomes = await ask_in_order(nursery, route.ref, messages)
        await trio.sleep(5)
        assert [type(each) for each in outcomes] == [ActorCrashed] * 3
        assert await route.ref.ask(Model.read_log()) == ["began 3"]
        route.ref.tell(Model.open_gate())
    assert outcomes[3:] == [3, None]


async def test_a_proxy_fails_the_requests_of_a_broken_link_and_goes_on(autojump_clock):
    async with open_route("proxy") as route, trio.open_nursery() as nursery:
        outcomes = await ask_in_order(nursery, route.ref, [Model.wait(1), Model.wait(2), Model.wait(3)])
        route.cable.cut()
        await trio.sleep(0.1)
        route.cable.plug()
        await route.ref.ask(Model.open_gate())
    assert [type(each) for each in outcomes] == [DeliveryUnknown, DeliveryUnknown, int]


async def test_the_calls_of_a_proxy_count_as_its_load_and_show_in_dumps(autojump_clock):
    async with open_pair(b_grants={"a": ["spawn"]}) as pair:
        pair.b.allow(Model)
        pool = await pair.here.pool(pair.a.remote(Model, at="b"), size=2)
        busy, other = pool.members
        for ref, calls in (busy, 2), (other, 1):
            for number in range(calls):
                ref.tell(Model.wait(number))
        await trio.sleep(1)
        assert [await pool.ask(Model.read_log()) for _ in range(4)] == [["began 0"]] * 4
        busy.tell(Model.wait(2))
        await trio.sleep(1)
        (shown,) = (each for each in pair.here.dump().actors if each.path == busy.path)
        assert (shown.message, shown.queued) == ("Model.wait and 1 more", 1)
        for ref in pool.members:
            ref.tell(Model.open_gate())


@every_route
async def test_batches_fill_and_each_caller_gets_only_its_own_error(kind, autojump_clock):
    async with open_route(kind) as route:
        async with trio.open_nursery() as nursery:
            outcomes = await ask_in_order(nursery, route.ref, map(Model.double, [-2, -3, *range(28)]))
        listed, unlisted, *numbers = sorted(outcomes, key=lambda each: type(each).__name__)
        assert (type(listed), sorted(numbers)) == (InResults, list(range(0, 56, 2)))
        assert (type(unlisted), unlisted.kind) == (RemoteFailure, "Undeclared")
        assert await route.ref.ask(Model.read_log()) == ["batch of 10"] * 3


@every_route
async def test_exception_in_the_results_declares_every_class(kind, autojump_clock):
    async with open_route(kind) as route:
        route.ref.tell(Model.open_gate())
        with pytest.raises(Undeclared):
            await route.ref.ask(Model.store(-1))


@every_route
async def test_an_exclusive_message_ends_a_linger_and_plain_ones_still_pass(kind, autojump_clock):
    async with open_route(kind) as route:
        with trio.fail_after(5):
            async with trio.open_nursery() as nursery:
                await ask_in_order(nursery, route.ref, [Model.store(1), Model.reset(), Model.reset(), Model.echo(2)])
                assert await route.ref.ask(Model.read_log()) == ["stored 1"]
                route.ref.tell(Model.open_gate())
        assert await route.ref.ask(Model.read_log()) == ["stored 1", "reset", "reset", "echo 2"]


@pytest.mark.parametrize("method", [Model.double, Model.store])
async def test_the_drain_of_a_proxy_ends_a_linger(method, autojump_clock):
    async with open_route("proxy") as route, trio.open_nursery() as nursery:
        route.ref.tell(Model.open_gate())
        outcomes = await ask_in_order(nursery, route.ref, [method(0)] * 45)
        with trio.fail_after(5):
            await route.ref.drain()
    assert outcomes == [0] * 45


@pytest.mark.actor_system(unread_failures=Declared)
async def test_the_told_items_of_a_failed_batch_are_dead_letters_of_the_proxy(autojump_clock):
    async with open_route("proxy") as route:
        for number in range(99):
            route.ref.tell(Model.double(-1 if number % 10 == 0 else number))
        with trio.fail_after(0.5), pytest.raises(Declared):
            await route.ref.ask(Model.double(1))
        assert [each.reason for each in route.system.dead_letters.recent] == ["crashed"] * 99
        assert route.ref.generation == 1


@every_route
@pytest.mark.parametrize("call", [Model.two_steps, Model.two_concurrent_steps])
async def test_a_half_done_handler_finishes_unless_a_request_behind_it_would_time_out(kind, call, autojump_clock):
    async with open_route(kind) as route:
        for seconds in (1, 60):
            with pytest.raises(trio.TooSlowError):
                await route.ref.ask(call(seconds), timeout=0.5)
            await trio.sleep(1)
        assert await route.ref.ask(Model.read_log(), timeout=2) == ["first", "second", "first"]
