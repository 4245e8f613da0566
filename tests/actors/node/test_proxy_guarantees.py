"""Actors in child processes and on other nodes keep the promises of local ones, through their proxies."""

import os
import signal
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import attrs
import pytest
import trio

from actors import (
    Actor,
    ActorCrashed,
    ActorStopped,
    Child,
    Mailbox,
    Ref,
    Request,
    StartFailed,
    Supervisor,
    Terminated,
    handles,
    one_for_all,
    one_for_one,
)
from actors.node import in_process
from actors.testing import eventually, open_test_system

from ._pair import open_pair
from ._process_actors import lines

LONG = 60.0


@pytest.fixture(params=["node", pytest.param("process", marks=pytest.mark.system)])
def elsewhere(request):
    """Return a function that opens a system, and yields it with a wrapper that makes a proxy of an actor type."""

    @asynccontextmanager
    async def open_(**options):
        if request.param == "process":
            async with open_test_system(shutdown_within=LONG) as system:
                yield system, lambda body: in_process(body, **options)
            return
        async with open_pair(b_grants={"a": ["spawn"]}, shutdown_within=LONG) as pair:

            def wrap(body):
                pair.b.allow(body)
                return pair.a.remote(body, at="b", **options)

            yield pair.here, wrap

    return open_


# -- messages arrive before the notice


@attrs.frozen
class Result:
    n: int
    data: bytes = b""


@attrs.frozen
class Report:
    """Send `count` results of `size` bytes, and then end as `how` says."""

    to: Ref[Result]
    count: int
    how: str = "stop"
    size: int = 0


@attrs.frozen
class LastWords(Request[bytes]):
    size: int


@attrs.frozen
class Ping(Request[None]):
    pass


class Reporter(Actor[Report | LastWords | Ping]):
    @handles(Report)
    async def report(self, msg: Report) -> None:
        for n in range(msg.count):
            await msg.to.send(Result(n, bytes(msg.size)))
        if msg.how == "crash":
            raise ValueError("as it was told")
        if msg.how == "stop":
            self.context.stop()

    @handles(LastWords)
    def last_words(self, msg: LastWords) -> bytes:
        self.context.stop()
        return bytes(msg.size)

    @handles(Ping)
    def ping(self, msg: Ping) -> None:
        pass


class Collector(Actor):
    """Handles nothing until the watched actor has ended."""

    def __init__(self, watched, as_, seen):
        self.watched, self.as_, self.seen = watched, as_, seen

    async def started(self):
        self.context.watch(self.watched, as_=self.as_)
        self.context.ref.tell(trio.Event())

    @handles(trio.Event)
    async def wait(self, msg):
        await self.watched.wait_stopped()

    @handles(Result)
    def result(self, msg):
        self.seen.append(msg.n)

    @handles(Terminated)
    def terminated(self, msg):
        self.seen.append("end")

    @handles(str)
    def text(self, msg):
        self.seen.append(msg)


async def collect(system, watched, as_=None, limit=1000):
    seen = []
    collector = await system.spawn(Collector, watched, as_, seen, mailbox=Mailbox(limit=limit))
    await trio.testing.wait_all_tasks_blocked()
    return collector, seen


async def supervise(system, child):
    supervision = await system.supervise(one_for_one(max_restarts=100))
    return await supervision.start(child)


@pytest.mark.actor_system(unread_failures=ValueError)
@pytest.mark.parametrize(("how", "as_"), [("stop", None), ("crash", "end"), ("drain", "end"), ("kill", None)])
async def test_messages_arrive_before_the_notice(elsewhere, how, as_):
    async with elsewhere() as (system, wrap):
        reporter = await supervise(system, Child(wrap(Reporter), restart="temporary"))
        collector, seen = await collect(system, reporter, as_)
        reporter.tell(Report(collector, 10, how))
        if how in ("drain", "kill"):
            await reporter.ask(Ping())
            await getattr(reporter, how)()
        await eventually(lambda: "end" in seen, within=LONG)
        assert seen == [*range(10), "end"]


@pytest.mark.parametrize(("count", "size"), [(900, 0), (6, 1_000_000)])
async def test_messages_that_are_still_on_the_link_arrive_before_the_notice(elsewhere, count, size):
    async with elsewhere() as (system, wrap):
        reporter = await system.spawn(wrap(Reporter))
        collector, seen = await collect(system, reporter)
        reporter.tell(Report(collector, count, size=size))
        await eventually(lambda: "end" in seen, within=LONG)
        assert seen == [*range(count), "end"]


async def test_messages_that_wait_for_space_arrive_before_the_notice(elsewhere):
    async with elsewhere() as (system, wrap):
        reporter = await system.spawn(wrap(Reporter))
        collector, seen = await collect(system, reporter, limit=1)
        collector.tell("other")
        reporter.tell(Report(collector, 10))
        await eventually(lambda: "end" in seen, within=LONG)
        assert seen == ["other", *range(10), "end"]


