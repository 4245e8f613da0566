"""Streams through remote refs, `Node.remote` and relays."""

from functools import partial

import pytest
import trio

from actors import ActorCrashed, AskCycle
from actors.node import DeliveryUnknown, NotSerializable, RemoteFailure
from tests._scale import scaled
from tests.actors.node._pair import open_pair
from transport._framing._frame import Frame, Operation
from transport.link import LinkSettings
from transport.link._outbox import Lane

from ._actors import ROUTES, Declared, Model, Undeclared, open_route, read_all, start_ask

every_route = pytest.mark.parametrize("kind", ROUTES)


@every_route
async def test_a_generator_resumes_only_for_the_next_item_and_ends_before_the_next_message(kind, autojump_clock):
    async with open_route(kind) as route:
        async with route.ref.stream(Model.count(10)) as items:
            assert [await anext(items), await anext(items)] == [0, 1]
            await trio.sleep(1)
        assert await route.ref.ask(Model.read_log()) == ["made 0", "made 1", "finally"]
        async with route.ref.stream(Model.follow()) as items:
            await anext(items)
        assert (await route.ref.ask(Model.read_log()))[3:] == ["finally"]


@every_route
async def test_no_item_or_error_overtakes_a_large_item(kind, autojump_clock):
    sizes, got = [1, 300_000, 2, 20_000, 3, 0, 700_000], []
    async with open_route(kind) as route:
        with pytest.raises(Declared, match="after the items"):
            await read_all(route.ref, Model.blobs(sizes, fails=True), got)
        await read_all(route.ref, Model.blobs(sizes), got)
    assert [len(item) for item in got] == 2 * sizes


@every_route
@pytest.mark.parametrize(("size", "most"), [(1, 17), (300_000, 3)])
async def test_a_generator_runs_ahead_by_a_limited_number_of_items_and_bytes(kind, size, most, autojump_clock):
    async with open_route(kind) as route, route.ref.stream(Model.blobs([size] * 100)) as items:
        await anext(items)
        await trio.sleep(1)
        assert 1 < len(await route.ref.ask(Model.read_log())) <= most


@every_route
@pytest.mark.actor_system(unread_failures=Undeclared)
async def test_a_stream_that_crashes_is_not_repeated(kind, autojump_clock):
    async with open_route(kind) as route:
        got = []
        with pytest.raises(ActorCrashed, match="Undeclared"):
            await read_all(route.ref, Model.count(2, "crash"), got)
        assert got == [0, 1]
        assert await route.ref.ask(Model.read_log()) == []


@every_route
async def test_an_abandoned_shielded_stream_finishes(kind, autojump_clock):
    async with open_route(kind) as route:
        async with route.ref.stream(Model.shielded()) as items:
            await anext(items)
        assert await route.ref.ask(Model.read_log()) == ["finished"]


@every_route
async def test_an_item_that_cannot_be_sent_fails_and_cancels_its_stream(kind, autojump_clock):
    async with open_route(kind) as route:
        got = []
        with pytest.raises(NotSerializable):
            await read_all(route.ref, Model.unsendable(), got)
        assert (got, await route.ref.ask(Model.read_log())) == ([1], ["finally"])


@every_route
async def test_a_streaming_message_cannot_be_asked_or_told(kind, autojump_clock):
    async with open_route(kind) as route:
        with pytest.raises(TypeError, match=r"ref\.stream"):
            await route.ref.ask(Model.count(1))
        with pytest.raises(TypeError, match=r"ref\.stream"):
            route.ref.tell(Model.count(1))


@every_route
@pytest.mark.parametrize("is_handover", [False, True])
async def test_a_stream_fails_with_its_link_and_the_ref_goes_on(kind, is_handover, autojump_clock):
    async with open_route(kind) as route:
        async with route.ref.stream(Model.count(10)) as items:
            assert await anext(items) == 0
            if not is_handover:
                route.cable.cut()
                await trio.sleep(0.1)
            route.cable.plug()
            await trio.sleep(1)
            with pytest.raises(DeliveryUnknown):
                await anext(items)
        assert await route.ref.ask(Model.read_log()) == ["made 0", "finally"]


@every_route
@pytest.mark.parametrize(("first", "others"), [(0, 0), (1, 0), (1, 299), (1, 400)])
async def test_a_consumer_behind_an_exclusive_call_gets_ask_cycle(kind, first, others, autojump_clock):
    async with open_route(kind) as route, trio.open_nursery() as nursery:
        ref, outcomes, go = route.ref, [], trio.Event()

        async def reset():
            await go.wait()
            start_ask(nursery, ref, Model.reset(), outcomes)
            await trio.sleep(0.1)
            for number in range(others):  # They fill the queue behind the barrier, and then wait at their sender.
                start_ask(nursery, ref, Model.echo(number), outcomes)

        nursery.start_soon(reset)
        async with ref.stream(Model.follow(first)):
            await trio.sleep(1)
            go.set()
            await trio.sleep(1)
            with pytest.raises(AskCycle, match=r"exclusive method, and so for Model\.follow"):
                await ref.ask(Model.echo(1))
            with pytest.raises(AskCycle, match="Send it after that stream"):
                await read_all(ref, Model.follow(), [])
            assert await ref.ask(Model.read_log()) == []
        await trio.sleep(1)
        log = await ref.ask(Model.read_log())
        assert (set(outcomes), log[:2], len(log)) == ({None, *range(others)}, ["finally", "reset"], 2 + others)


