"""Concurrent and exclusive methods of a local actor."""

import contextvars
import threading

import pytest
import trio

from actors import (
    Actor,
    ActorCrashed,
    Child,
    Inbox,
    Mailbox,
    MailboxFull,
    MessageRefused,
    Terminated,
    handles,
    method,
    one_for_all,
    one_for_one,
    open_system,
)
from lifecycle import ContractViolation

from ._runs import on_both_clocks

USER = contextvars.ContextVar("user", default=None)


class Fetcher(Actor):
    def __init__(self, events: list) -> None:
        self.events, self.gate = events, trio.Event()

    @method(concurrent=3, raises=KeyError)
    async def fetch(self, number: int, error: Exception | None = None) -> int:
        self.events.append(("begin", number))
        try:
            await self.gate.wait()
        finally:
            self.events.append(("end", number))
        if error is not None:
            raise error
        return number

    @method(exclusive=True)
    def switch(self, name: str) -> None:
        self.events.append(name)

    @method
    def open(self) -> None:
        self.gate.set()

    @method
    def note(self, name: str) -> None:
        self.events.append(name)


def begun(events):
    return [event[1] for event in events if event[0] == "begin"]


@on_both_clocks
async def test_calls_begin_in_order_up_to_the_limit_and_other_messages_pass_the_rest(system):
    fetcher = await system.spawn(Fetcher, events := [])
    for number in range(50):
        fetcher.tell(Fetcher.fetch(number))
    await fetcher.ask(Fetcher.note("plain"))
    assert events == [("begin", 0), ("begin", 1), ("begin", 2), "plain"]
    assert fetcher.depth == 47
    fetcher.tell(Fetcher.open())
    await system.wait_idle()
    assert begun(events) == list(range(50))


@on_both_clocks
async def test_a_full_queue_holds_back_only_its_own_method(system):
    fetcher = await system.spawn(Fetcher, events := [], mailbox=Mailbox(2))
    for number in range(5):
        await fetcher.send(Fetcher.fetch(number))
        await fetcher.ask(Fetcher.note("passed"))
    with pytest.raises(MailboxFull):
        fetcher.tell(Fetcher.fetch(-1))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(fetcher.send, Fetcher.fetch(5))
        with trio.move_on_after(0.01):
            await fetcher.send(Fetcher.fetch(-2))
        await fetcher.ask(Fetcher.open())
    await system.wait_idle()
    assert begun(events) == list(range(6))


@on_both_clocks
async def test_an_exclusive_method_separates_earlier_and_later_calls(system):
    fetcher = await system.spawn(Fetcher, events := [])
    for number in range(12):
        fetcher.tell(Fetcher.fetch(number))
        if number % 4 == 3:
            fetcher.tell(Fetcher.switch(f"after {number}"))
    await fetcher.ask(Fetcher.open())  # It passes the barrier, or the test would hang.
    await fetcher.ask(Fetcher.switch("last"))
    for number in 3, 7, 11:
        position = events.index(f"after {number}")
        assert position == 2 * (number + 1) + number // 4
        assert begun(events[:position]) == list(range(number + 1))


@on_both_clocks
async def test_an_abandoned_barrier_releases_the_calls_behind_it(system):
    fetcher = await system.spawn(Fetcher, events := [])
    fetcher.tell(Fetcher.fetch(0))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(fetcher.ask, Fetcher.switch("never"))
        await trio.sleep(0.01)
        fetcher.tell(Fetcher.fetch(1))
        await trio.sleep(0.01)
        assert begun(events) == [0]
        nursery.cancel_scope.cancel()
    await trio.sleep(0.01)
    assert events == [("begin", 0), ("begin", 1)]
    fetcher.tell(Fetcher.open())


@on_both_clocks
async def test_a_timeout_cancels_only_its_own_call_and_frees_the_slot(system):
    fetcher = await system.spawn(Fetcher, events := [])
    for number in range(2):
        fetcher.tell(Fetcher.fetch(number))
    with pytest.raises(trio.TooSlowError):
        await fetcher.ask(Fetcher.fetch(2), timeout=0.05)
    fetcher.tell(Fetcher.fetch(3))
    await trio.sleep(0.01)
    assert events[2:] == [("begin", 2), ("end", 2), ("begin", 3)]
    fetcher.tell(Fetcher.open())


