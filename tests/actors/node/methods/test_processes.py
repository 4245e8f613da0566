"""The behavior of streams and calls that is specific to child processes."""

import os
import signal

import pytest
import trio

from actors import ActorCrashed
from actors.node import ProcessDied, ProcessOverran, RemoteFailure
from actors.testing import eventually

from ._actors import Declared, InResults, Model, open_route, read_all, start_ask
from .test_calls import ask_in_order

pytestmark = pytest.mark.system


async def test_a_child_streams_overlaps_and_batches():
    async with open_route("process") as route:
        ref, got, sizes = route.ref, [], [1, 700_000, 2] * 10
        with pytest.raises(Declared):
            await read_all(ref, Model.blobs(sizes, fails=True), got)
        assert [len(item) for item in got] == sizes
        async with ref.stream(Model.follow()) as items:
            await anext(items)
            await route.system.wait_idle()
        async with ref.stream(Model.shielded()) as items:
            await anext(items)
        assert (await ref.ask(Model.read_log()))[-2:] == ["finally", "finished"]
        async with trio.open_nursery() as nursery:
            outcomes = await ask_in_order(nursery, ref, map(Model.double, [-2, -3, *range(8)]))
        assert {type(each) for each in outcomes} == {InResults, RemoteFailure, int}


@pytest.mark.actor_system(unread_failures=ProcessDied)
async def test_the_death_of_a_child_fails_what_it_had_begun_and_keeps_the_rest():
    async with open_route("process") as route, trio.open_nursery() as nursery:
        ref = route.ref
        outcomes = await ask_in_order(nursery, ref, map(Model.wait, [1, 2, 3]))
        async with ref.stream(Model.blobs([1] * 100)) as items:
            await anext(items)
            os.kill(await ref.ask(Model.get_pid()), signal.SIGKILL)
            with pytest.raises(ActorCrashed) as caught:
                async for _ in items:
                    pass
        assert isinstance(caught.value.cause, ProcessDied)
        await ref.ask(Model.open_gate())
        assert await ref.ask(Model.read_log()) == ["began 3"]
    assert [type(each) for each in outcomes] == [ActorCrashed, ActorCrashed, int]


async def test_a_slow_cancelled_call_does_not_keep_the_slots_of_others():
    async with open_route("process") as route:
        with trio.move_on_after(0.2):
            await route.ref.ask(Model.stubborn(1000))
        for number in range(4):
            with trio.move_on_after(0.05):
                await route.ref.ask(Model.wait(number))
        route.ref.tell(Model.open_gate())
        assert await route.ref.ask(Model.wait(4), timeout=30) == 4
        await route.ref.kill()


@pytest.mark.actor_system(unread_failures=ProcessOverran)
@pytest.mark.parametrize("blocks", [False, True])
async def test_a_cancelled_call_that_overruns_ends_its_process(blocks):
    async with open_route("process", overrun=0.2) as route, trio.open_nursery() as nursery:
        outcomes = []
        start_ask(nursery, route.ref, Model.wait(1), outcomes)
        await route.ref.ask(Model.echo(0))
        with trio.move_on_after(0.5):
            await route.ref.ask(Model.stubborn(0 if blocks else 1000, blocks=blocks))
        await eventually(lambda: outcomes, within=30)
        assert isinstance(outcomes[0].cause, ProcessOverran)
