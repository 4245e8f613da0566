"""Disconnects, stalls, slow readers and the connection limit do not affect other clients."""

import errno
import socket
from collections import Counter

import pytest
import trio
from trio.testing import lockstep_stream_pair, memory_stream_pair, wait_all_tasks_blocked

from actors import System
from actors.testing import simulated
from actors.tubes import Connect, GetAddresses, TubeClient, TubeDisconnected, TubeJob, TubeJobTooBig, TubeNotFound
from tests._scale import scaled

from ._servers import Served, outcome, serving, waiting


async def watching(served: Served, tubes: list[str]) -> tuple[TubeClient, trio.StapledStream]:
    """Return a client that watches only these tubes, and its stream."""
    ours, theirs = memory_stream_pair()
    client = await served.connect(ours, theirs)
    for tube in tubes:
        await client.watch(tube)
    await client.ignore("default")
    return client, ours


# -- disconnection


@pytest.mark.parametrize("count", [1, 3])
async def test_half_close_times_out_a_waiting_reserve(served: Served, count: int) -> None:
    client, stream = await watching(served, served.apart(count))
    async with waiting(client.exchange(b"reserve\r\nlist-tube-used\r\n", 2)) as wait:
        await stream.send_eof()
    assert wait.result == [b"TIMED_OUT\r\n", b"USING default\r\n"]
    assert await outcome(client.exchange(b"", 1)) is TubeDisconnected
    served.check_idle()


async def test_commands_sent_before_half_close_are_answered(served: Served) -> None:
    client, stream = await watching(served, served.apart(2))
    async with waiting(client.exchange(b"put 0 0 9 1\r\nx\r\nstats-job 7\r\nreserve\r\nlist-tube-used\r\n", 4)) as wait:
        await stream.send_eof()
    assert wait.result == [b"INSERTED 1\r\n", b"NOT_FOUND\r\n", b"TIMED_OUT\r\n", b"USING default\r\n"]
    assert await outcome(client.exchange(b"", 1)) is TubeDisconnected


async def test_quit_discards_later_commands(served: Served) -> None:
    client, other = await served.connect(), await served.connect()
    async with waiting(client.exchange(b"put 0 0 9 1\r\na\r\nquit\r\nput 0 0 9 1\r\nb\r\n", 2)) as wait:
        pass
    assert wait.result is TubeDisconnected
    assert (await other.stats())["total-jobs"] == 1


async def test_disconnect_requeues_jobs_without_changing_counters(served: Served) -> None:
    tubes = served.apart(3)
    producer = await served.connect()
    client, _ = await watching(served, tubes)
    for tube in tubes:
        await producer.use(tube)
        await producer.put(b"", ttr=3600)
        await client.reserve()
    async with waiting(producer.reserve_job(2)) as wait:
        pass
    assert wait.result is TubeNotFound
    await client.aclose()
    await wait_all_tasks_blocked()
    for number in (1, 2, 3):
        figures = await producer.stats_job(number)
        assert (figures["state"], figures["reserves"], figures["releases"], figures["timeouts"]) == ("ready", 1, 0, 0)


@pytest.mark.row("tubes:H6")
@pytest.mark.parametrize("count", [1, 3])
async def test_a_client_that_vanishes_while_it_waits_gets_no_job(served: Served, count: int) -> None:
    tubes = served.apart(count)
    gone, _ = await watching(served, tubes)
    await gone.exchange(b"reserve\r\n", 0)
    await wait_all_tasks_blocked()
    await gone.aclose()
    await wait_all_tasks_blocked()
    producer = await served.connect()
    for number, tube in enumerate(tubes, 1):
        await producer.use(tube)
        await producer.put(b"")
        figures = await producer.stats_job(number)
        assert (figures["state"], figures["reserves"]) == ("ready", 0)
    assert (await producer.stats())["current-waiting"] == 0


@pytest.mark.row("tubes:H6")
@pytest.mark.parametrize("slots", [1, 4])
@pytest.mark.parametrize("count", [1, 3])
@pytest.mark.parametrize("is_half", [True, False], ids=["half", "whole"])
@simulated(examples=scaled(1, 3))
async def test_put_racing_with_a_disconnect_is_not_lost(system: System, slots: int, count: int, is_half: bool) -> None:
    async with serving(system, slots) as served:
        tubes = served.apart(count)
        producers = [await served.connect() for _ in tubes]
        for producer, tube in zip(producers, tubes, strict=True):
            await producer.use(tube)
        for turns in range(8):
            await _end_while_jobs_come(served, tubes, producers, turns, is_half)


