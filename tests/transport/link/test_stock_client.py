"""A link is a standard WebSocket: an unmodified trio-websocket client can talk to it."""

import pytest
import trio
from trio_websocket import open_websocket

from actors.testing import eventually
from tests.transport.link._link_pair import identity
from tests.transport.link.test_nodes import Node, accepting
from transport._framing._bundle import BEGIN, length_of, read_bundle
from transport.link._errors import Why
from transport.link._handshake import Handshake


@pytest.mark.parametrize("size", [5, 200, 8000])
async def test_unmodified_trio_websocket_client_exchanges_frames(size):
    bank, handshake = Node("bank"), Handshake(identity("client"), 1 << 22, dials=True)
    request, reply = b"q" * size, b"r" * size
    with trio.fail_after(30):
        async with accepting(bank) as acceptor:
            port = acceptor.address.port
            async with open_websocket(
                "127.0.0.1", port, "/link", use_ssl=False, subprotocols=["tenure.link"]
            ) as client:
                assert client.subprotocol == "tenure.link"
                message = handshake.begin()
                while message:
                    await client.send_message(message)
                    message = handshake.receive(await client.get_message())
                assert handshake.peer.node == "bank"
                await client.ping()
                await client.send_message(BEGIN + length_of(size) + request)
                await eventually(lambda: bank.frames == [("client", request)])
                bank.links.to("client").post(reply)
                while read_bundle(await client.get_message())[0] != [reply]:
                    pass  # A heartbeat.
            await eventually(lambda: bank.closed)
    assert bank.closed == [Why.PEER_CLOSED]
