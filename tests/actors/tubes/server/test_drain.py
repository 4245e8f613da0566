"""In drain mode, the server refuses new jobs and still delivers existing ones."""

import pytest
import trio

from actors import System
from actors.testing import FaultPlan, simulated
from actors.tubes import TubeClient, TubeDisconnected, TubeDraining, TubeJob, TubeJobTooBig
from tests._scale import scaled

from ._servers import CrashingConnect, Served, outcome, serving, waiting


@pytest.mark.row("tubes:H12")
async def test_only_new_jobs_are_refused(served: Served) -> None:
    one, two = served.apart(2)
    client = await served.connect()
    await client.use(one)
    await client.put(b"old")
    assert (await client.stats())["draining"] == "false"
    await served.drain()

    late = await served.connect()
    for producer in (client, late):
        await producer.use(two)
        assert (await producer.stats())["draining"] == "true"
        assert await outcome(producer.put(b"new")) is TubeDraining
        assert await outcome(producer.put(bytes(70_000))) is TubeJobTooBig
        assert await producer.exchange(b"put 0 0 9 2\r\nabcd", 1) == [b"EXPECTED_CRLF\r\n"]
    await late.watch(one)
    assert await late.reserve() == TubeJob(1, b"old")
    await late.release(1)
    await client.delete(1)
    figures = await client.stats()
    assert (figures["total-jobs"], figures["cmd-put"]) == (1, 7)


@pytest.mark.row("tubes:H12")
async def test_put_queued_before_drain_is_refused(served: Served) -> None:
    one, two = served.apart(2)
    client, other = await served.connect(), await served.connect()
    await client.watch(one)
    await client.watch(two)
    async with waiting(client.exchange(b"reserve-with-timeout 5\r\nput 0 0 9 1\r\nx\r\n", 2)) as wait:
        await served.drain()
        assert (await other.stats())["draining"] == "true"
    assert wait.result == [b"TIMED_OUT\r\n", b"DRAINING\r\n"]


@pytest.mark.row("tubes:H12")
@pytest.mark.parametrize("slots", [1, 4])
@pytest.mark.parametrize("is_slow", [False, True], ids=["quick", "slow"])
@simulated(examples=scaled(1, 3))
async def test_no_put_succeeds_after_draining_is_visible(system: System, slots: int, is_slow: bool) -> None:
    async with serving(system, slots, owners=FaultPlan(1, delay=0.5, longest=0.05) if is_slow else None) as served:
        has_seen = False
        answers: list[object] = []

        async def put(tube: str) -> None:
            client = await served.connect()
            await client.use(tube)
            answer: object = None
            while answer is not TubeDraining:
                answer = await outcome(client.put(b""))
                answers.append(answer)
                assert answer is TubeDraining or not has_seen
                await trio.sleep(0.01)

        async def look(client: TubeClient) -> None:
            nonlocal has_seen
            while not has_seen:
                await trio.sleep(0.005)
                has_seen = (await client.stats())["draining"] == "true"

        async with trio.open_nursery() as nursery:
            for tube in 2 * served.apart(5):
                nursery.start_soon(put, tube)
            for _ in range(3):
                nursery.start_soon(look, await served.connect())
            await trio.sleep(scaled(0.15, 0.6))
            await served.drain()
        assert len(answers) > 10
        assert served.jobs().keys() == {answer for answer in answers if isinstance(answer, int)}


@pytest.mark.row("tubes:H12")
async def test_a_frontend_that_starts_later_drains_too(actor_system: System, slots: int) -> None:
    async with serving(actor_system, slots, frontends=FaultPlan(0, crash=1, only=(CrashingConnect,))) as served:
        client = await served.connect()
        await served.drain()
        await outcome(served.ref.ask(CrashingConnect(trio.testing.memory_stream_pair()[0])))
        assert await outcome(client.put(b"")) is TubeDisconnected
        assert await outcome((await served.connect()).put(b"")) is TubeDraining
