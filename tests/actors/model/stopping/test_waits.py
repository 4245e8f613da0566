"""How long a stop waits: longer for an actor that progresses, and no longer for one that is stuck."""

from contextlib import asynccontextmanager, suppress

import pytest
import trio

from actors import Actor, ActorError, Child, Supervisor, handles, one_for_one, open_system
from leases import open_leases

from ._actors import Save, Store, Worker, idle, nested, stuck


async def shut_down(*children):
    """Return the seconds that a shutdown of these children takes, and whether it is healthy."""
    async with open_system() as system:
        await system.supervise(one_for_one(), *children)
        began = trio.current_time()
    return trio.current_time() - began, system.report.is_healthy()


class Batcher(Worker):
    """Saves its results only in `stopping`, one in each second."""

    async def save(self, row):
        pass

    async def stopping(self, reason):
        for row in range(self.count):
            await trio.sleep(1)
            await super().save(row)


class Relay(Actor[Save]):
    """Passes on each row, and a last one when it stops."""

    @handles(Save)
    def save(self, msg):
        self.context.system.find("/store", Store).tell(msg)

    async def stopping(self, reason):
        await trio.sleep(1)
        self.save(Save("last"))


@pytest.mark.parametrize("siblings", [0, 8, 200])
@pytest.mark.parametrize("how", ["tell", "send", "ask"])
@pytest.mark.parametrize("depth", [0, 2])
async def test_store_outlasts_a_worker_that_uses_it(autojump_clock, siblings, how, depth):
    disk = []
    store, worker = Child(Store, disk, name="store"), Child(Worker, 5, 4, "/store", how)
    assert await shut_down(nested(store, depth), *idle(siblings), nested(worker, depth)) == (20, True)
    assert disk == [0, 1, 2, 3, 4]


@pytest.mark.parametrize(("count", "seconds"), [(5, 1), (15, 0)])
async def test_store_outlasts_a_hook_that_uses_it(autojump_clock, count, seconds):
    disk = []
    await shut_down(Child(Store, disk, name="store"), *idle(50), Child(Batcher, count, seconds))
    assert disk == list(range(count))


async def test_store_outlasts_temporary_children_that_finish_one_after_another(autojump_clock):
    disk = []
    async with open_system() as system:
        supervision = await system.supervise(one_for_one(), Child(Store, disk, name="store"), *idle(8))
        for seconds in range(2, 22, 2):
            await supervision.start(Child(Worker, 1, seconds, restart="temporary"))
    assert len(disk) == 10


async def test_explicit_timeout_is_not_extended_and_covers_a_silent_handler(autojump_clock):
    disk = []
    await shut_down(Child(Store, disk, name="store"), Child(Worker, 5, 1, shutdown=2.5))
    assert disk == [0, 1]
    await shut_down(Child(Store, disk, name="store"), *idle(8), Child(Worker, 1, 25, shutdown=26))
    assert disk == [0, 1, 0]


async def test_overloaded_worker_leaves_its_store_the_last_quarter(autojump_clock):
    disk = []
    assert await shut_down(Child(Store, disk, 7, name="store"), Child(Worker, 100, 1)) == (29, False)
    assert disk == list(range(21))


async def test_slow_hooks_that_do_not_use_each_other_overlap(autojump_clock):
    _, is_healthy = await shut_down(*idle(4), Child(Store, [], 16), Child(Store, [], 16))
    assert is_healthy


async def test_hook_behind_a_stuck_sibling_has_time_for_its_final_write(autojump_clock):
    class Closing(Actor):
        async def stopping(self, reason):
            await trio.sleep(4)
            self.context.system.find("/store", Store).tell(Save("last"))

    await shut_down(*idle(2), Child(Store, disk := [], name="store"), Child(Closing), stuck())
    assert disk == ["last"]


async def test_hook_that_does_not_fit_after_a_backlog_is_reported(autojump_clock):
    _, is_healthy = await shut_down(Child(Store, [], 16), Child(Worker, 20, 1, None))
    assert not is_healthy


