"""Each message between real nodes is handled once, or its sender gets an error, or its loss is logged.

The link passes through a relay that cuts it at random bytes, and the nodes shut down at random points.
"""

import json
import os
import random
import subprocess
import sys
from contextlib import asynccontextmanager, suppress
from functools import partial

import pytest
import trio

from actors import open_system
from actors._model.core._internals import core_of
from tests._releases import RELEASES, release_with_tests
from tests._scale import scaled
from tests.actors.node._ledger_peer import receive, send

ENDINGS = ["the sender leaves", "the receiver leaves", "the link stays down"]


class Relay:
    """Forwards connections on loopback. It drops what is in transit and disconnects at each of `cuts`."""

    def __init__(self, port, seed, ending, stop_receiver):
        chance = random.Random(seed)
        self.port, self.ending, self.stop_receiver = port, ending, stop_receiver
        # The sender writes about 400,000 bytes. Its lookups are over before the first cut.
        self.cuts = sorted(chance.randrange(3000, 300_000) for _ in range(3))
        self.end = chance.randrange(3000, 300_000)
        self.forwarded = 0

    async def serve(self, client):
        with suppress(OSError):
            async with await trio.open_tcp_stream("127.0.0.1", self.port) as server, trio.open_nursery() as nursery:
                nursery.start_soon(self._copy, client, server, nursery.cancel_scope)
                nursery.start_soon(self._copy, server, client, nursery.cancel_scope)

    async def _copy(self, source, target, scope):
        with suppress(trio.BrokenResourceError):
            async for data in source:
                before, self.forwarded = self.forwarded, self.forwarded + len(data)
                if self.forwarded > self.end and self.ending == "the receiver leaves":
                    self.stop_receiver()
                if self.forwarded > self.end and self.ending == "the link stays down":
                    break
                if self.cuts and self.forwarded > self.cuts[0]:
                    await target.send_all(data[: max(0, self.cuts.pop(0) - before)])
                    break
                await target.send_all(data)
            else:
                await target.send_eof()
                return
        scope.cancel()


@asynccontextmanager
async def released(release, *arguments):
    """Run `main` of the peer with the code of a release."""
    code = f"from tests.actors.node._ledger_peer import main; main(*{arguments!r})"
    environment = {**os.environ, "PYTHONPATH": str(release_with_tests(release))}
    process = await trio.lowlevel.open_process(
        [sys.executable, "-P", "-c", code], env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE
    )
    try:
        yield process
    finally:
        process.kill()
        with trio.CancelScope(shield=True):
            await process.stdio.aclose()
            await process.wait()


async def result_of(process):
    return json.loads(b"".join([data async for data in process.stdout]))


async def run_ledger(seed, ending, caplog, release=None, role=None):
    """Run both nodes, of which the one with `role` is of `release`. Return the results of sender and receiver."""
    patience, stop, received = 0.2 if ending == "the link stays down" else 20, trio.Event(), {}
    if ending == "the receiver leaves":
        patience = 0.5  # A cut can hide that it has left.
    kinds = ["tell", "tell", "send", "send", "ask", *([] if release else ["stream"])]

    async def run_receiver(task_status):
        if role != "receiver":
            received.update(await receive(patience, task_status.started, stop.wait))
            return
        async with released(release, role, patience) as process:
            task_status.started(int(await process.stdout.receive_some()))
            await stop.wait()
            await process.stdin.aclose()
            received.update(await result_of(process))

    async with trio.open_nursery() as relays:
        async with trio.open_nursery() as nodes:
            relay = Relay(await nodes.start(run_receiver), seed, ending, stop.set)
            (listener,) = await relays.start(partial(trio.serve_tcp, relay.serve, 0, host="127.0.0.1"))
            arguments = listener.socket.getsockname()[1], seed, patience, kinds
            if role == "sender":
                async with released(release, role, *arguments) as process:
                    sent = await result_of(process)
            else:
                async with open_system() as system:
                    sent = {"outcomes": await send(system, *arguments)}
                sent |= {"lost": core_of(system).losses.count, "dead letters": system.dead_letters.count}
            stop.set()
        relays.cancel_scope.cancel()
    assert len(relay.cuts) < 3 or ending != "the sender leaves"
    return {"log": caplog.messages} | sent, {"log": caplog.messages} | received


def missing_tells(sent, received):
    """Check the order and the requests, and return the accepted tells that were not handled."""
    outcomes, books = sent["outcomes"], received["handled"].values()
    handled = [number for book in books for number in book]
    assert len(handled) == len(set(handled))
    for book in books:
        told = [number for number in book if outcomes[number][0] in ("tell", "send")]
        assert told == sorted(told)
    missing = []
    for number, (kind, outcome) in enumerate(outcomes):
        if outcome == "ok" and number not in handled:
            assert kind in ("tell", "send")
            missing.append(number)
        elif outcome != "ok" and number in handled:
            assert (kind, outcome) in [("ask", "failed"), ("stream", "failed")]
    return missing


def has_logged_loss(side):
    return any(" lost " in line or "did not finish all accepted work" in line for line in side["log"])


@pytest.mark.parametrize("seed", range(scaled(1, 6, soak=60)))
@pytest.mark.parametrize("ending", ENDINGS)
async def test_each_message_is_handled_once_or_accounted_for(caplog, ending, seed):
    sent, received = await run_ledger(f"{ending} {seed}", ending, caplog)
    missing = missing_tells(sent, received)
    if ending == "the sender leaves":
        assert (missing, sent["lost"]) == ([], 0)
    assert len(missing) <= sent["lost"] + received["dead letters"]
    assert not missing or has_logged_loss(sent)


@pytest.mark.system
@pytest.mark.parametrize("seed", range(scaled(1, 2, soak=20)))
@pytest.mark.parametrize("ending", ENDINGS)
@pytest.mark.parametrize("release", RELEASES)
async def test_what_a_released_receiver_misses_is_counted(caplog, release, ending, seed):
    sent, received = await run_ledger(f"{ending} {seed}", ending, caplog, release, "receiver")
    missing = missing_tells(sent, received)
    # That release does not announce its shutdown, so a tell to one of its stopped actors is only a dead letter.
    counted = sent["lost"] + (sent["dead letters"] if ending == "the receiver leaves" else 0)
    assert len(missing) <= counted + received["dead letters"]
    assert not sent["lost"] or has_logged_loss(sent)


@pytest.mark.system
@pytest.mark.parametrize("seed", range(scaled(1, 2, soak=20)))
@pytest.mark.parametrize("ending", ENDINGS)
@pytest.mark.parametrize("release", RELEASES)
async def test_a_released_sender_repeats_nothing_and_logs_the_disconnect(caplog, release, ending, seed):
    sent, received = await run_ledger(f"{ending} {seed}", ending, caplog, release, "sender")
    if missing_tells(sent, received) and ending != "the receiver leaves":
        assert any("Messages in flight may be lost" in line for line in sent["log"] + received["log"])
