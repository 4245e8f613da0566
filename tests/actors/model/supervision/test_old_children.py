"""The children of an actor that restarts first finish the messages that they were told."""

from contextlib import asynccontextmanager
from pathlib import Path

import pytest
import trio

from actors import Actor, Call, Child, Mailbox, Ref, method, one_for_all, one_for_one, open_system
from actors.node import in_process


class Owner(Actor[Call["Owner"]]):
    def __init__(self, starts):
        self.results = []
        starts.append(trio.current_time())

    @method
    async def run(self, function):
        return await function(self.context)

    @method
    def add(self, result):
        self.results.append(result)

    @method
    def get(self):
        return self.results

    @method
    def fail(self):
        raise KeyError


async def runner(inbox, *_):
    async for function in inbox:
        await function(inbox.context)


def store(stored, value, seconds=1):
    async def work(_):
        await trio.sleep(seconds)
        stored.append(value)

    return work


async def start_owner(system, starts=None, **options):
    supervision = await system.supervise(one_for_one())
    return await supervision.start(Child(Owner, [] if starts is None else starts, **options))


async def start_child(owner, **options):
    return await owner.ask(Owner.run(lambda context: context.spawn(runner, **options)))


@pytest.mark.actor_system(unread_failures=KeyError)
@pytest.mark.parametrize("kind", ["child", "supervised", "pool", "keys"])
@pytest.mark.parametrize("end", ["crash", "own drain", "crash in a shutdown"])
async def test_children_finish_a_long_backlog_before_the_restart(autojump_clock, kind, end):
    async def delegate(context):
        if kind == "keys":
            keys = await context.per_key(runner)
            tell = lambda work: keys.tell(len(told) % 2, work)  # noqa: E731
        elif kind == "supervised":
            tell = (await (await context.supervise(one_for_one())).start(Child(runner))).tell
        else:
            tell = (await (context.pool(runner, size=2) if kind == "pool" else context.spawn(runner))).tell
        for number in range(16):
            tell(store(stored, number))
            told.append(number)
        if end == "own drain":
            return context.drain()
        raise KeyError

    told, stored, starts = [], [], []
    async with open_system() as system:
        owner = await start_owner(system, starts)
        owner.tell(Owner.run(delegate))
        owner.tell(Owner.add(0))
        if end != "crash in a shutdown":
            await system.wait_idle()
    assert (sorted(stored), system.report.is_healthy()) == (told, True)
    assert starts[1] == pytest.approx(8 if kind in ("pool", "keys") else 16, abs=0.3)


@pytest.mark.actor_system(unread_failures=KeyError)
async def test_a_child_can_still_use_an_idle_sibling_which_then_flushes(system):
    async def batcher(inbox):
        rows = [row async for row in inbox]
        await trio.sleep(1)
        stored.extend(rows)

    async def parse(_):
        await trio.sleep(1)
        await writer.send("row")

    stored, owner = [], await start_owner(system)
    parser = await start_child(owner)
    writer = await owner.ask(Owner.run(lambda context: context.spawn(batcher)))
    for _ in range(8):
        parser.tell(parse)
    owner.tell(Owner.fail())
    await system.wait_idle()
    assert stored == ["row"] * 8


@pytest.mark.actor_system(unread_failures=KeyError)
@pytest.mark.parametrize("limit", [2, 1000])
async def test_only_the_results_of_the_old_instance_are_discarded(system, limit):
    def report(result):
        async def work(_):
            await trio.sleep(1)
            await owner.send(Owner.add(result))

        return work

    async def delegate(context):
        child = await context.spawn(runner)
        children.append(child)
        for _ in range(5):
            child.tell(report("old"))
        await trio.sleep(0.5)
        raise KeyError

    children, owner = [], await start_owner(system, mailbox=Mailbox(limit))
    owner.tell(Owner.run(delegate))
    await trio.sleep(0.1)
    children[0].tell(report("of another sender"))
    await system.wait_idle()
    assert await owner.ask(Owner.get()) == ["of another sender"]
    assert system.dead_letters.by_reason == {"crashed": 6}


