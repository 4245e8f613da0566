"""The errors for likely mistakes, and where a connection's failures are reported."""

from datetime import timedelta
from functools import partial

import pytest
import trio
import trio.testing

from actors import Actor, ActorStopped, InvalidSetting, Mailbox, NameTaken, StartFailed
from actors.net import Connection, listen
from actors.testing import open_test_system
from lifecycle import Budget, ContractViolation, leaves
from tests.actors.net._clients import Echo, assert_served, connect, read_all


class Plain(Actor):
    pass


class Incomplete(Connection):
    async def recieved(self, line):
        pass


class NeedsHub(Echo):
    def __init__(self, hub):
        pass


async def function_actor(inbox):
    pass


@pytest.mark.parametrize(
    ("connection", "text"),
    [
        (Plain, "requires a subclass of actors.net.Connection .got <class .*Plain"),
        (partial(Plain), "requires a subclass of actors.net.Connection"),
        (function_actor, "requires a subclass of actors.net.Connection"),
        (None, "requires a subclass of actors.net.Connection"),
        (Echo(), "got an instance of Echo.*Pass the class"),
        (Incomplete, r"Incomplete must implement received\(\)"),
        (NeedsHub, "cannot create NeedsHub: missing a required argument: 'hub'"),
    ],
)
async def test_listen_refuses_what_cannot_create_a_connection(system, connection, text):
    with pytest.raises(TypeError, match=text):
        await listen(system, [], connection)


@pytest.mark.parametrize(
    ("on", "text"),
    [
        ("7000", r"\(got '7000'\). Convert it with int\(\)"),
        ("localhost:7000", "Pass a host name as host="),
        (True, r"port from 0 to 65535.*\(got True\)"),
        (70000, r"\(got 70000\)"),
        (7000.0, r"\(got 7000.0\)"),
        (None, r"\(got None\)"),
        ([7000], r"list of Trio listeners \(got \[7000\]\)"),
    ],
)
async def test_listen_refuses_what_is_no_port(system, on, text):
    with pytest.raises(InvalidSetting, match=text):
        await listen(system, on, Echo)


