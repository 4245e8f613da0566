"""A node that is shutting down is treated like one that is down, and authenticated nodes have no limit."""

import attrs
import pytest
import trio

from actors import ActorStopped, Child, Inbox, Request, one_for_one, open_system
from actors.node import Node, NodeActor, NodeSettings, NotExported
from actors.testing import eventually

pytestmark = pytest.mark.tenure_simulation(seeds=1)
TOKEN, ADDRESS = b"sixteen bytes or more", ["tcp://127.0.0.1:7101"]


@attrs.frozen
class Release(Request[int]):
    pass


async def service(inbox: Inbox[Release], release: int, seconds: float = 0) -> None:
    async for msg in inbox:
        inbox.reply(msg, release)
    await trio.sleep(seconds)


async def serve(release, seconds, slow_actor="other"):
    async with open_system() as system:
        node = Node(NodeSettings("server", listen=ADDRESS, token=TOKEN, grants={"client": ["spawn"]}))
        node.allow(service)
        node.export(await system.spawn(service, release, 10 * (slow_actor == "exported")), "service")
        await system.spawn(service, release, 10)
        await system.spawn(NodeActor, node)
        await trio.sleep(seconds)


@pytest.mark.parametrize("how", ["find", "find a slow actor", "spawn_on", "remote"])
async def test_request_waits_for_the_next_incarnation(simulation, how):
    async def deploy():
        await serve(1, 5, "exported" if how == "find a slow actor" else "other")
        await serve(2, 100)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(deploy)
        async with open_system() as system:
            await system.spawn(NodeActor, node := Node(NodeSettings("client", seeds=ADDRESS, token=TOKEN)))
            if how == "remote":
                (ref,) = (await system.supervise(one_for_one(), Child(node.remote(service, at="server"), 2))).children()
            await trio.sleep(7)
            if how == "spawn_on":
                ref = await node.spawn_on("server", service, 2)
            elif how != "remote":
                ref = await node.find("service", service, at="server")
            assert (await ref.ask(Release()), trio.current_time() > 15) == (2, True)
        nursery.cancel_scope.cancel()


async def test_many_nodes_connect_from_one_address(simulation):
    found = []

    async def work(number):
        async with open_system() as system:
            await system.spawn(NodeActor, node := Node(NodeSettings(f"w{number}", seeds=ADDRESS, token=TOKEN)))
            found.append(await node.find("service", service, at="server"))
            await system.wait_stopped()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(serve, 1, 100)
        for number in range(20):
            nursery.start_soon(work, number)
        await eventually(lambda: len(found) == 20, 60, poll=1)
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize(("how", "error"), [("find", NotExported), ("spawn_on", ActorStopped)])
async def test_peer_that_calls_back_does_not_block_the_shutdown(simulation, how, error):
    replies = []

    async def call_back(inbox: Inbox[Release], node) -> None:
        async for msg in inbox:
            with pytest.raises(error):
                await (
                    node.find("absent", service, at="server") if how == "find" else node.spawn_on("server", service, 1)
                )
            inbox.reply(msg, 0)

    async def ask_peer(inbox: Inbox[int], peer) -> None:
        async for _ in inbox:
            reply = await peer.ask(Release())
            replies.append(reply)

    async with open_system() as other:
        client = Node(NodeSettings("client", seeds=ADDRESS, token=TOKEN))
        client.export(await other.spawn(call_back, client), "peer")
        await other.spawn(NodeActor, client)
        async with open_system() as system:
            server = Node(NodeSettings("server", listen=ADDRESS, token=TOKEN, grants={"client": ["spawn"]}))
            server.allow(service)
            await system.spawn(NodeActor, server)
            worker = await system.spawn(ask_peer, await server.find("peer", call_back, at="client"))
            for number in range(50):
                worker.tell(number)
    assert replies == [0] * 50