@pytest.mark.actor_system(unread_failures=ValueError)
async def test_messages_of_earlier_instances_arrive_before_the_notice(elsewhere):
    async with elsewhere() as (system, wrap):
        reporter = await supervise(system, Child(wrap(Reporter), restart="transient"))
        collector, seen = await collect(system, reporter)
        reporter.tell(Report(collector, 3, "crash"))
        reporter.tell(Report(collector, 0))
        await eventually(lambda: "end" in seen, within=LONG)
        assert seen == [0, 1, 2, "end"]


async def test_messages_of_members_arrive_before_the_notice_of_their_pool(elsewhere):
    async with elsewhere() as (system, wrap):
        pool = await system.pool(wrap(Reporter), size=2)
        collector, seen = await collect(system, pool)
        for _ in range(2):
            pool.tell(Report(collector, 1, "continue"))
        await pool.drain()
        await eventually(lambda: "end" in seen, within=LONG)
        assert seen == [0, 0, "end"]


async def test_notice_does_not_wait_for_other_senders(elsewhere):
    async with elsewhere() as (system, wrap):
        reporter = await system.spawn(wrap(Reporter))
        collector, seen = await collect(system, reporter)
        collector.tell("other")
        await reporter.stop()
        await eventually(lambda: len(seen) == 2, within=LONG)
        assert seen == ["end", "other"]


async def test_messages_of_a_killed_process_arrive_before_the_notice():
    async with open_test_system(shutdown_within=LONG) as system:
        reporter = await supervise(system, Child(in_process(Mortal), restart="temporary"))
        collector, seen = await collect(system, reporter, limit=2)
        reporter.tell(Report(collector, 10, "continue"))
        os.kill(await reporter.ask(GetPid()), signal.SIGKILL)
        await eventually(lambda: "end" in seen, within=LONG)
        assert seen == [*range(10), "end"]


@attrs.frozen
class GetPid(Request[int]):
    pass


class Mortal(Reporter):
    @handles(GetPid)
    def get_pid(self, msg: GetPid) -> int:
        return os.getpid()


async def test_large_last_reply_arrives(elsewhere):
    async with elsewhere() as (system, wrap):
        reporter = await system.spawn(wrap(Reporter))
        assert len(await reporter.ask(LastWords(5_000_000))) == 5_000_000
        assert (await reporter.wait_stopped()).kind == "stopped"


# -- restarts and resources


@attrs.frozen
class Row:
    n: int


@attrs.frozen
class Crash(Request[None]):
    pass


class Importer(Actor[Row | Ping | Crash]):
    """Logs its rows, and the life of two managers that hold nurseries."""

    def __init__(self, log: str, start: str = "succeed") -> None:
        self.log, self.start = Path(log), start

    def write(self, text):
        with self.log.open("a") as file:
            file.write(f"{text}\n")

    @asynccontextmanager
    async def connect(self, name):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(trio.sleep_forever)
            self.write(f"open {name}")
            try:
                yield
            finally:
                self.write(f"close {name}")
            nursery.cancel_scope.cancel()

    async def started(self) -> None:
        for name in "ab":
            await self.context.enter(self.connect(name))
        if self.start == "fail":
            raise ValueError("as it was told")
        if self.start == "hang":
            await trio.sleep_forever()

    @handles(Row)
    async def row(self, msg: Row) -> None:
        await trio.lowlevel.checkpoint()
        self.write(msg.n)

    @handles(Ping)
    def ping(self, msg: Ping) -> None:
        pass

    @handles(Crash)
    def crash(self, msg: Crash) -> None:
        raise ValueError("as it was told")


LIFE = ["open a", "open b", "close b", "close a"]


async def crash(ref):
    with suppress(ActorCrashed):
        await ref.ask(Crash())


@pytest.mark.parametrize("ahead", [1, 8])
async def test_proxy_below_a_nested_supervisor_keeps_its_ref_and_mailbox(elsewhere, ahead, tmp_path):
    log = tmp_path / "log"
    async with elsewhere(ahead=ahead) as (system, wrap):
        inner = Child(Supervisor, one_for_one(), Child(wrap(Importer), str(log), name="importer"), name="inner")
        sibling = Child(Importer, os.devnull, name="sibling")
        await system.supervise(one_for_all(within=0.001), sibling, inner, name="outer")
        importer = system.find("/outer/inner/importer", Importer)
        for restart in range(2):
            for n in range(50):
                importer.tell(Row(50 * restart + n))
            await crash(system.find("/outer/sibling", Importer))
            await eventually(lambda restart=restart: importer.generation == restart + 2, within=LONG)
            await importer.ask(Ping())
        assert system.find("/outer/inner/importer", Importer) is importer
    assert [int(line) for line in lines(log) if line.isdigit()] == [*range(100)]
    assert [line for line in lines(log) if not line.isdigit()] == LIFE * 3


@pytest.mark.actor_system(unread_failures=ValueError)
@pytest.mark.parametrize("how", ["stop", "kill"])
async def test_managers_exit_at_a_crash_and_at_the_end(elsewhere, how, tmp_path):
    log = tmp_path / "log"
    async with elsewhere() as (system, wrap):
        importer = await supervise(system, Child(wrap(Importer), str(log)))
        await crash(importer)
        await importer.ask(Ping())
        await getattr(importer, how)()
        assert lines(log) == LIFE * 2


