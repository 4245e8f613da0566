"""A socket stays open while the kernel still has output for its client."""

import socket
import sys

import pytest
import trio

from actors.net import listen
from actors.testing import open_test_system
from tests._polling import until
from tests.actors.net._clients import Echo, expect, warnings_of
from tests.actors.net.test_tls import client_context, server_context

pytestmark = [pytest.mark.system, pytest.mark.skipif(sys.platform != "linux", reason="needs TIOCOUTQ")]

ANSWER = b"x" * 14_000
"""More than the client's receive buffer takes, and less than the server's kernel does."""


class Final(Echo):
    async def received(self, line):
        await self.write(ANSWER)
        self.context.stop()


async def request(system, *, is_tls=False, **limits):
    """Return a client whose answer is mostly in the server's send queue, after its actor has ended."""
    on = await trio.open_ssl_over_tcp_listeners(0, server_context(), host="127.0.0.1") if is_tls else 0
    server = await listen(system, on, Final, refs := [], **limits)
    client = trio.SocketStream(trio.socket.socket())
    client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    await client.socket.connect(server.addresses[0])
    if is_tls:
        client = trio.SSLStream(client, client_context(), server_hostname="localhost", https_compatible=True)
    await client.send_all(b"request\n")
    await until(lambda: refs and not refs[0].alive)
    return client


@pytest.mark.parametrize("is_tls", [False, True])
async def test_slow_reader_with_a_rare_heartbeat_gets_all_of_its_answer(caplog, is_tls):
    async with open_test_system() as system, await request(system, is_tls=is_tls) as client:
        await trio.sleep(1.5)
        await client.send_all(b"heartbeat\n")
        await expect(client, ANSWER)
    assert not warnings_of(caplog)


async def test_output_that_stays_in_the_kernel_is_logged_at_the_write_timeout(caplog):
    async with open_test_system() as system, await request(system, write_timeout=1.2):
        await until(lambda: warnings_of(caplog))
    assert "write_timeout=1.2 s" in warnings_of(caplog)[0]


async def test_output_that_stays_in_the_kernel_is_logged_and_leaves_the_shutdown_healthy(caplog):
    async with open_test_system(shutdown_within=3) as system:
        client = await request(system)
    await client.aclose()
    assert "shutdown_within=3 s" in warnings_of(caplog)[0]
    assert system.report.is_healthy()