@on_both_clocks
async def test_a_declared_exception_fails_one_call_and_a_crash_all_running_ones(system):
    fetcher = await (await system.supervise(one_for_one())).start(Child(Fetcher, events := []))
    await fetcher.ask(Fetcher.open())
    with pytest.raises(KeyError):
        await fetcher.ask(Fetcher.fetch(0, KeyError()))
    assert fetcher.generation == 1

    class Crasher(Fetcher):
        @method(concurrent=1)
        async def crash(self) -> None:
            raise ValueError

    fetcher = await (await system.supervise(one_for_one())).start(Child(Crasher, events := []))
    async with trio.open_nursery() as nursery:

        async def ask():
            with pytest.raises(ActorCrashed):
                await fetcher.ask(Fetcher.fetch(0))

        nursery.start_soon(ask)
        await trio.sleep(0.01)
        for number in range(1, 5):
            fetcher.tell(Fetcher.fetch(number))
        with pytest.raises(ActorCrashed):
            await fetcher.ask(Crasher.crash())
    await fetcher.ask(Fetcher.open())
    await system.wait_idle()
    assert begun(events) == [0, 1, 2, 3, 4]
    assert sorted((each.message.number, each.reason) for each in system.dead_letters.recent) == [
        (1, "crashed"),
        (2, "crashed"),
    ]


@on_both_clocks
async def test_each_call_has_its_own_context_variables_sender_and_deadline(system):
    class Server(Actor):
        async def started(self) -> None:
            USER.set("the actor's")

        @method(concurrent=1)
        async def serve(self, user: str) -> tuple:
            inherited = USER.get()
            USER.set(user)
            await trio.lowlevel.checkpoint()
            return inherited, USER.get(), self.context.sender, self.context.deadline < trio.current_time() + 31

    async def client(inbox: Inbox, server, replies):
        replies.append((await server.ask(Server.serve("client"), timeout=30), inbox.context.ref))
        inbox.ready()

    server, replies = await system.spawn(Server), []
    for _ in range(3):
        server.tell(Server.serve("other"))
    await system.spawn(client, server, replies)
    assert replies[0][0] == ("the actor's", "client", replies[0][1], True)
    assert await server.ask(Server.serve("main")) == ("the actor's", "main", None, False)


@on_both_clocks
async def test_a_call_cannot_defer_or_stash(system):
    class Deferring(Actor):
        @method(concurrent=1, raises=TypeError)
        async def defer(self, stashes: bool) -> None:
            self.context.stash() if stashes else self.context.later(Deferring.defer)

    ref = await system.spawn(Deferring)
    for stashes, name in (False, "later"), (True, "stash"):
        with pytest.raises(TypeError, match=rf"Deferring\.defer cannot use context\.{name}"):
            await ref.ask(Deferring.defer(stashes))


@on_both_clocks
async def test_a_termination_notice_waits_for_its_senders_queued_calls(system):
    class Collector(Fetcher):
        @method
        def watch(self, ref: object) -> None:
            self.context.watch(ref)

        @handles(Terminated)
        def ended(self, _) -> None:
            self.events.append("notice")

    async def worker(inbox: Inbox, collector):
        async for count in inbox:
            for number in range(count):
                collector.tell(Fetcher.fetch(number))

    collector = await system.spawn(Collector, events := [])
    ref = await system.spawn(worker, collector)
    await collector.ask(Collector.watch(ref))
    ref.tell(6)
    await ref.drain()
    await collector.ask(Fetcher.note("passed"))
    collector.tell(Fetcher.open())
    await system.wait_idle()
    assert begun(events[: events.index("notice")]) == list(range(6))


@on_both_clocks
async def test_a_queued_call_goes_to_the_behavior_that_is_current_when_it_begins(system):
    class Closed(Actor):
        @method
        def ping(self) -> None: ...

    class Closing(Fetcher):
        @method
        def close(self) -> None:
            self.context.become(Closed())
            self.gate.set()

    fetcher = await system.spawn(Closing, events := [])
    for number in range(3):
        fetcher.tell(Fetcher.fetch(number))
    async with trio.open_nursery() as nursery:

        async def ask():
            with pytest.raises(MessageRefused):
                await fetcher.ask(Fetcher.fetch(3))

        nursery.start_soon(ask)
        await trio.sleep(0.01)
        fetcher.tell(Closing.close())
    assert begun(events) == [0, 1, 2]


@on_both_clocks
async def test_a_call_that_leaves_a_scope_open_crashes_its_actor(system):
    class Leaky(Actor):
        @method(concurrent=1)
        async def leak(self) -> None:
            trio.CancelScope().__enter__()

    ref = await (await system.supervise(one_for_one())).start(Child(Leaky))
    with pytest.raises(ActorCrashed) as crash:
        await ref.ask(Leaky.leak())
    assert isinstance(crash.value.cause, ContractViolation)


