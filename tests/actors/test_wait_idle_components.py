"""`System.wait_idle` beside Tenure's components, apps and child processes."""

import math
import subprocess
import sys
from functools import partial
from typing import Never

import pytest
import trio
from trio.testing import memory_stream_pair

from actors import Call, Child, Inbox, Ref, WouldDeadlock, method, one_for_one, open_system
from actors.app import App
from actors.entities import Entity
from actors.keepalive import LeaseKeepalive
from actors.metadata_io import MetadataIo
from actors.mq import ChannelWorker, open_channels
from actors.net import Connection, listen
from actors.node import Node, NodeActor, NodeSettings, ProcessDied, in_process
from actors.scheduled import ScheduledTask
from actors.testing import eventually, open_probe
from actors.tubes import TubeClient, TubeServer, TubeSettings, TubeWorker
from leases import LeaseManager
from lifecycle import FixedRate, MetadataWriter, Schedule
from tests._subprocess import ROOT, TIMEOUT
from tests.actors._idle_workers import worker


@pytest.mark.tenure_simulation(seeds=1)
async def test_running_jobs_of_the_components_count_and_their_loops_do_not(simulation):
    events = []

    async def work(*_):
        events.append("began")
        await trio.sleep(3)
        events.append("ended")

    class Line(Connection[Never]):
        async def started(self):
            MetadataWriter.of(self.context.service, "own").start(self.context.service.group)

        async def received(self, line):
            await work()

    async def check():
        await eventually(lambda: events)
        with trio.fail_after(4):
            await system.wait_idle()
        assert events == ["began", "ended"]
        events.clear()

    async with open_system() as system, open_channels("etcd://store/shop", system=system) as client:
        producer = await client.open_producer("orders", retention=math.inf)
        ours, theirs = memory_stream_pair()
        (await listen(system, 8000, Line)).attach(theirs)
        await system.supervise(
            one_for_one(),
            Child(LeaseKeepalive, LeaseManager()),
            Child(MetadataIo, MetadataWriter.of(system.service, "state")),
            Child(NodeActor, Node(NodeSettings("east"))),
            Child(partial(TubeServer, TubeSettings(directory=None), listen=[("127.0.0.1", 11300)])),
            Child(TubeWorker("127.0.0.1:11300", "default", work)),
            Child(ChannelWorker(client, "orders", work)),
            Child(ScheduledTask, Schedule("work", work, FixedRate(3600))),
        )
        await check()
        async with await TubeClient.connect("127.0.0.1:11300") as tubes:
            for submit in (producer.put, tubes.put, ours.send_all):
                await submit(b"tea\n")
                await check()


class Cart(Entity[Call["Cart"], list[str]]):
    @method
    async def add(self, item: str) -> None:
        self.remind("again", Cart.add(item), after=3600)
        self.state.append(item)


async def idle_actor(inbox):
    async for _ in inbox:
        pass


@pytest.mark.parametrize("store", ["embedded:", "sqlite:{}/shop.db"])
async def test_running_job_of_an_app_counts_and_stored_work_does_not(tmp_path, store):
    app, events = App("shop", store=store.format(tmp_path)), []
    app.entity(Cart)
    app.actor(idle_actor, singleton=True)

    @app.cron("0 0 29 2 *")
    async def rare() -> None: ...

    @app.job
    async def work() -> None:
        events.append("began")
        with pytest.raises(WouldDeadlock):
            await app.system.wait_idle()
        await trio.sleep(0.1)
        events.append("ended")

    async with app.open():
        await app.ref(Cart, "ada").ask(Cart.add("tea"))
        await work.options(delay=3600).enqueue()
        await work.enqueue()
        await eventually(lambda: events, within=TIMEOUT)
        with trio.fail_after(TIMEOUT):
            await app.system.wait_idle()
        assert events == ["began", "ended"]


@pytest.mark.actor_system(unread_failures=(OSError, ProcessDied))
@pytest.mark.system
async def test_wait_covers_the_work_of_a_child_process(caplog):
    sizes = []

    async def collect(inbox: Inbox[bytes]):
        async for data in inbox:
            sizes.append(len(data))  # noqa: PERF401

    async def answer(inbox: Inbox[Ref[bytes]]):
        async for ref in inbox:
            await trio.sleep(0.1)  # Meanwhile the child process reports that it is idle.
            ref.tell(bytes(2_000_000))

    async def check(expected, generation):
        await system.wait_idle()
        assert (sizes, ref.generation) == (expected, generation)

    async with open_system() as system:
        child = Child(in_process(worker), await system.spawn(collect), await system.spawn(answer), name="worker")
        ref = await (await system.supervise(one_for_one())).start(child)
        steps = [("large", [3_000_000] * 3, 1), ("own ref", [2_000_000], 1), ("crash", [], 2), ("exit", [], 3)]
        for command, *expected in steps:
            sizes.clear()
            ref.tell(command)
            with trio.fail_after(TIMEOUT):
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(check, *expected)
                    nursery.start_soon(check, *expected)
        ref.tell("endless")
        with trio.move_on_after(2):
            await system.wait_idle()
        assert "Still busy: /worker" in caplog.text
    assert system.report.is_healthy()


@pytest.mark.system
async def test_child_process_is_asked_again_after_another_was_busy_and_exits_quietly(capfd):
    async def drain_soon():
        await trio.sleep(0.5)
        system.drain()

    async with open_system() as system:
        probe = await open_probe(system, bytes)
        first, second = [await system.spawn(in_process(worker), probe.ref, probe.ref) for _ in range(2)]
        first.tell("timer")
        second.tell("slow")
        await system.wait_idle()
        for _ in range(2):
            await probe.expect(b"", within=0)
        first.tell("endless")
        system.service.spawner.spawn(drain_soon)
        await system.wait_idle()
    assert (system.report.reason, capfd.readouterr().err) == ("drain", "")


@pytest.mark.system
def test_wait_imports_no_test_library():
    program = """
import sys, trio, actors

async def main():
    async with actors.open_system() as system:
        assert "actors._model.core._idle" not in sys.modules
        await system.wait_idle()

trio.run(main)
assert "actors._model.core._idle" in sys.modules and not {"pytest", "trio.testing"} & set(sys.modules)
"""
    assert subprocess.run([sys.executable, "-c", program], cwd=ROOT, timeout=TIMEOUT).returncode == 0
