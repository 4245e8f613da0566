"""The guide on reconnecting keeps many connections through a long outage.

The tests use the strategy of the page, with its client or with a function actor. The network is replaced.
"""

from __future__ import annotations

import json
import logging
from contextlib import asynccontextmanager

import pytest
import trio

from actors import Child, Inbox
from tests.project._recipes import definitions

pytestmark = pytest.mark.system  # Each test has thousands of restarts.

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


async def test_twenty_feeds_survive_an_outage_of_an_hour(actor_system, capsys):
    strategy, network = definitions("async def start_client(")["RECONNECT"], Network()

    async def feed(inbox: Inbox[str], host):
        inbox.ready()
        connection = await network.connect(host)
        async for line in inbox:
            print(line, "by", connection)

    async def start_feed(system, host):
        return await (await system.supervise(strategy)).start(Child(feed, host))

    await wait_out_the_outage(actor_system, start_feed, "queued")
    assert sorted(capsys.readouterr().out.splitlines()) == sorted(f"queued by {host}" for host in HOSTS)


async def test_twenty_clients_survive_an_outage_of_an_hour(actor_system):
    recipe, network = definitions("async def start_client("), Network()
    recipe["open_websocket_url"] = network.open_websocket_url
    await wait_out_the_outage(actor_system, recipe["start_client"], recipe["Client"].say("queued"))
    assert sorted(network.sent) == sorted((host, "queued") for host in HOSTS)
