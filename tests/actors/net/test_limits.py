"""Each limit ends only the connection that reaches it, with a log line that names it."""

import errno
import re
from datetime import timedelta

import pytest
import trio
import trio.testing

from actors import Group, Mailbox, Topic
from actors.net import listen
from actors.testing import eventually
from lifecycle import Budget
from tests.actors.net._clients import Echo, assert_served, connect, connect_unbuffered, expect, read_all, warnings_of


@pytest.mark.parametrize("pieces", [[b"123456789\n1234567890\n"], [b"123456789", b"\n1234567890"]])
async def test_frame_may_have_max_frame_bytes_with_its_delimiter(system, caplog, pieces):
    client = connect(await listen(system, [], Echo, max_frame=10, name="chat"))
    for piece in pieces:
        await client.send_all(piece)
        await trio.sleep(0.1)
    assert await read_all(client) == b"123456789\n"
    (warning,) = warnings_of(caplog)
    assert warning.startswith("actor /chat disconnected a client: it sent a frame longer than max_frame=10 bytes.")


async def test_client_that_never_stops_sending_is_closed_within_the_write_timeout(system):
    client = connect_unbuffered(await listen(system, [], Echo, max_frame=10, write_timeout=4))
    with pytest.raises(trio.BrokenResourceError):
        while True:
            await client.send_all(b"x" * 100)
            await trio.sleep(0.3)
    assert 4 <= trio.current_time() < 4.5


async def test_frames_and_output_restart_the_idle_timeout_but_single_bytes_do_not(system, caplog):
    class Silent(Echo):
        async def received(self, line):
            pass

    client = connect(await listen(system, [], Silent, refs := [], idle_timeout=timedelta(minutes=1)))
    await trio.sleep(50)
    await client.send_all(b"frame\n")
    await trio.sleep(50)
    refs[0].tell(b"push")
    await trio.sleep(50)
    await client.send_all(b"x")
    assert await read_all(client) == b"push"
    assert trio.current_time() == 160
    assert "idle_timeout=60 s" in warnings_of(caplog)[0]


async def test_slow_handler_does_not_make_its_client_idle(system):
    class Slow(Echo):
        async def received(self, line):
            await trio.sleep(10.5)
            await super().received(line)

    client = connect(await listen(system, [], Slow, idle_timeout=3))
    await assert_served(client)
    await assert_served(client)


async def test_idle_timeout_can_be_disabled(system):
    client = connect(await listen(system, [], Echo, idle_timeout=None))
    await trio.sleep(80_000)
    await assert_served(client)


async def test_client_that_stops_reading_is_disconnected_and_delays_no_other(system, caplog):
    server = await listen(system, [], Echo, refs := [], write_timeout=2.5)
    stalled, other = connect_unbuffered(server), connect(server)
    await assert_served(stalled)
    await trio.sleep(1)
    await stalled.send_all(b"unread\n")
    await assert_served(other)
    await trio.sleep(2.4)
    assert [ref.alive for ref in refs] == [True, True]
    await trio.sleep(0.2)
    assert sorted(ref.alive for ref in refs) == [False, True]
    await read_all(stalled)
    assert "write_timeout=2.5 s" in warnings_of(caplog)[0]


async def test_large_answer_may_take_longer_than_the_timeouts(system):
    client = connect_unbuffered(await listen(system, [], Echo, refs := [], write_timeout=2, idle_timeout=1))
    await eventually(lambda: refs)
    refs[0].tell(b"x" * 65536 * 10)
    refs[0].tell(b"end")
    for _ in range(10):
        await trio.sleep(1.5)
        await expect(client, b"x" * 65536)
    await expect(client, b"end")


@pytest.mark.parametrize("route", ["tell", "group", "topic"])
async def test_push_that_does_not_fit_disconnects_at_once_and_leaves_no_gap(system, caplog, route):
    class Small(Echo):
        mailbox = Mailbox(limit=5)

    server = await listen(system, [], Small, refs := [])
    slow = connect_unbuffered(server)
    await eventually(lambda: refs)
    fast, group, topic = connect(server), Group("all"), Topic("all")
    await eventually(lambda: len(refs) == 2)
    for ref in refs:
        group.join(ref)
        topic.subscribe(ref)
    push = {"tell": lambda data: [ref.tell(data) for ref in refs], "group": group.broadcast, "topic": topic.publish}
    pushes = [bytes([number]) * 40_000 for number in range(20)]
    for data in pushes:
        push[route](data)
        await trio.testing.wait_all_tasks_blocked()
    assert [ref.alive for ref in refs] == [False, True]
    await expect(fast, b"".join(pushes))
    assert b"".join(pushes).startswith(await read_all(slow))
    (warning,) = warnings_of(caplog)
    assert "mailbox (limit=5)" in warning


