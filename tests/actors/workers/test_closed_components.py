"""A job is not given up because the shutdown has closed a component that its handler uses."""

import math
import subprocess
import sys
from functools import partial
from pathlib import Path

import pytest
import trio

from actors import Child, one_for_one, open_system
from actors.keepalive import LeaseKeepalive
from actors.metadata_io import MetadataIo
from actors.mq import ChannelWorker, open_channels
from actors.scheduled import ScheduledTask
from actors.tubes import TubeClient, TubeServer, TubeSettings, TubeWorker
from leases import Leases
from lifecycle import FixedRate, MetadataClosed, MetadataWriter, RuntimeConfig, Schedule, open_runtime
from tests._subprocess import TIMEOUT, environment
from tests.actors.workers.conftest import text_of

pytestmark = pytest.mark.tenure_simulation(seeds=1)

URL = "etcd://store/shop"
SERVER = partial(TubeServer, TubeSettings(directory=None), listen=[("0.0.0.0", 11300)])


async def tube_server():
    async with open_system() as system:
        await system.spawn(SERVER)
        await system.wait_stopped()


async def slow_to_stop(inbox):
    async for _ in inbox:
        pass
    await trio.sleep(2)


async def service(component, kind, between, errors):
    """Run a worker whose only job uses `component` until that fails. The components stop before the worker."""
    async with (
        open_runtime(RuntimeConfig()) as context,
        open_system(context) as system,
        open_channels(URL, system=system) as client,
    ):
        writer, leases = MetadataWriter.of(system.service, "state"), Leases(client.stores.control)
        schedule = Schedule("tick", trio.lowlevel.checkpoint, FixedRate(60))
        producer = await client.open_producer("full", retention=math.inf, capacity=1)

        async def use():
            match component:
                case "producer":
                    await producer.put("tea")
                case "writer":
                    await writer.submit_next("state", Path("/data/state"), b"").durable()
                case "schedule":
                    schedule.run_now()
                case "leases":
                    (await leases.grant(10)).release()
                case "held lease":
                    async with await leases.grant(10):
                        await system.stopping.wait()
                        leases.manager.close()
                case "new connection":
                    await (await TubeClient.connect("localhost:11300")).aclose()
                case "connection":
                    async with await TubeClient.connect("localhost:11300") as tubes:
                        await tubes.reserve()

        async def handle(job):
            try:
                while True:
                    await trio.sleep(0.5)
                    await use()
            except Exception as error:
                errors.append(error)
                raise

        worker = partial(TubeWorker, "tubes:11300") if kind == "tube" else partial(ChannelWorker, client)
        await system.supervise(
            one_for_one(),
            Child(worker("default", handle, max_deliveries=1), shutdown=60),
            *between,
            Child(LeaseKeepalive, leases.manager),
            Child(MetadataIo, writer),
            Child(ScheduledTask, schedule),
            Child(SERVER),
        )
        await system.wait_stopped()


@pytest.mark.parametrize(
    "component", ["producer", "writer", "schedule", "leases", "held lease", "connection", "new connection"]
)
@pytest.mark.parametrize("kind", ["tube", "channel"])
@pytest.mark.parametrize("between", [[], [Child(slow_to_stop)]], ids=["stopping", "before its turn"])
async def test_job_returns_to_its_queue_if_the_shutdown_closes_a_component(simulation, component, kind, between):
    await simulation.start_host("tubes", tube_server)
    await trio.sleep(1)
    async with (
        await TubeClient.connect("tubes:11300") as tubes,
        open_channels(URL) as client,
        client.producer("default", retention=math.inf) as producer,
    ):
        number = await tubes.put(b"tea")
        await producer.put("tea")
        host = await simulation.start_host("service", service, component, kind, between, errors := [])
        await trio.sleep(3)
        await host.stop()
        await trio.sleep(2)
        assert errors or component == "producer"
        assert (await tubes.stats_job(number))["state"] in ("ready", "delayed")
        assert (await client.channel("default")).dead_letters.messages == 0


@pytest.mark.actor_system(unread_failures=MetadataClosed)
async def test_closed_component_fails_a_job_outside_a_shutdown(queue):
    async def handle(job):
        raise MetadataClosed("state", text_of(job))

    await queue.start(handle, max_deliveries=1)
    await queue.put("a", "b")
    await trio.sleep(5)
    assert await queue.outcome() == (0, ["a", "b"])


@pytest.mark.parametrize("queue", ["tube"], indirect=True)  # A channel's client stops its workers itself.
async def test_refused_job_does_not_end_a_worker_before_its_turn(queue):
    handled = []

    async def handle(job):
        await process.system.stopping.wait()
        if text_of(job) == "refused":
            raise MetadataClosed("state", "offset")
        handled.append(text_of(job))

    async def feeder(inbox):
        inbox.context.ref.tell("work")
        async for _ in inbox:
            await trio.sleep(2)

    process = await queue.start(handle, name="other")
    worker = process.worker("work", handle, max_deliveries=1)
    await process.system.supervise(one_for_one(), Child(worker), Child(feeder))
    await queue.put("refused", "a", "b")
    await trio.sleep(1)
    process.system.drain()
    await trio.sleep(5)
    assert (handled, await queue.outcome()) == (["a", "b"], (1, []))


@pytest.mark.system
def test_tube_worker_does_not_import_a_programs_own_leases_module(tmp_path):
    (tmp_path / "leases.py").write_text("raise SystemExit(1)")
    command = [sys.executable, "-c", "from actors.tubes import TubeWorker"]
    assert subprocess.run(command, cwd=tmp_path, env=environment(), timeout=TIMEOUT).returncode == 0
