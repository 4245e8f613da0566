"""At a signal, a node keeps its links until its actors have stopped, and takes no more requests from its peers."""

import signal

import pytest

from tests._ports import free_port

from ._signals import healthy_output, output_after, service

pytestmark = pytest.mark.system

NODES = """
import os
from actors.node import Node, NodeActor, NodeSettings

TOKEN, ADDRESSES = b"the secret of this test", [f"tcp://127.0.0.1:{sys.argv[1]}"]

class Desk(Actor[Call["Desk"]]):
    @method
    async def double(self, row: int) -> int:
        say("working")
        await outlast_the_signal(self.context.system)
        return 2 * row

    @method
    async def hold(self) -> None:
        say("working")
        await outlast_the_signal(self.context.system)
        say("stopping")
        while not os.path.exists("released"):
            await trio.sleep(0.02)

async def serve(system):
    node = Node(NodeSettings("server", listen=ADDRESSES, token=TOKEN))
    node.export(await system.spawn(Writer), "writer")
    node.export(await system.spawn(Desk), "desk")
    await system.supervise(one_for_one(), Child(NodeActor, node))
    say("ready")
    await system.wait_stopped()

async def send_backlog(system, writer, desk):
    buffer = await system.spawn(Buffer, writer)
    for row in range(3):
        buffer.tell(Buffer.add(row))
    say("ready")
    await system.wait_stopped()

async def ask(system, writer, desk):
    say(await desk.ask(Desk.double(21)))

async def keep_asking(system, writer, desk):
    say("ready")
    while True:
        await desk.ask(Desk.double(21))  # The server answers only after a signal of its own.

async def send_late(system, writer, desk):
    desk.tell(Desk.hold())
    await trio.to_thread.run_sync(input)
    writer.tell(Writer.add(1))
    try:
        await writer.ask(Writer.add(2))
    except ActorStopped:
        say("refused")
    open("released", "w").close()

async def main(system):
    if sys.argv[2] == "serve":
        return await serve(system)
    node = Node(NodeSettings("peer", seeds=ADDRESSES, token=TOKEN))
    await system.supervise(one_for_one(), Child(NodeActor, node))
    refs = await node.find("writer", Writer, at="server"), await node.find("desk", Desk, at="server")
    await globals()[sys.argv[2]](system, *refs)
"""


@pytest.fixture
def port():
    return str(free_port())


@pytest.fixture
def server(tmp_path, port):
    with service(tmp_path, NODES, port, "serve") as process:
        process.expect("ready")
        yield process


def test_backlog_and_hook_of_a_stopping_node_reach_its_peer(tmp_path, port, server):
    with service(tmp_path, NODES, port, "send_backlog") as peer:
        peer.expect("ready")
        assert output_after(peer) == []
    assert output_after(server) == ["saved 0 1 2"]


def test_stopping_node_answers_the_request_that_it_is_handling(tmp_path, port, server):
    with service(tmp_path, NODES, port, "ask") as peer:
        server.expect("working")
        assert output_after(server) == ["saved"]
        assert healthy_output(peer) == ["42"]


def test_request_that_its_own_node_cuts_off_is_the_normal_end_of_a_service(tmp_path, port, server):
    with service(tmp_path, NODES, port, "keep_asking") as peer:
        server.expect("working")
        assert output_after(peer) == ["ready"]


def test_request_to_a_peer_that_dies_is_still_a_failure(tmp_path, port, server):
    with service(tmp_path, NODES, port, "keep_asking") as peer:
        server.expect("working")
        server.signal(signal.SIGKILL)
        status, _, errors = peer.finish()
    assert (status, "DeliveryUnknown" in errors) == (1, True)


def test_stopping_node_handles_a_tell_and_refuses_an_ask(tmp_path, port, server):
    with service(tmp_path, NODES, port, "send_late") as peer:
        server.expect("working")
        server.signal(signal.SIGTERM)
        server.expect("stopping")
        peer.send("")
        assert healthy_output(peer) == ["refused"]
    assert healthy_output(server) == ["saved 1"]
