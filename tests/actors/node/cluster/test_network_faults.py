"""Failure detection under network partitions, packet loss and process pauses."""

import signal
import time
from collections.abc import AsyncGenerator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Any

import trio

from actors.testing import eventually
from tests._missing import skip_or_fail
from tests._ports import free_port
from tests.actors.node.cluster._network import Network
from tests.actors.node.cluster._processes import START, Peer, peer

PATIENCE = 4.0

SOME = "numgen random mod 100 < 10 drop"

FAULTS: dict[str, tuple[float, dict[str, str]]] = {
    "well": (0, {}),
    "distant": (0, {}),  # 0.2 s of latency, with jitter
    "brief": (0.7, {"comes": "drop", "leaves": "drop"}),  # shorter than the heartbeat timeout
    "short": (2.5, {"comes": "drop", "leaves": "drop"}),  # the link closes and is replaced in time
    "long": (8, {"comes": "drop", "leaves": "drop"}),
    "deaf": (8, {"comes": "drop"}),
    "mute": (8, {"leaves": "drop"}),
    "stopped": (8, {}),
    "lossy": (8, {"comes": SOME, "leaves": SOME}),
}
"""The fault and its duration in seconds, by host."""


async def test_network_fault_is_detected_once_and_only_by_the_affected_nodes() -> None:
    """One node is linked to all the others, and each link has a different fault at the same time."""
    with Network("hub", *FAULTS) as network:
        network.delay("distant", 100, jitter=50)
        async with AsyncExitStack() as stack:

            async def start(name: str, **settings: Any) -> Peer:
                prefix = ("ip", "netns", "exec", network.space(name))
                settings |= {"insecure": True, "patience": PATIENCE}
                return await stack.enter_async_context(peer(name, *prefix, **settings))

            hub = await start("hub", listen=[f"tcp://{network.address('hub')}:7000"])
            spokes = [await start(name, seeds=[f"tcp://{network.address('hub')}:7000"]) for name in FAULTS]
            for spoke in spokes:
                await spoke.ready()
                assert await hub.do(f"watch {spoke.name}") == "done"
                assert await spoke.do("watch hub") == "done"

            async def suffer(spoke: Peer) -> None:
                seconds, rules = FAULTS[spoke.name]
                if spoke.name == "stopped":
                    spoke.signal(signal.SIGSTOP)
                else:
                    await network.spoil(spoke.name, **rules)
                await trio.sleep(seconds)
                if spoke.name == "stopped":
                    spoke.signal(signal.SIGCONT)
                else:
                    await network.spoil(spoke.name)

            async with trio.open_nursery() as nursery:
                for spoke in spokes:
                    nursery.start_soon(suffer, spoke)
            for spoke in spokes:
                await eventually(lambda: "hub" in spoke.others and spoke.name in hub.others, START)  # noqa: B023
                assert await hub.do(f"ask {spoke.name} again") == f"{spoke.name}: again"
            sent = trio.current_time()
            assert await hub.do("ask distant hello") == "distant: hello"
            assert trio.current_time() - sent > 0.1
            lost = ["deaf", "long", "mute", "stopped"]
            assert sorted(hub.ends) == [f"{name} lost" for name in lost]
            assert {spoke.name: spoke.ends for spoke in spokes if spoke.ends} == {name: ["hub lost"] for name in lost}


STRICT = {"patience": 0, "links": {"beat": 0.3, "dead": 4}}
"""Settings that declare a peer lost after four seconds of silence."""


@asynccontextmanager
async def pair(first: dict[str, Any], second: dict[str, Any]) -> AsyncGenerator[tuple[Peer, Peer]]:
    """Two nodes on loopback that watch each other, with these settings."""
    address = f"tcp://127.0.0.1:{free_port()}"
    async with peer("a", **{"listen": [address], **first}) as a, peer("b", **{"seeds": [address], **second}) as b:
        assert await b.do("watch a") == "done"
        assert await a.do("watch b") == "done"
        yield a, b


async def test_paused_node_keeps_its_peers() -> None:
    """The paused node has the shorter timeout, but must not count its own pause against its peers."""
    patient = {"beat": 0.3, "dead": 60}
    async with pair({"links": patient}, STRICT) as (a, b):
        b.signal(signal.SIGSTOP)
        await trio.sleep(6)
        b.signal(signal.SIGCONT)
        assert await b.do("ask a hello") == "a: hello"
        await trio.sleep(1)
        assert a.ends == b.ends == []
        a.signal(signal.SIGSTOP)  # this one is silent
        await eventually(lambda: b.ends == ["a lost"], START)
        a.signal(signal.SIGCONT)


async def test_jumps_of_the_wall_clock_change_nothing(tmp_path: Path) -> None:
    if not (library := sorted(Path("/usr/lib").glob("*/faketime/libfaketime.so.1"))):  # noqa: ASYNC240
        skip_or_fail("changing a process's wall clock needs libfaketime: apt install libfaketime")
    clock = tmp_path / "clock"
    clock.write_text("+0")
    environment = {
        "LD_PRELOAD": str(library[0]),
        "FAKETIME_TIMESTAMP_FILE": str(clock),
        "FAKETIME_NO_CACHE": "1",
        "DONT_FAKE_MONOTONIC": "1",
    }
    async with pair({}, {"environment": environment, **STRICT}) as (a, b):
        for days in (10, -10, 0):
            clock.write_text(f"{days:+}d")
            assert await b.do("ask a now") == "a: now"
            assert abs(b.all("clock")[-1] - time.time() - days * 86400) < 3600
            await trio.sleep(1)  # some heartbeats
        assert a.ends == b.ends == []