class Budgeted(Echo):
    mailbox = Mailbox(budget=Budget.root("pushes", bytes=100_000), size=len)


async def test_budget_limits_the_queued_bytes_of_each_connection_separately(system, caplog):
    server = await listen(system, [], Budgeted, refs := [])
    connect_unbuffered(server)
    await eventually(lambda: refs)
    fast = connect(server)
    await assert_served(fast)
    for size in (70_000, 50_000, 50_000):  # One fills the output, and the others use up the slow client's budget.
        refs[0].tell(b"x" * size)
        await trio.testing.wait_all_tasks_blocked()
    refs[1].tell(b"y" * 100_000)
    await expect(fast, b"y" * 100_000)
    assert refs[0].alive
    refs[0].tell(b"x")
    await trio.testing.wait_all_tasks_blocked()
    assert [ref.alive for ref in refs] == [False, True]
    assert "mailbox (limit=1000, budget bytes=100000)" in warnings_of(caplog)[0]


async def test_push_that_exceeds_the_whole_budget_disconnects_an_idle_client(system):
    client = connect(await listen(system, [], Budgeted, refs := []))
    await assert_served(client)
    refs[0].tell(b"x" * 100_001)
    assert await read_all(client) == b""
    assert trio.current_time() == 0


@pytest.mark.parametrize(
    ("size", "problem"), [(lambda push: push.size, "raised AttributeError"), (str, "returned str")]
)
@pytest.mark.actor_system(unread_failures=AttributeError)
async def test_size_function_that_fails_is_logged_once_for_all_connections(system, caplog, size, problem):
    class Unsized(Echo):
        mailbox = Mailbox(budget=Budget.root("pushes", bytes=100), size=size)

    server = await listen(system, [], Unsized, refs := [])
    for _ in range(3):
        await assert_served(client := connect(server))
        refs[-1].tell(b"push")
        await expect(client, b"push")
    (warning,) = warnings_of(caplog)
    assert re.search(f"size function of its mailbox {problem}.* of type bytes", warning)


async def test_client_beyond_max_connections_is_closed_until_another_leaves(system, caplog):
    server = await listen(system, [], Echo, max_connections=2)
    first, second = connect(server), connect(server)
    await assert_served(first)
    assert await read_all(connect(server)) == b""
    await assert_served(second)
    await first.aclose()
    await trio.testing.wait_all_tasks_blocked()
    await assert_served(connect(server))
    assert "max_connections=2" in warnings_of(caplog)[0]


async def test_many_bad_clients_cause_one_warning_for_each_limit_in_30_seconds(system, caplog):
    server = await listen(system, [], Echo, max_frame=10, idle_timeout=5)
    for _ in range(2):
        for _ in range(10):
            connect(server)
            await connect(server).send_all(b"x" * 11)
        await trio.sleep(30)
    found = [(record.cause, record.suppressed) for record in caplog.records if record.levelname == "WARNING"]
    assert found == [("max_frame", 0), ("idle_timeout", 0), ("max_frame", 9), ("idle_timeout", 9)]


async def test_accept_errors_are_retried_and_disturb_no_client(system, caplog):
    class Exhausted(trio.abc.Listener):
        async def accept(self):
            if trio.current_time() < 100:
                raise OSError(errno.EMFILE, "Too many open files")
            return waiting.pop() if waiting else await trio.sleep_forever()

        async def aclose(self):
            pass

    late, *waiting = trio.testing.memory_stream_pair()
    server = await listen(system, [Exhausted()], Echo)
    assert server.addresses == (None,)
    await assert_served(connect(server))
    assert trio.current_time() == 0
    await assert_served(late)
    assert [
        text.count("Too many open files. Raise ulimit -n, or lower max_connections. (") for text in warnings_of(caplog)
    ] == [1] * 4