@every_route
async def test_a_stream_that_has_left_the_barrier_is_no_deadlock(kind, autojump_clock):
    async with open_route(kind) as route, trio.open_nursery() as nursery:
        ref, go = route.ref, trio.Event()

        async def give_up_a_reset():
            await go.wait()
            with trio.move_on_after(2):
                await ref.ask(Model.reset())
            await trio.sleep(5)
            ref.tell(Model.open_gate())

        nursery.start_soon(give_up_a_reset)
        start_ask(nursery, ref, Model.wait(1), [])
        await trio.sleep(1)
        go.set()
        await trio.sleep(1)
        async with ref.stream(Model.follow(0)) as one, ref.stream(Model.follow(0)) as other:
            await trio.sleep(2)
            assert [await anext(other), await anext(one)] == [0, 0]


async def test_wait_idle_ignores_a_subscription_behind_a_proxy(autojump_clock):
    async with open_route("proxy") as route, route.ref.stream(Model.follow()) as items:
        await anext(items)
        with trio.fail_after(1):
            await route.system.wait_idle()


async def test_a_router_streams_from_the_members_of_a_remote_group(autojump_clock):
    async with open_pair() as pair:
        members = [await pair.there.spawn(Model) for _ in range(2)]
        for member in members:
            pair.b.group("models", Model).join(member)
        router, got = pair.a.group("models", Model).round_robin(), []
        await trio.sleep(1)
        for _ in members:
            await read_all(router, Model.count(2), got)
        assert got == [0, 1, 0, 1]
        assert [await each.ask(Model.read_log()) for each in members] == [["made 0", "made 1", "finally"]] * 2


SMALL_QUEUES = LinkSettings(control_queue=20_000, bulk_queue=20_000)


@pytest.mark.parametrize("sizes", [[20_000] * 3, [1000] * 20], ids=["large", "small"])
async def test_hundreds_of_streams_share_a_congested_link(sizes, autojump_clock):
    async with open_pair(plugged=False, links=SMALL_QUEUES) as pair:
        pair.cable.plug(max_delay=0.01)
        pair.b.export(await pair.there.spawn(Model), "model")
        ref, streams = await pair.find("model", Model), [[] for _ in range(scaled(100, 400))]
        async with trio.open_nursery() as nursery:
            for got in streams:
                nursery.start_soon(read_all, ref, Model.blobs(sizes), got)
        assert all([len(item) for item in got] == sizes for got in streams)


async def test_the_exit_of_an_actor_follows_the_items_that_wait_for_the_link(autojump_clock):
    async with open_route("proxy", links=SMALL_QUEUES) as route, route.ref.stream(Model.blobs([20_000] * 10)) as items:
        await route.ref.drain()
        assert len([item async for item in items]) == 10


def link_of(node, peer):
    """Return a node's link, on which a test sends what a faulty peer might."""
    return node.home_.sessions[peer].link


FIRST_STREAM = 1 << 61 | 2
"""The ID of the request that follows the `find`."""


@pytest.mark.parametrize("is_marked", [False, True])
async def test_a_stream_fails_if_its_peer_does_not_wait_for_the_reader(is_marked, autojump_clock):
    async with open_pair() as pair:
        pair.b.export(await pair.there.spawn(Model), "model")
        ref = await pair.find("model", Model)
        async with ref.stream(Model.follow(0)) as items:
            await trio.sleep(1)
            for _ in range(40):  # The body is not part of an `int`, but counts.
                item = Frame(Operation.ITEM, FIRST_STREAM, int(is_marked), meta=b"\x07", body=bytes(1 << 20))
                link_of(pair.b, "a").press(item, Lane.BULK)
            await trio.sleep(1)
            got = []
            with pytest.raises(RemoteFailure, match="16 MiB of items without waiting"):
                while True:
                    got.append(await anext(items))
        assert 10 < len(got) < 20
        assert await ref.ask(Model.read_log()) == ["finally"]


async def test_acknowledgments_of_unsent_items_do_not_resume_a_generator(autojump_clock):
    async with open_pair(links=SMALL_QUEUES) as pair:
        pair.b.export(model := await pair.there.spawn(Model), "model")
        ref = await pair.find("model", Model)
        async with ref.stream(Model.blobs([1 << 20] * 100)):
            stalled = pair.cable.streams[1].send_stream
            deliver, stalled.send_all_hook = stalled.send_all_hook, partial(trio.sleep, 1)
            for _ in range(100):
                link_of(pair.a, "b").press(Frame(Operation.MORE, FIRST_STREAM))
                await trio.sleep(0.01)
            assert len(await model.ask(Model.read_log())) <= 3
            stalled.send_all_hook = deliver
