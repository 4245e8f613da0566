"""The guide on reconnecting keeps many connections through a long outage.

The tests use the strategy of the page, with its client or with a function actor. Only the blocking client uses a real
network.
"""

import json
import logging
import signal
import socket
import threading
import time
from contextlib import ExitStack, asynccontextmanager, contextmanager, suppress
from itertools import count

import pytest
import trio
import websockets.sync.server
from websockets import ConnectionClosed

from actors import Child, Inbox, keep_restarting
from tests._polling import wait_for
from tests._ports import free_port
from tests._subprocess import Child as Process
from tests.project._recipes import definitions
from tests.project.tutorial_runner import marked_blocks

pytestmark = pytest.mark.system  # Each test has thousands of restarts, or a real process.

HOSTS = [f"host-{number}" for number in range(20)]
OUTAGE = 3600


class Network:
    """Refuses all connections for `OUTAGE` seconds."""

    def __init__(self):
        self.down_until = trio.current_time() + OUTAGE
        self.sent = []

    async def connect(self, host):
        await trio.lowlevel.checkpoint()
        if trio.current_time() < self.down_until:
            raise ConnectionRefusedError(host)
        return host

    @asynccontextmanager
    async def open_websocket_url(self, url, **_timeouts):
        yield WebSocket(await self.connect(url), self.sent)


class WebSocket:
    def __init__(self, url, sent):
        self.url, self.sent = url, sent

    async def get_message(self):
        await trio.sleep_forever()

    async def send_message(self, text):
        self.sent.append((self.url, json.loads(text)["word"]))


@pytest.fixture(autouse=True)
def _no_crash_logs(caplog):
    caplog.set_level(logging.CRITICAL, "tenure.actors")  # Formatting the tracebacks would take most of the time.


async def wait_out_the_outage(system, start, message):
    """Start a connection to each host with `start`, queue `message` for each, and wait until all can have recovered."""
    for host in HOSTS:
        (await start(system, host)).tell(message)
    await trio.sleep(OUTAGE + 40)


@pytest.mark.actor_system(unread_failures=ConnectionRefusedError)
async def test_twenty_feeds_survive_an_outage_of_an_hour(actor_system, capsys):
    supervision, network = await actor_system.supervise(keep_restarting()), Network()

    async def feed(inbox: Inbox[str], host):
        inbox.ready()
        connection = await network.connect(host)
        async for line in inbox:
            print(line, "by", connection)

    async def start_feed(system, host):
        return await supervision.start(Child(feed, host))

    await wait_out_the_outage(actor_system, start_feed, "queued")
    assert sorted(capsys.readouterr().out.splitlines()) == sorted(f"queued by {host}" for host in HOSTS)


@pytest.mark.actor_system(unread_failures=ConnectionRefusedError)
async def test_twenty_clients_survive_an_outage_of_an_hour(actor_system):
    recipe, network = definitions("async def start_client("), Network()
    recipe["open_websocket_url"] = network.open_websocket_url
    await wait_out_the_outage(actor_system, recipe["start_client"], recipe["Client"].say("queued"))
    assert sorted(network.sent) == sorted((host, "queued") for host in HOSTS)


FEED_SERVICE = """
import sys
from contextlib import suppress

import trio
import websockets.sync.client

import actors
from actors import Actor, Call, Child, keep_restarting, method
from lifecycle import ThreadStop

URL = sys.argv[1]

{feed}

async def serve(system):
    await system.supervise(keep_restarting(), Child(Feed))
    await system.wait_stopped()

actors.run(serve, service=True)
"""


@contextmanager
def endless_feed(port, prefix):
    def send_numbers(connection):
        with suppress(ConnectionClosed):
            for number in count():
                if is_down.is_set():
                    connection.socket.shutdown(socket.SHUT_RDWR)
                    return
                connection.send(f"{prefix} {number}")
                time.sleep(0.0005)

    is_down = threading.Event()
    with websockets.sync.server.serve(send_numbers, "127.0.0.1", port) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield
        finally:
            is_down.set()


@pytest.mark.parametrize("is_up_at_sigterm", [True, False])
def test_a_blocking_client_survives_an_outage_and_a_busy_sigterm(tmp_path, is_up_at_sigterm):
    def numbers(prefix):
        return [int(line.split()[-1]) for line in service.lines[:] if prefix in line]

    def wait_for_refusals(more):
        refusals = "".join(service.errors).count("crashed: ConnectionRefusedError")
        wait_for(lambda: "".join(service.errors).count("crashed: ConnectionRefusedError") >= refusals + more)

    (feed,), port = marked_blocks("test_a_blocking_client_survives_an_outage_and_a_busy_sigterm"), free_port()
    (tmp_path / "feed.py").write_text(FEED_SERVICE.format(feed=feed))
    with Process("feed.py", f"ws://127.0.0.1:{port}", cwd=tmp_path) as service, ExitStack() as stack:
        wait_for_refusals(1)
        with endless_feed(port, "first"):
            wait_for(lambda: len(numbers("first")) > 100)
        wait_for_refusals(2)
        if is_up_at_sigterm:
            stack.enter_context(endless_feed(port, "second"))
            wait_for(lambda: len(numbers("second")) > 100)
        service.signal(signal.SIGTERM)
        status, _, errors = service.finish()
    assert status == 0, errors[-3000:]
    for prefix in "first", "second":
        assert numbers(prefix) == list(range(len(numbers(prefix))))