async def test_stuck_actor_at_each_level_leaves_time_for_every_hook(autojump_clock):
    disk, inner = [], []
    for level in range(5):
        name = f"store{level}"
        store, worker = Child(Store, disk, 2, name=name), Child(Worker, 1, 0, f"/{name}")
        inner = [Child(Supervisor, one_for_one(), store, *inner, worker, stuck())]
    await shut_down(*inner)
    assert len(disk) == 5


async def test_caller_that_polls_until_it_is_refused_ends_at_the_cutoff(autojump_clock):
    async def poller(inbox):
        inbox.ready()
        store = inbox.context.system.find("/store", Store)
        with suppress(ActorError):
            while True:
                await store.ask(Save(0))
                await trio.sleep(0.7)

    seconds, is_healthy = await shut_down(Child(Store, [], name="store"), *idle(8), Child(poller))
    assert seconds < 23
    assert is_healthy


@pytest.mark.parametrize(("count", "seconds", "saved"), [(20, 1, 20), (100, 1, 22), (1, 1e6, 0)])
async def test_chain_of_needs_stops_in_order(autojump_clock, count, seconds, saved):
    disk = []
    async with open_system() as system:
        store = await system.spawn(Store, disk, 4, name="store")
        relay = await system.spawn(Relay, name="relay", needs=[store])
        await system.pool(Worker, count, seconds, "/relay", size=1, needs=[relay])
    assert disk == [*range(saved), "last"]


class Flusher(Worker):
    """Saves its results only in `stopping`, after a flush of 2 s."""

    async def save(self, row):
        pass

    async def stopping(self, reason):
        await trio.sleep(2)
        for row in range(self.count):
            await super().save(row)


async def test_needed_store_waits_beyond_half_the_timeout_for_a_dependent_that_progresses(autojump_clock):
    disk = []
    async with open_system() as system:
        store = await system.spawn(Store, disk, name="store")
        await system.spawn(Flusher, 16, 1, needs=[store])
    assert disk == list(range(16))
    assert system.report.is_healthy()


async def test_needed_store_waits_beyond_half_the_timeout_for_one_slow_handler(autojump_clock):
    async def slow(inbox, store):
        async for row in inbox:
            await trio.sleep(20)
            store.tell(Save(row))

    disk = []
    async with open_system() as system:
        store = await system.spawn(Store, disk)
        (await system.spawn(slow, store, needs=[store])).tell(1)
    assert disk == [1]


async def test_store_outlasts_a_sibling_that_an_outside_worker_needs(autojump_clock):
    disk = []
    async with open_system() as system:
        await system.supervise(one_for_one(), Child(Store, disk, name="store"), *idle(8), Child(Relay, name="relay"))
        await system.spawn(Worker, 18, 1, "/relay", needs=[system.find("/relay", Relay)])
    assert disk == [*range(18), "last"]


@pytest.mark.parametrize("depth", [0, 3])
async def test_drain_without_a_deadline_waits_while_a_child_progresses(system, depth):
    class Front(Actor):
        async def started(self):
            await self.context.spawn(Worker, 30, 4)

    disk = []
    supervision = await system.supervise(one_for_one(), Child(Store, disk, name="store"), nested(Child(Front), depth))
    assert (await supervision.ref.drain()).kind == "drained"
    assert disk == list(range(30))


async def test_shutdown_takes_over_a_drain_without_a_deadline(autojump_clock):
    disk = []
    async with open_system() as system:
        supervision = await system.supervise(one_for_one(), Child(Store, disk, name="store"), Child(Worker, 20, 3))
        with trio.move_on_after(40):
            await supervision.ref.drain()
    assert disk == list(range(20))


async def retries_forever(inbox):
    inbox.context.ref.tell("job")
    async for _ in inbox:
        await trio.sleep(0.1)
        inbox.context.stash()
        inbox.context.unstash_all()


async def spawns_forever(inbox):
    inbox.ready()
    while True:
        await (await inbox.context.spawn(Worker, 2, 0.4, None)).drain()


@pytest.mark.parametrize(
    ("child", "seconds"), [(stuck(), 30), (Child(retries_forever), 5), (Child(spawns_forever), 5)], ids=repr
)
async def test_drain_without_a_deadline_ends_a_child_that_makes_no_progress(autojump_clock, child, seconds):
    async with open_system() as system:
        supervision = await system.supervise(one_for_one(), child)
        await supervision.ref.drain()
        assert seconds <= trio.current_time() <= seconds + 1