async def _end_while_jobs_come(
    served: Served, tubes: list[str], producers: list[TubeClient], turns: int, is_half: bool
) -> None:
    client, stream = await watching(served, tubes)
    await client.exchange(b"reserve\r\n", 0)
    await wait_all_tasks_blocked()
    ids: list[int] = []

    async def put(producer: TubeClient) -> None:
        ids.append(await producer.put(b"", ttr=3600))

    async with trio.open_nursery() as nursery:
        for producer in producers:
            nursery.start_soon(put, producer)
        for _ in range(turns):
            await trio.lowlevel.checkpoint()
        await (stream.send_eof() if is_half else stream.aclose())
    if is_half:
        (reply,) = await client.exchange(b"", 1)
        assert await outcome(client.exchange(b"", 1)) is TubeDisconnected
        reserves = [(await producers[0].stats_job(number))["reserves"] for number in ids]
        assert sum(map(int, reserves)) == reply.startswith(b"RESERVED ")
        assert reply == b"TIMED_OUT\r\n" or reply.startswith(b"RESERVED ")
    await wait_all_tasks_blocked()
    served.check()
    assert served.jobs() == dict.fromkeys(ids, "ready")
    assert served.state.counters.waiting == 0
    for number in ids:
        await producers[0].delete(number)


# -- many clients


async def test_a_thousand_clients_wait_and_each_job_wakes_one(served: Served) -> None:
    one, two = served.apart(2)
    producer = await served.connect()
    streams: list[trio.abc.Stream] = []
    clients = scaled(100, 1000)
    for _ in range(clients):
        ours, theirs = memory_stream_pair()
        await served.ref.ask(Connect(theirs))
        await ours.send_all(f"watch {one}\r\nwatch {two}\r\nreserve-with-timeout 60\r\n".encode())
        streams.append(ours)
        if len(streams) % 100 == 0:
            await wait_all_tasks_blocked()
    assert (await producer.stats())["current-waiting"] == clients
    for number in range(10):
        await producer.use((one, two)[number % 2])
        await producer.put(b"", ttr=1000)
        await wait_all_tasks_blocked()
        assert (await producer.stats())["current-waiting"] == clients - 1 - number
    await trio.sleep(61)
    answers = [bytes(await stream.receive_some()).removeprefix(b"WATCHING 2\r\nWATCHING 3\r\n") for stream in streams]
    assert Counter(answers) == {
        b"TIMED_OUT\r\n": clients - 10,
        **{b"RESERVED %d 0\r\n\r\n" % job: 1 for job in range(1, 11)},
    }
    for stream in streams:
        await stream.aclose()
    await producer.aclose()
    await wait_all_tasks_blocked()
    served.check_idle()


async def test_clients_wait_at_the_connection_limit(actor_system: System, slots: int) -> None:
    async with serving(actor_system, slots, max_connections=2) as served:
        first, _ = await served.connect(), await served.connect()
        async with waiting(served.connect()) as wait:
            await trio.sleep(5)
            assert not wait.is_over
            assert await first.put(b"") == 1
            await first.aclose()
        assert await wait.result.peek(1) == TubeJob(1, b"")


async def test_shutdown_is_prompt_at_the_connection_limit(actor_system: System, slots: int) -> None:
    async with serving(actor_system, slots, max_connections=1) as served:
        client = await served.connect()
        async with waiting(served.connect()) as wait:
            start = trio.current_time()
            await served.ref.stop()
            assert trio.current_time() - start < 1
        assert isinstance(wait.result, type)
        assert await outcome(client.reserve()) is TubeDisconnected


# -- stalled and misbehaving clients