@pytest.mark.actor_system(unread_failures=KeyError)
async def test_a_result_that_waits_for_space_does_not_hold_up_its_sender(system):
    async def delegate(context):
        child = await context.spawn(runner)
        owner.tell(Owner.add("queued"))
        child.tell(lambda _: owner.send(Owner.add("old")))
        child.tell(store(stored, "next"))
        await trio.sleep(1)
        raise KeyError

    stored, owner = [], await start_owner(system, mailbox=Mailbox(1))
    owner.tell(Owner.run(delegate))
    await system.wait_idle()
    assert (stored, await owner.ask(Owner.get())) == (["next"], ["queued"])


@pytest.mark.actor_system(unread_failures=KeyError)
async def test_input_that_a_child_reads_by_itself_reaches_the_next_instance(system):
    async def read():
        await trio.sleep(0.5)
        await owner.send(Owner.add("input"))

    async def delegate(context):
        child = await context.spawn(runner)
        child.tell(begin_reading)
        child.tell(store([], None))
        context.start_soon(store(stored, "old task", 0.5), None)
        await trio.sleep(0.1)
        raise KeyError

    async def begin_reading(context):
        context.start_soon(read)

    stored, owner = [], await start_owner(system)
    owner.tell(Owner.run(delegate))
    await system.wait_idle()
    assert (await owner.ask(Owner.get()), stored) == (["input"], [])


@pytest.mark.actor_system(unread_failures=KeyError)
@pytest.mark.parametrize(("problem", "seconds"), [("hangs", 6), ("asks the owner", 1), ("loops", 1)])
async def test_a_child_that_cannot_finish_costs_only_its_own_messages(system, caplog, problem, seconds):
    async def loop(context):
        await trio.sleep(0.1)
        context.ref.tell(loop)

    async def begin_ticking(context):
        context.send_every(0.3, store([], None, 0))

    async def begin_loop(context):
        context.ref.tell(loop)

    stored, starts = [], []
    owner = await start_owner(system, starts)
    bad, good = await start_child(owner), await start_child(owner)
    good.tell(begin_ticking)
    good.tell(store(stored, "good"))
    bad.tell(store([], None, 0.01))
    bad.tell(
        {"hangs": store(stored, "bad", 3600), "asks the owner": lambda _: owner.ask(Owner.get()), "loops": begin_loop}[
            problem
        ]
    )
    owner.tell(Owner.fail())
    await system.wait_idle()
    assert (stored, starts[1]) == (["good"], pytest.approx(seconds, abs=0.5))
    assert ("loses its messages (1)" in caplog.text) == (problem != "loops")


@pytest.mark.actor_system(unread_failures=KeyError)
@pytest.mark.parametrize("is_in_shutdown", [False, True])
async def test_a_loss_makes_only_a_shutdown_in_progress_unhealthy(autojump_clock, is_in_shutdown):
    async with open_system() as system:
        owner = await start_owner(system)
        pool = await owner.ask(Owner.run(lambda context: context.pool(runner, size=1)))
        pool.tell(store([], None, 3600))
        owner.tell(Owner.fail())
        owner.tell(Owner.add(0))
        if not is_in_shutdown:
            await system.wait_idle()
    assert system.report.is_healthy() is not is_in_shutdown


@pytest.mark.actor_system(unread_failures=(KeyError, RuntimeError))
@pytest.mark.parametrize("how", ["stop", "kill", "lost lock"])
async def test_a_stop_or_a_lost_lock_ends_the_wait(system, how):
    @asynccontextmanager
    async def lock():
        with trio.move_on_after(1.5):
            yield

    stored, owner = [], await start_owner(system)
    child = await start_child(owner)
    if how == "lost lock":
        await owner.ask(Owner.run(lambda context: context.enter(lock())))
    for number in range(10):
        child.tell(store(stored, number))
    owner.tell(Owner.fail())
    await trio.sleep(1.5)
    if how != "lost lock":
        await getattr(owner, how)()
    await system.wait_idle()
    assert (stored, trio.current_time() < 2) == ([0], True)