async def test_listen_explains_a_missing_await_or_list_or_system(system):
    with pytest.raises(InvalidSetting, match="Await the call first"):
        await listen(system, trio.open_tcp_listeners(0, host="127.0.0.1"), Echo)  # noqa: ASYNC105
    (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
    async with listener:
        with pytest.raises(InvalidSetting, match="Put the listener in a list"):
            await listen(system, listener, Echo)
    with pytest.raises(TypeError, match=r"must be a System \(got ServiceContext\)"):
        await listen(system.service, [], Echo)


@pytest.mark.parametrize(
    ("setting", "value"),
    [
        ("max_connections", True),
        ("max_connections", timedelta(seconds=1)),
        ("max_frame", "4096"),
        ("max_frame", 0),
        ("max_frame", 1.5),
        ("handshake_timeout", None),
        ("idle_timeout", False),
        ("idle_timeout", "300"),
        ("write_timeout", timedelta(0)),
        ("write_timeout", float("nan")),
        ("host", 7000),
        ("host", "::1"),  # It would have no effect on listeners.
    ],
)
async def test_invalid_setting_is_named(system, setting, value):
    with pytest.raises(InvalidSetting, match=rf"^{setting} .*\(got "):
        await listen(system, [], Echo, **{setting: value})


@pytest.mark.parametrize(
    ("mailbox", "text"),
    [
        (Mailbox(policy="drop_oldest"), r"takes no policy \(got drop_oldest\)"),
        (Mailbox(budget=Budget.root("all", bytes=100).child("part")), "requires a root budget"),
    ],
)
async def test_mailbox_setting_that_would_be_ignored_is_refused(system, mailbox, text):
    with pytest.raises(InvalidSetting, match=text):
        await listen(system, [], type("Custom", (Echo,), {"mailbox": mailbox}))


async def test_listeners_are_closed_if_the_server_cannot_start(system):
    await listen(system, [], Echo, name="taken")
    for options, error in [({"name": "taken"}, NameTaken), ({"max_frame": 0}, InvalidSetting)]:
        listeners = await trio.open_tcp_listeners(0, host="127.0.0.1")
        with pytest.raises(error):
            await listen(system, listeners, Echo, **options)
        assert listeners[0].socket.fileno() == -1


def test_method_of_the_wrong_kind_is_refused_at_the_definition():
    with pytest.raises(TypeError, match=r"Blocking\.received must be an `async def`"):

        class Blocking(Connection):
            def received(self, line):
                pass

    with pytest.raises(TypeError, match=r"Awaiting\.take_frame must be a plain `def`"):

        class Awaiting(Echo):
            async def take_frame(self, buffer):
                pass


async def test_connection_that_is_spawned_directly_says_how_to_test_it(system):
    class Greeting(Echo):
        async def started(self):
            await self.write(b"hello")

    with pytest.raises(StartFailed) as raised:
        await system.spawn(Greeting)
    assert "has no client" in str(raised.value.cause)
    assert "Server.attach()" in str(raised.value.cause)


async def test_attach_refuses_a_pair_and_a_stopped_server(system):
    server, pair = await listen(system, [], Echo), trio.testing.memory_stream_pair()
    with pytest.raises(TypeError, match=r"one trio.abc.Stream \(got tuple\)"):
        server.attach(pair)
    await server.ref.drain()
    with pytest.raises(ActorStopped):
        server.attach(pair[0])


async def test_factory_that_returns_a_plain_actor_closes_its_client_with_an_error(system, caplog):
    client = connect(await listen(system, [], lambda: Plain()))
    await client.send_all(b"hello\n")
    assert await read_all(client) == b""
    assert "require a Connection" in caplog.text


class WritesText(Echo):
    async def received(self, line):
        await self.write(line.decode())


class KeepsFrame(Echo):
    def take_frame(self, buffer):
        frame, _, buffer = buffer.partition(b"\n")
        return frame


class RaisesInFraming(Echo):
    def take_frame(self, buffer):
        return buffer[: int(buffer)]


class RaisesInConstructor(Echo):
    def __init__(self):
        raise ValueError("no database")


class RaisesInStarted(Echo):
    async def started(self):
        raise ValueError("no database")


@pytest.mark.actor_system(unread_failures=(ContractViolation, TypeError, ValueError))
@pytest.mark.parametrize(
    ("connection", "text"),
    [
        (WritesText, "requires bytes (got str). Encode it first"),
        (KeepsFrame, "KeepsFrame.take_frame() returned a frame without removing it"),
        (RaisesInFraming, "call context.stop() and return None"),
        (RaisesInConstructor, "failed to start: ValueError('no database')"),
        (RaisesInStarted, "failed to start: ValueError('no database')"),
    ],
)
async def test_failure_is_reported_at_the_path_of_its_connection(autojump_clock, caplog, connection, text):
    async with open_test_system() as system:
        server = await listen(system, [], connection, name="chat")
        for _ in range(5):  # more than a supervisor's restart limit
            await (client := connect(server)).send_all(b"hello\n")
            assert await read_all(client) == b""
        assert server.ref.alive
    paths = [path for path, _ in system.unseen_failures]
    assert [path.partition("-")[0] for path in paths] == [f"/chat/{connection.__name__}"] * 5
    assert [record.actor for record in caplog.records] == paths
    assert text in caplog.text


@pytest.mark.actor_system(unread_failures=ValueError)
async def test_fault_in_a_stream_ends_only_its_own_connection(autojump_clock):
    async def fail():
        raise ValueError("a bug in the stream")

    async with open_test_system() as system:
        server = await listen(system, [], Echo, refs := [])
        client, accepted = trio.testing.memory_stream_pair()
        accepted.receive_stream.receive_some_hook = fail
        server.attach(accepted)
        assert await read_all(client) == b""
        await assert_served(connect(server))
        assert [ref.alive for ref in refs] == [False, True]
    ((_, error),) = system.unseen_failures
    assert [str(each) for each in leaves(error)] == ["a bug in the stream"]