class SlowImporter(Importer):
    async def stopping(self, reason):
        await trio.sleep(5)


@pytest.mark.actor_system(unread_failures=ValueError)
@pytest.mark.parametrize("ahead", [1, 8])
@pytest.mark.parametrize("crashing", ["importer", "sibling"])
async def test_slow_cleanup_on_another_node_loses_no_message(autojump_clock, ahead, crashing, tmp_path):
    log = tmp_path / "log"
    async with open_pair(b_grants={"a": ["spawn"]}, shutdown_within=60) as pair:
        pair.b.allow(SlowImporter)
        child = Child(pair.a.remote(SlowImporter, at="b", ahead=ahead), str(log), name="importer")
        await pair.here.supervise(one_for_all(), Child(Importer, os.devnull, name="sibling"), child, name="group")
        importer = pair.here.find("/group/importer", SlowImporter)
        pair.here.find(f"/group/{crashing}", Importer).tell(Crash())
        for n in range(50):
            importer.tell(Row(n))
        await importer.ask(Ping())
        assert importer.generation == 2
    assert [int(line) for line in lines(log) if line.isdigit()] == [*range(50)]


@attrs.frozen
class Work(Request[None]):
    how: str


class Worker(Importer):
    """Logs each call of its handler. Only the first call for a message does as the message says."""

    @handles(Work)
    async def work(self, msg: Work) -> None:
        is_first = msg.how not in lines(self.log)
        self.write(msg.how)
        if is_first and msg.how == "stash":
            self.context.stash()
        elif is_first and msg.how == "hang":
            await trio.sleep_forever()
        elif is_first and msg.how == "pass on":
            self.context.later(msg).fail(ActorStopped(self.context.path))


@pytest.mark.actor_system(unread_failures=ValueError)
@pytest.mark.parametrize("is_remote", [False, True])
@pytest.mark.parametrize("end", ["halt", "crash"])
async def test_restart_requeues_the_stash_but_no_handled_message(autojump_clock, is_remote, end, tmp_path):
    log = tmp_path / "log"
    async with open_pair(b_grants={"a": ["spawn"]}, shutdown_within=LONG) as pair:
        pair.b.allow(Worker)
        child = Child(pair.a.remote(Worker, at="b", ahead=8) if is_remote else Worker, str(log), name="worker")
        await pair.here.supervise(one_for_all(), Child(Importer, os.devnull, name="sibling"), child, name="group")
        worker = pair.here.find("/group/worker", Worker)
        for message in Work("stash"), Work("pass on"), Work("hang") if end == "halt" else Crash(), Work("queued"):
            worker.tell(message)
        await eventually(lambda: "pass on" in lines(log), within=LONG)
        if end == "halt":
            await crash(pair.here.find("/group/sibling", Importer))
        await eventually(lambda: "queued" in lines(log), within=LONG)
    first = ["stash", "pass on", *(["hang"] if end == "halt" else [])]
    assert [line for line in lines(log) if line not in LIFE] == [*first, "stash", "queued"]


async def test_message_that_a_kill_on_the_other_node_interrupts_is_not_repeated(autojump_clock, tmp_path):
    log = tmp_path / "log"
    async with open_pair(b_grants={"a": ["spawn"]}, shutdown_within=LONG) as pair:
        pair.b.allow(Worker)
        worker = await supervise(pair.here, Child(pair.a.remote(Worker, at="b", ahead=8), str(log)))

        async def kill():
            await eventually(lambda: "hang" in lines(log), within=LONG)
            (path,) = [actor.path for actor in pair.there.dump().actors if actor.body == "Worker"]
            await pair.there.find(path, Worker).kill()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(kill)
            with pytest.raises(ActorStopped):
                await worker.ask(Work("hang"))
    assert lines(log).count("hang") == 1


async def test_error_of_another_stopped_actor_is_passed_on_at_once(elsewhere, tmp_path):
    async with elsewhere() as (system, wrap):
        worker = await system.spawn(wrap(Worker), str(tmp_path / "log"))
        with trio.fail_after(LONG), pytest.raises(ActorStopped):
            await worker.ask(Work("pass on"))
        await worker.ask(Ping())


async def test_managers_exit_after_a_failed_start(elsewhere, tmp_path):
    log = tmp_path / "log"
    async with elsewhere() as (system, wrap):
        with pytest.raises(StartFailed, match="as it was told"):
            await system.spawn(wrap(Importer), str(log), "fail")
        assert lines(log) == LIFE


@pytest.mark.system
async def test_managers_in_a_process_exit_after_a_cancelled_start(tmp_path):
    log = tmp_path / "log"
    async with open_test_system(shutdown_within=LONG) as system:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(system.spawn, in_process(Importer), str(log), "hang")
            await eventually(lambda: "open b" in lines(log), within=LONG)
            nursery.cancel_scope.cancel()
        await eventually(lambda: lines(log) == LIFE, within=LONG)