@pytest.mark.parametrize("has_own_timeout", [False, True])
async def test_a_cancelled_call_keeps_its_slot_until_its_thread_returns(has_own_timeout):
    release, began, events = threading.Event(), trio.Event(), []

    def block():
        trio.from_thread.run_sync(began.set, trio_token=token)
        release.wait(30)
        events.append("thread returned")

    class Blocker(Actor):
        @method(concurrent=1)
        async def work(self, blocks: bool) -> None:
            events.append("call")
            with scope if blocks else trio.CancelScope():
                if blocks:
                    await self.context.service.lanes.storage_io.run(block)

    token, scope = trio.lowlevel.current_trio_token(), trio.CancelScope()
    async with open_system() as system:
        ref = await system.spawn(Blocker)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(ref.ask, Blocker.work(True))
            await began.wait()
            (scope if has_own_timeout else nursery.cancel_scope).cancel()
        ref.tell(Blocker.work(False))
        await trio.sleep(0.7)  # longer than the wait for the call of a background task
        release.set()
    assert events == ["call", "thread returned", "call"]


class Limited(Actor):
    """Its calls need its own timer and its own plain method."""

    def __init__(self, done: list) -> None:
        self.done, self.tokens = done, trio.Semaphore(0)

    async def started(self) -> None:
        self.context.send_every(1, Limited.refill())

    @method
    def refill(self) -> None:
        self.tokens.release()

    @method
    def record(self, number: int) -> None:
        self.done.append(number)

    @method(concurrent=2)
    async def call(self, number: int) -> None:
        await self.tokens.acquire()
        await self.context.ref.ask(Limited.record(number))


@pytest.mark.parametrize(("ending", "finished"), [("drain", 4), ("stop", 2)])
async def test_a_stopping_actor_still_takes_the_messages_that_its_calls_need(actor_system, ending, finished):
    ref = await actor_system.spawn(Limited, done := [])
    for number in range(4):
        ref.tell(Limited.call(number))
    await trio.sleep(0.5)
    assert not (await getattr(ref, ending)()).failed
    assert done == list(range(finished))


async def test_a_call_that_a_drain_refuses_more_work_is_reported_without_a_crash(actor_system, caplog):
    class Crawler(Actor):
        @method(concurrent=2)
        async def visit(self, has_link: bool) -> None:
            await trio.sleep(1 if has_link else 2)
            if has_link:
                await self.context.ref.send(Crawler.visit(False))

    crawler = await actor_system.spawn(Crawler)
    for has_link in True, False:
        crawler.tell(Crawler.visit(has_link))
    assert (await crawler.drain()).kind == "drained"
    assert [each.message for each in actor_system.dead_letters.recent] == [Crawler.visit(True)]
    assert "Crawler.visit could not send to it, and has not finished" in caplog.text


async def test_a_shutdown_keeps_the_timer_that_calls_need(autojump_clock):
    async with open_system() as system:
        ref = await system.spawn(Limited, done := [])
        for number in range(10):
            ref.tell(Limited.call(number))
    assert done == list(range(10))
    assert system.report.is_healthy()


@pytest.mark.actor_system(unread_failures=ValueError)
async def test_a_siblings_restart_waits_for_the_running_calls_and_keeps_the_queued_ones(autojump_clock):
    class Fragile(Actor):
        @method
        def crash(self) -> None:
            raise ValueError

    async with open_system() as system:
        tree = await system.supervise(one_for_all())
        fragile, ref = await tree.start(Child(Fragile)), await tree.start(Child(Limited, done := []))
        for number in range(4):
            ref.tell(Limited.call(number))
        await trio.sleep(0.5)
        fragile.tell(Fragile.crash())
        while ref.generation == 1:  # noqa: ASYNC110
            await trio.sleep(0.1)
        assert done == [0, 1]
        await system.wait_idle()
        assert done == [0, 1, 2, 3]
    assert [each.message for each in system.dead_letters.recent] == [Fragile.crash()]


async def test_a_pool_counts_calls_as_load(actor_system):
    pool = await actor_system.pool(Fetcher, [], size=2)
    for number in range(10):
        pool.tell(Fetcher.fetch(number))
        await trio.sleep(1)
    assert [member.depth for member in pool.members] == [2, 2]
    pool.broadcast(Fetcher.open())
