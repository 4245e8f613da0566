"""Behavior that the generated programs cannot show, because it depends on timing, a link or a process's death."""

import os
import signal
from collections.abc import AsyncIterator
from contextlib import suppress

import pytest
import trio

import actors
from actors import (
    Actor,
    ActorCrashed,
    ActorStopped,
    Backoff,
    Child,
    Inbox,
    Ref,
    StartFailed,
    Supervisor,
    method,
    one_for_all,
    one_for_one,
    open_system,
)
from actors.node import NodeError, RemoteFailure, in_process
from actors.testing import eventually
from tests.actors.node._pair import open_pair

from ._programs import Host, Sibling
from ._worker import Crash, Fault, Order, Worker

pytestmark = pytest.mark.actor_system(unread_failures=(Crash, RemoteFailure, OSError, ValueError, NodeError))

GRANTS = {"a": ["spawn"]}


def remote(pair, body):
    pair.b.allow(body)
    return pair.a.remote(body, at="b")


def hooks(journal):
    return [line for line in journal.read_text().splitlines() if line.startswith(("restarting", "stopping"))]


async def crash(worker):
    with pytest.raises(ActorCrashed):
        await worker.ask(Worker.plain(Order(1, "crash")))


@pytest.mark.parametrize(("on", "handled"), [({Fault: "resume", RemoteFailure: "stop"}, 2), ({OSError: "stop"}, 1)])
@pytest.mark.parametrize("delay", [0, 0.005, 0.015, 0.025])
async def test_a_decision_outlasts_a_broken_link(autojump_clock, tmp_path, on, handled, delay):
    async with open_pair(b_grants=GRANTS, plugged=False, a_patience=10, b_patience=10) as pair:
        pair.cable.plug(max_delay=0.02)
        supervision = await pair.here.supervise(one_for_one(on=on))
        worker = await supervision.start(Child(remote(pair, Worker), str(tmp_path / "journal")))
        await crash(worker)
        await trio.sleep(delay)
        for stream in pair.cable.streams:
            stream.send_stream.close_hook = None  # The frames on their way are lost.
        pair.cable.cut()
        await trio.sleep(1)
        pair.cable.plug()
        await trio.sleep(1)
        assert await worker.ask(Worker.plain(Order(2))) == handled
        assert hooks(tmp_path / "journal")[:1] == ([] if handled == 2 else ["restarting Crash"])


async def test_remote_failure_still_matches_what_no_other_class_does(autojump_clock, tmp_path):
    async with open_pair(b_grants=GRANTS) as pair:
        supervision = await pair.here.supervise(one_for_one(on={RemoteFailure: "stop", Exception: "resume"}))
        worker = await supervision.start(Child(remote(pair, Worker), str(tmp_path / "journal")))
        await crash(worker)
        assert (await worker.wait_stopped()).failed


async def test_a_node_starts_a_limited_number_of_supervisors_for_the_path_of_a_proxy(autojump_clock, tmp_path):
    async with open_pair(b_grants=GRANTS) as pair:
        child = Child(remote(pair, Worker), str(tmp_path / "journal"), name="worker")
        for _ in range(40):
            child = Child(Supervisor, one_for_one(), child, name="s")
        await pair.here.supervise(one_for_one(), child)
        assert pair.there.find(f"/net/node/guests/a{'/s' * 31}/worker", Worker).alive


async def test_an_instance_that_waits_for_its_restart_stops_when_its_proxy_is_lost(autojump_clock, tmp_path):
    async with open_pair(b_grants=GRANTS) as pair:
        supervision = await pair.here.supervise(one_for_one(backoff=Backoff(1000, max=1000)))
        worker = await supervision.start(Child(remote(pair, Worker), str(tmp_path / "journal"), name="worker"))
        await crash(worker)
        await trio.sleep(1)
        assert pair.there.find("/net/node/guests/a/worker", Worker).alive
        pair.cable.cut()
        await trio.sleep(100)
        assert hooks(tmp_path / "journal") == ["stopping failed Crash"]
        assert not [each.path for each in pair.there.dump().actors if "guests/" in each.path]
        await worker.stop()


async def test_a_handler_that_a_restart_cancels_is_followed_by_the_restarting_hook(autojump_clock, tmp_path):
    async with open_pair(b_grants=GRANTS) as pair:
        supervision = await pair.here.supervise(one_for_all())
        sibling = await supervision.start(Child(Sibling))
        worker = await supervision.start(Child(remote(pair, Worker), str(tmp_path / "journal")))
        sibling_crash = pair.here.service.spawner.spawn(crash_later, sibling)
        with pytest.raises(ActorCrashed):
            await worker.ask(Worker.hang(Order(1)))
        await sibling_crash.join()
        assert await worker.ask(Worker.plain(Order(2))) == 1
        assert hooks(tmp_path / "journal") == ["restarting OSError"]


async def crash_later(sibling):
    await trio.sleep(1)
    sibling.tell(Sibling.crash())


class Unstartable(Actor):
    async def started(self) -> None:
        raise ValueError