@pytest.mark.parametrize("depth", [0, 2])
@pytest.mark.parametrize(("seconds", "within", "saved"), [(6, 30, 3), (29, 30, 3), (50, 60, 3), (11, 10, 0)])
async def test_drain_without_a_deadline_lets_each_handler_take_the_shutdown_timeout(
    autojump_clock, depth, seconds, within, saved
):
    disk = []
    async with open_system(shutdown_within=within) as system:
        store, worker = Child(Store, disk, name="store"), Child(Worker, 3, seconds)
        await (await system.supervise(one_for_one(), store, nested(worker, depth))).ref.drain()
        assert trio.current_time() == pytest.approx(3 * seconds if saved else within, abs=0.6)
    assert (len(disk), system.report.is_healthy()) == (saved, bool(saved))


@pytest.mark.parametrize(("how", "options", "seconds"), [("stop", {}, 5), ("drain", {"shutdown": 2}, 2)])
async def test_stop_and_explicit_timeout_do_not_wait_for_a_slow_handler(autojump_clock, how, options, seconds):
    async with open_system() as system:
        supervision = await system.supervise(one_for_one(), Child(Worker, 1, 20, None, **options))
        await trio.sleep(1)
        await getattr(supervision.ref, how)()
        assert trio.current_time() == 1 + seconds


async def enters_claim(inbox, leases):
    await inbox.context.enter(leases.claim(inbox.context.name))
    async for _ in inbox:
        raise OSError


async def holds_claim(inbox, leases):
    async with leases.claim(inbox.context.name):
        async for _ in inbox:
            raise OSError


async def take_over(leases, name):
    async with leases.claim(name):
        await trio.sleep(100)


@pytest.mark.actor_system(unread_failures=OSError)
@pytest.mark.parametrize("leader", [enters_claim, holds_claim])
@pytest.mark.parametrize("how", ["shutdown", "stop", "drain"])
async def test_stop_cancels_a_restart_that_waits_for_a_claim(autojump_clock, leader, how):
    async with open_leases("embedded:") as leases, trio.open_nursery() as nursery:
        async with open_system() as system:
            children = [Child(leader, leases, name=f"leader{n}") for n in range(8 if how == "shutdown" else 1)]
            for ref in (await system.supervise(one_for_one(max_restarts=8), *children)).children():
                nursery.start_soon(take_over, leases, ref.name)
                await trio.sleep(1)
                ref.tell("crash")
            await trio.sleep(1)
            began = trio.current_time()
            if how != "shutdown":
                await getattr(ref, how)()
        assert trio.current_time() - began <= 5
        assert system.report.is_healthy()


async def test_shutdown_cancels_a_first_start_that_waits_for_a_claim(autojump_clock):
    async def drain_soon():
        await trio.sleep(1)
        system.drain()

    async with open_leases("embedded:") as leases, leases.claim("leader"), trio.open_nursery() as nursery:
        nursery.start_soon(drain_soon)
        async with open_system() as system:
            await system.spawn(enters_claim, leases, name="leader")
    assert trio.current_time() < 6
    assert system.report.is_healthy()


@pytest.mark.actor_system(unread_failures=ZeroDivisionError)
@pytest.mark.parametrize(("before", "entry", "queued"), [(8, 1, []), (4.5, 1, []), (0, 10, [1])])
async def test_slow_restart_finishes_if_it_is_not_blocked_or_has_messages(
    autojump_clock, caplog, before, entry, queued
):
    @asynccontextmanager
    async def connect():
        await trio.sleep(entry)
        yield

    async def service(inbox):
        await trio.sleep(before)
        await inbox.context.enter(connect())
        handled.append([1 // number async for number in inbox])

    handled = []
    async with open_system() as system:
        (ref,) = (await system.supervise(one_for_one(), Child(service))).children()
        for number in 0, *queued:
            ref.tell(number)
        await trio.sleep(0.1)
    assert handled == [queued]
    assert ("still starting" in caplog.text) == (before + entry > 6)