@pytest.mark.row("tubes:H15")
async def test_slow_reader_does_not_block_other_clients(served: Served) -> None:
    """Backpressure: the session executes no more commands until the client reads."""
    tube = served.apart(1)[0]
    slow, other = await served.connect(*lockstep_stream_pair()), await served.connect()
    body = bytes(60_000)
    await other.use(tube)
    await other.watch(tube)
    for _ in range(3):
        await other.put(body, ttr=10)
    peeks = scaled(200, 2000)
    await slow.exchange(b"reserve-job 1\r\n" + peeks * b"peek 2\r\n", 0)
    await wait_all_tasks_blocked()
    assert any(served.state.counters.commands.values())
    counted = sum(served.state.counters.commands.values())
    for _ in range(20):
        assert (await other.reserve()).id == 2
        await other.release(2)
    assert (await other.stats_job(1))["state"] == "reserved"
    await trio.sleep(11)  # the TTR runs although the client has not read the reply
    assert (await other.stats_job(1))["timeouts"] == 1
    assert sum(served.state.counters.commands.values()) < counted + 50

    replies = await slow.exchange(b"list-tube-used\r\n", peeks + 2)
    assert replies[0] == b"RESERVED 1 60000\r\n" + body + b"\r\n"
    assert replies[1:-1] == [b"FOUND 2 60000\r\n" + body + b"\r\n"] * peeks
    assert replies[-1] == b"USING default\r\n"


async def test_stalled_job_body_times_out(actor_system: System, slots: int) -> None:
    async with serving(actor_system, slots, stall_timeout=10) as served:
        slow, stalled, idle = [await served.connect() for _ in range(3)]
        start = trio.current_time()
        async with waiting(stalled.exchange(b"put 0 0 9 100\r\nhalf of it", 1)) as wait:
            await slow.exchange(b"put 0 0 9 5\r\n", 0)
            for _ in range(4):
                await trio.sleep(9)  # each byte restarts the stall timeout
                await slow.exchange(b"x", 0)
        assert wait.result is TubeDisconnected
        assert await slow.exchange(b"x\r\n", 1) == [b"INSERTED 1\r\n"]
        assert trio.current_time() - start == pytest.approx(36)
        await trio.sleep(86400)
        assert await idle.peek(1) == TubeJob(1, b"xxxxx")
        assert (await idle.stats())["current-producers"] == 1


async def test_oversized_job_is_discarded_and_parsing_continues(served: Served) -> None:
    client = await served.connect()
    assert await outcome(client.put(bytes(65536))) is TubeJobTooBig
    assert await client.put(bytes(65535)) == 1
    replies = await client.exchange(b"put 0 0 1 200000\r\n" + bytes(200_002) + b"list-tube-used\r\n", 2)
    assert replies == [b"JOB_TOO_BIG\r\n", b"USING default\r\n"]


@pytest.mark.row("tubes:H15")
async def test_protocol_errors_do_not_affect_other_clients(served: Served) -> None:
    client, other = await served.connect(), await served.connect()
    nonsense = (
        b"ignore nosuch",
        b"\0",
        b"put",
        b"put a b c d",
        b"reserve-job",
        b"delete 0",
        b"use -x",
        b"x" * 5000,
        b"",
    )
    replies = await client.exchange(b"".join(line + b"\r\n" for line in nonsense), len(nonsense))
    assert [reply.split()[0] for reply in replies] == [
        b"WATCHING", b"BAD_FORMAT", b"UNKNOWN_COMMAND", b"BAD_FORMAT", b"BAD_FORMAT", b"NOT_FOUND", b"BAD_FORMAT",
        b"BAD_FORMAT", b"UNKNOWN_COMMAND",
    ]  # fmt: skip
    assert await client.put(b"still here") == 1
    assert await other.reserve() == TubeJob(1, b"still here")


# -- sockets


class ExhaustedListener(socket.socket):
    """A listener whose first three accepts run out of file descriptors."""

    failures = 0

    def accept(self) -> tuple[socket.socket, object]:
        if self.failures < 3:
            self.failures += 1
            raise OSError(errno.EMFILE, "too many open files")
        return super().accept()


@pytest.mark.row("tubes:H15")
@pytest.mark.actor_system(real_clock=True)
async def test_accept_recovers_from_file_descriptor_exhaustion(actor_system: System, slots: int) -> None:
    with ExhaustedListener(socket.AF_INET) as listener:
        listener.bind(("127.0.0.1", 0))
        listener.listen()
        async with serving(actor_system, slots, listeners=(listener,)) as served:
            early = await served.connect()
            (address,) = await served.ref.ask(GetAddresses())
            async with await TubeClient.connect(address) as client:
                assert await client.put(b"") == 1
            assert listener.failures == 3
            assert await early.peek(1) == TubeJob(1, b"")