@pytest.mark.actor_system(unread_failures=KeyError)
@pytest.mark.parametrize(("count", "finished"), [(3, 3), (10, 7)])
async def test_a_group_restart_waits_as_long_as_for_a_handler(system, count, finished):
    supervision = await system.supervise(one_for_all())
    stored, owner, sibling = [], await supervision.start(Child(Owner, [])), await supervision.start(Child(Owner, []))
    child = await start_child(owner)
    for number in range(count):
        child.tell(store(stored, number, 0.7))
    sibling.tell(Owner.fail())
    await system.wait_idle()
    assert (stored, owner.generation) == ([*range(finished)], 2)


@pytest.mark.actor_system(unread_failures=KeyError)
async def test_keys_of_an_unsupervised_actor_finish_if_a_supervisor_gets_its_crash(system):
    async def delegate(context):
        keys = await context.per_key(runner)
        for number in range(8):
            keys.tell("a", store(stored, number))
        raise KeyError

    stored, starts = [], []
    owner = await start_owner(system, starts)
    (await start_child(owner)).tell(delegate)
    await trio.sleep(1)
    owner.tell(Owner.add("for the next instance"))
    await system.wait_idle()
    assert (stored, len(starts), system.crashes) == ([*range(8)], 2, 1)
    assert await owner.ask(Owner.get()) == ["for the next instance"]


async def test_a_crash_that_ends_the_system_does_not_wait(autojump_clock):
    async def delegate(context):
        (await context.spawn(runner)).tell(store([], None))
        raise KeyError

    async def main():
        async with open_system() as system:
            (await system.spawn(runner)).tell(delegate)
            await system.wait_stopped()

    with pytest.RaisesGroup(KeyError):
        await main()
    assert trio.current_time() == 0


@pytest.mark.actor_system(unread_failures=KeyError)
async def test_the_result_of_a_request_reaches_the_next_instance(system):
    async def forward(_):
        await owner.send(Owner.add("confirmed"))

    async def ask_sibling(_):
        await trio.sleep(1)
        await connection.ask(Owner.run(forward))

    owner = await start_owner(system)
    connection = await owner.ask(Owner.run(lambda context: context.spawn(Owner, [])))
    (await start_child(owner)).tell(ask_sibling)
    owner.tell(Owner.fail())
    await system.wait_idle()
    assert await owner.ask(Owner.get()) == ["confirmed"]


@pytest.mark.actor_system(unread_failures=KeyError)
async def test_a_sender_that_never_pauses_does_not_keep_the_actor_from_restarting(system):
    async def feed():
        while len(starts) < 2 and child.alive:
            child.tell(store(stored, None, 0.1))
            await trio.sleep(0.08)

    stored, starts = [], []
    owner = await start_owner(system, starts)
    child = await start_child(owner)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(feed)
        await trio.sleep(1)
        owner.tell(Owner.fail())
    await system.wait_idle()
    assert starts[1] < 10
    assert len(stored) >= 6 / 0.08  # All that it had accepted when it began to drain.


class Total(Actor[Call["Total"]]):
    def __init__(self, folder):
        self.folder, self.pages = folder, 0

    @method
    async def delegate_and_fail(self) -> None:
        pool = await self.context.pool(in_process(PageWriter), self.context.ref, self.folder, size=1)
        for page in range(5):
            pool.tell(PageWriter.write(page))
        raise KeyError

    @method
    def add(self, pages: int) -> int:
        self.pages += pages
        return self.pages


class PageWriter(Actor[Call["PageWriter"]]):
    def __init__(self, total: Ref[Call[Total]], folder: Path) -> None:
        self.total, self.folder = total, folder

    @method
    async def write(self, page: int) -> None:
        (self.folder / str(page)).touch()
        await self.total.send(Total.add(1))


@pytest.mark.actor_system(unread_failures=KeyError)
@pytest.mark.system
async def test_child_processes_finish_their_messages_and_their_results_are_discarded(tmp_path):
    async with open_system() as system:
        total = await (await system.supervise(one_for_one())).start(Child(Total, tmp_path))
        total.tell(Total.delegate_and_fail())
        await system.wait_idle()
        assert await total.ask(Total.add(0)) == 0
    assert sorted(path.name for path in tmp_path.iterdir()) == list("01234")