async def test_a_failed_start_names_the_proxy(autojump_clock):
    async with open_pair(b_grants=GRANTS) as pair:
        with pytest.raises(StartFailed) as raised:
            await pair.here.spawn(remote(pair, Unstartable), name="mine")
        assert (raised.value.path, raised.value.cause.kind) == ("/mine", "ValueError")


class Gate(Actor):
    is_open = False

    @method
    def wait(self) -> actors.DeferredReply[str]:
        self.waiting = self.context.later(Gate.wait)
        return self.waiting

    @method
    def enter(self) -> None:
        if not self.is_open:
            self.context.stash()

    @method
    def open(self) -> None:
        self.is_open = True
        self.context.unstash_all()
        self.waiting.set("open")


async def test_a_stashed_message_or_a_deferred_reply_does_not_hold_up_the_next_message(autojump_clock):
    async with open_pair(b_grants=GRANTS) as pair:
        gate = await pair.here.spawn(remote(pair, Gate))
        with trio.fail_after(10):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(gate.ask, Gate.wait())
                nursery.start_soon(gate.ask, Gate.enter())
                await trio.sleep(1)
                gate.tell(Gate.open())


class Feed(Actor):
    @method
    async def follow(self) -> AsyncIterator[int]:
        while not self.context.stopping:
            yield 1
            await trio.sleep(0.01)


class Reader(Actor):
    def __init__(self, feed, events):
        self.feed, self.events = feed, events

    @method
    async def read(self) -> None:
        async with self.feed.stream(Feed.follow()) as items:
            async for item in items:
                self.events.append(item)
        self.events.append("end")


async def read_until_shutdown(system, body, events):
    reader = await system.spawn(Reader, await system.spawn(body), events)
    reader.tell(Reader.read())
    await eventually(lambda: events, within=60)


async def test_a_generator_on_a_node_sees_the_shutdown_while_it_has_a_consumer(autojump_clock):
    async with open_pair(b_grants=GRANTS) as pair:
        await read_until_shutdown(pair.here, remote(pair, Feed), events := [])
        began = trio.current_time()
    assert events[-1] == "end"
    assert trio.current_time() - began < 1


async def test_a_generator_in_a_child_process_sees_the_shutdown_while_it_has_a_consumer():
    async with open_system(shutdown_within=1000) as system:
        await read_until_shutdown(system, in_process(Feed), events := [])
    assert events[-1] == "end"
    assert system.report.is_healthy()


class Mortal(Actor):
    @method
    def pid(self) -> int:
        return os.getpid()

    @method
    def die(self) -> None:
        os.kill(os.getpid(), signal.SIGKILL)


def signal_and_block(pid, number, state):
    """Return when the process has reached `state`, before the event loop can notice that."""
    os.kill(pid, number)
    os.waitid(os.P_PID, pid, state | os.WNOWAIT)


@pytest.mark.system
@pytest.mark.parametrize("is_written", [False, True])
async def test_only_a_message_that_the_dead_process_has_not_read_goes_to_the_next(is_written):
    async with open_system() as system:
        mortal = await (await system.supervise(one_for_one())).start(Child(in_process(Mortal)))
        first = await mortal.ask(Mortal.pid())
        signal_and_block(first, signal.SIGSTOP, os.WSTOPPED)
        async with trio.open_nursery() as nursery:
            if is_written:
                nursery.start_soon(mortal.ask, Mortal.pid())
                await trio.sleep(0.1)
            signal_and_block(first, signal.SIGKILL, os.WEXITED)
            if not is_written:
                assert await mortal.ask(Mortal.pid()) != first
        with pytest.raises(ActorCrashed):
            await mortal.ask(Mortal.die())
        await mortal.ask(Mortal.pid())
        assert mortal.generation == 3


async def parse(inbox: Inbox[str]) -> None:
    async for line in inbox:
        int(line)


class Importer(Actor):
    @method
    async def load(self, line: str) -> None:
        parser = await (await self.context.supervise(one_for_one())).start(Child(parse))
        parser.tell(line)
        await parser.drain()


@pytest.mark.parametrize("place", ["node", pytest.param("process", marks=pytest.mark.system)])
def test_a_message_that_a_child_of_the_actor_loses_fails_the_batch(place):
    async def main(system):
        body = await host.connect(system) if place == "node" else in_process(Importer)
        await (await system.spawn(body)).ask(Importer.load("two"))

    with Host(Importer) as host, pytest.raises(SystemExit) as raised:
        actors.run(main)
    assert raised.value.code


class Viewer(Actor):
    @method
    def show(self, frame: bytes) -> None:
        self.context.stop()


class Camera(Actor):
    @method
    async def play(self, viewer: Ref) -> None:
        with suppress(ActorStopped):
            while True:
                await viewer.send(Viewer.show(bytes(1 << 20)))


@pytest.mark.system
def test_messages_to_an_actor_that_has_stopped_itself_do_not_fail_the_program():
    async def main(system):
        camera = await system.spawn(in_process(Camera))
        await camera.ask(Camera.play(await system.spawn(Viewer)))
        return "done"

    assert actors.run(main) == "done"
