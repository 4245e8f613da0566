"""Streams from a local actor."""

import contextvars
import functools
import gc
import weakref
from collections.abc import AsyncIterator

import pytest
import trio

from actors import Actor, ActorCrashed, ActorStopped, Child, Mailbox, MailboxFull, Topic, method, one_for_one

from ._runs import on_both_clocks, read_all


class Source(Actor):
    def __init__(self) -> None:
        self.events = []

    @method
    async def count(self, count: int) -> AsyncIterator[int]:
        try:
            for number in range(count):
                yield number
                self.events.append(number)
        finally:
            self.events.append("finally")

    @method(concurrent=4)
    async def follow(self, count: int) -> AsyncIterator[int]:
        try:
            for number in range(count):
                yield number
                self.events.append(number)
        finally:
            with trio.CancelScope(shield=True):
                await trio.sleep(0.01)
            self.events.append("finally")

    @method(ahead=16)
    async def hurry(self, made: list, count: int) -> AsyncIterator[int]:
        for number in range(count):
            made.append(number)
            if number % 3:
                await trio.lowlevel.checkpoint()
            yield number

    @method(shield=True)
    async def finish(self) -> AsyncIterator[int]:
        for number in range(3):
            yield number
            self.events.append(number)

    @method(raises=KeyError, ahead=8)
    async def fail(self, error: Exception) -> AsyncIterator[int]:
        yield 1
        yield 2
        raise error

    @method
    async def slow(self) -> AsyncIterator[int]:
        for number in range(3):
            await trio.sleep(0.05)
            yield number

    @method
    def seen(self) -> list:
        return list(self.events)


@on_both_clocks
async def test_a_stream_delivers_all_items_in_order(system):
    source = await system.spawn(Source)
    for message in Source.count(300), Source.follow(300), Source.hurry([], 300):
        assert await read_all(source.stream(message)) == list(range(300))
    assert await read_all(source.stream(Source.count(0))) == []


@on_both_clocks
async def test_code_after_a_yield_runs_only_when_the_next_item_is_wanted(system):
    for request in Source.count, Source.follow:
        source = await system.spawn(Source)
        async with source.stream(request(100)) as items:
            assert [await anext(items), await anext(items)] == [0, 1]
            await trio.sleep(0.01)
        assert await source.ask(Source.seen()) == [0, "finally"]


@on_both_clocks
async def test_a_generator_runs_ahead_by_at_most_its_limit(system):
    source, made, leads = await system.spawn(Source), [], []
    async with source.stream(Source.hurry(made, 100)) as items:
        async for number in items:
            await trio.sleep(0.001)
            leads.append(len(made) - number - 1)
    assert 8 <= max(leads) <= 16


@on_both_clocks
async def test_a_shielded_generator_finishes_without_its_consumer(system):
    source = await system.spawn(Source)
    async with source.stream(Source.finish()) as items:
        await anext(items)
    assert await source.ask(Source.seen()) == [0, 1, 2]


@on_both_clocks
async def test_a_failure_comes_after_the_earlier_items(system):
    source = await (await system.supervise(one_for_one())).start(Child(Source))
    for error, expected, generation in (KeyError("a"), KeyError, 1), (ValueError("b"), ActorCrashed, 2):
        got = []
        with pytest.raises(expected):
            async with source.stream(Source.fail(error)) as items:
                await trio.sleep(0.01)
                async for item in items:
                    got.append(item)  # noqa: PERF401
        await source.ask(Source.seen())
        assert (got, source.generation) == ([1, 2], generation)


@on_both_clocks
async def test_a_kill_ends_a_stream_with_an_error(system):
    for request in Source.count, Source.follow:
        source = await system.spawn(Source)
        async with source.stream(request(100)) as items:
            await anext(items)
            await source.kill()
            with pytest.raises(ActorStopped):
                await anext(items)


@on_both_clocks
async def test_a_timeout_around_one_read_loses_nothing(system):
    source, got, timeouts = await system.spawn(Source), [], 0
    async with source.stream(Source.slow()) as items:
        while len(got) < 3:
            with trio.move_on_after(0.002) as scope:
                got.append(await anext(items))
            timeouts += scope.cancelled_caught
    assert got == [0, 1, 2]
    assert timeouts


async def test_a_timeout_around_a_yield_counts_the_consumers_time(actor_system):
    class Impatient(Actor):
        @method
        async def items(self) -> AsyncIterator[str]:
            with trio.move_on_after(5):
                while True:
                    yield "in time"  # noqa: ASYNC119
            yield f"late at {trio.current_time() - began:g}"

    began = trio.current_time()
    async with (await actor_system.spawn(Impatient)).stream(Impatient.items()) as items:
        assert await anext(items) == "in time"
        await trio.sleep(60)
        assert [item async for item in items] == ["late at 5"]


@pytest.mark.parametrize("concurrent", [None, 2])
async def test_a_generator_that_catches_timeouts_at_its_yield_cannot_pile_up_items(actor_system, concurrent, caplog):
    class Heart(Actor):
        beats = 0

        @method(concurrent=concurrent)
        async def beat(self) -> AsyncIterator[int]:
            while True:
                with trio.move_on_after(1):
                    self.beats += 1
                    yield self.beats  # noqa: ASYNC119

        @method
        def count(self) -> int:
            return self.beats

    heart = await actor_system.spawn(Heart)
    async with heart.stream(Heart.beat()) as items:
        await trio.sleep(5000)
        assert [await anext(items) for _ in range(1001)] == list(range(1, 1002))
        with pytest.raises(RuntimeError, match="Keep the `yield` outside the timeout"):
            await anext(items)
        assert await heart.ask(Heart.count()) == 1002
    assert "has ended a stream" in caplog.text


@on_both_clocks
async def test_a_stream_that_is_always_ready_lets_other_tasks_run_and_can_be_cancelled(system):
    source = await system.spawn(Source)
    for message in Source.count(10**9), Source.hurry([], 10**9):
        async with trio.open_nursery() as nursery:

            async def cancel_later(nursery=nursery):
                for _ in range(20):
                    await trio.lowlevel.checkpoint()
                nursery.cancel_scope.cancel()

            nursery.start_soon(cancel_later)
            await read_all(source.stream(message))
        assert nursery.cancel_scope.cancelled_caught


@on_both_clocks
async def test_a_streaming_message_is_refused_on_every_other_route(system):
    class Ticker(Source):
        @method(raises=TypeError)
        def start(self) -> None:
            self.context.send_after(1, Source.count(1))

    source, message = await system.spawn(Ticker), Source.count(1)
    topic = Topic("news")
    topic.subscribe(source)
    await read_all(source.stream(message))  # The class is then known to the fast paths.
    for send in source.ask, source.send, lambda _: source.ask(Ticker.start()):
        with pytest.raises(TypeError, match=r"ref\.stream\(Source\.count"):
            await send(message)
    for tell in source.tell, topic.publish:
        with pytest.raises(TypeError, match=r"ref\.stream"):
            tell(message)
    with pytest.raises(TypeError, match=r"Use ask\(Source\.seen"):
        source.stream(Source.seen())
    assert source.generation == 1


@on_both_clocks
async def test_a_stream_is_read_only_in_its_block_and_by_one_task_at_a_time(system):
    source = await system.spawn(Source)
    stream = source.stream(Source.slow())
    with pytest.raises(TypeError, match="async with"):
        aiter(stream)
    async with stream as items, trio.open_nursery() as nursery:
        nursery.start_soon(anext, items)
        await trio.sleep(0.001)
        with pytest.raises(trio.BusyResourceError):
            await anext(items)
    with pytest.raises(trio.ClosedResourceError):
        await anext(items)
    with pytest.raises(RuntimeError, match="only once"):
        await stream.__aenter__()


@on_both_clocks
async def test_entering_raises_what_an_ask_would(system):
    source = await system.spawn(Source, mailbox=Mailbox(1, "reject"))
    source.tell(Source.seen())
    with pytest.raises(MailboxFull):
        await read_all(source.stream(Source.count(1)))
    await source.drain()
    with pytest.raises(ActorStopped):
        await read_all(source.stream(Source.count(1)))


@on_both_clocks
async def test_a_stream_that_is_left_in_the_mailbox_never_begins(system):
    source = await system.spawn(Source)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(read_all, source.stream(Source.slow()))
        await trio.sleep(0.001)
        async with source.stream(Source.count(5)):
            pass
    assert await source.ask(Source.seen()) == []


@on_both_clocks
async def test_the_cleanup_of_a_concurrent_stream_may_ask_its_own_actor(system):
    class Hub(Actor):
        members = 0

        @method(concurrent=2)
        async def join(self) -> AsyncIterator[None]:
            self.members += 1
            try:
                yield
            finally:
                with trio.CancelScope(shield=True):
                    await self.context.ref.ask(Hub.leave())

        @method
        def leave(self) -> None:
            self.members -= 1

        @method
        def size(self) -> int:
            return self.members

    hub = await system.spawn(Hub)
    async with hub.stream(Hub.join()) as items:
        await anext(items)
        assert await hub.ask(Hub.size()) == 1
    assert await hub.ask(Hub.size()) == 0


async def test_messages_wait_only_for_the_cleanups_that_began_before_them(actor_system):
    class Hub(Actor):
        closed = 0

        @method(concurrent=100)
        async def join(self) -> AsyncIterator[None]:
            try:
                yield
            finally:
                with trio.CancelScope(shield=True):
                    await trio.sleep(1)
                self.closed += 1

        @method
        def count(self) -> int:
            return self.closed

    async def leave_after(number):
        async with hub.stream(Hub.join()) as items:
            await anext(items)
            await trio.sleep(1 + number / 4)
        left_at = trio.current_time()
        assert await hub.ask(Hub.count()) > number
        assert trio.current_time() - left_at == pytest.approx(1)

    hub = await actor_system.spawn(Hub)
    async with trio.open_nursery() as nursery:
        for number in range(40):
            nursery.start_soon(leave_after, number)


async def test_a_cleanup_that_waits_for_a_message_holds_the_actor_for_at_most_five_seconds(actor_system, caplog):
    class Door(Actor):
        def __init__(self) -> None:
            self.opened = trio.Event()

        @method(concurrent=1)
        async def wait(self) -> AsyncIterator[None]:
            try:
                yield
            finally:
                with trio.CancelScope(shield=True):
                    await self.opened.wait()

        @method
        def open(self) -> None:
            self.opened.set()

    door = await actor_system.spawn(Door)
    async with door.stream(Door.wait()) as items:
        await anext(items)
    began = trio.current_time()
    await door.ask(Door.open())
    assert trio.current_time() - began == pytest.approx(5)
    assert "Door.wait is still running 5 s after its consumer has left" in caplog.text


@on_both_clocks
async def test_a_decorator_keeps_a_generator_a_stream_unless_it_is_async(system):
    def passing(fn):
        return functools.wraps(fn)(lambda *args: fn(*args))

    def collecting(fn):
        @functools.wraps(fn)
        async def collect(*args):
            return [item async for item in fn(*args)]

        return collect

    class Decorated(Actor):
        @method
        @passing
        async def streamed(self):
            yield 1

        @method
        @collecting
        async def collected(self):
            yield 2

    class Delegating(Decorated):
        def streamed(self):
            return super().streamed()

    for cls in Decorated, Delegating:
        ref = await system.spawn(cls)
        assert await read_all(ref.stream(cls.streamed())) == [1]
        assert await ref.ask(cls.collected()) == [2]


@on_both_clocks
async def test_a_nested_generator_that_yields_inside_its_timeout_is_named(system):
    async def helper():
        with trio.move_on_after(0.2):
            while True:
                yield 1  # noqa: ASYNC119

    kept = []

    class Nesting(Actor):
        @method
        async def items(self) -> AsyncIterator[int]:
            kept.append(helper())
            async for item in kept[-1]:
                yield item

    ref = await (await system.supervise(one_for_one())).start(Child(Nesting))
    with pytest.raises(ActorCrashed) as crash:
        async with ref.stream(Nesting.items()) as items:
            async for _ in items:
                await trio.sleep(0.1)
    assert "trio.as_safe_channel" in str(crash.value.cause)
    async with ref.stream(Nesting.items()) as items:  # Leaving in time is no crash.
        await anext(items)
    await system.wait_idle()
    assert ref.generation == 2
    for generator in kept:
        await generator.aclose()


@on_both_clocks
async def test_a_stream_follows_its_key_to_the_next_actor(system):
    class Session(Source):
        def __init__(self, key) -> None:
            super().__init__()

        @method
        async def close(self) -> None:
            await trio.sleep(0.01)
            self.context.stop()

    sessions = await system.per_key(Session)
    sessions.tell("a", Session.close())
    assert await read_all(sessions.stream("a", Session.count(3))) == [0, 1, 2]


async def test_a_key_does_not_expire_during_a_stream(actor_system):
    sessions = await actor_system.per_key(lambda key: Source(), idle_timeout=1)
    async with sessions.stream("a", Source.follow(3)) as items:
        await anext(items)
        await trio.sleep(10)
        assert await sessions.ask("a", Source.seen()) == []
        assert [item async for item in items] == [1, 2]
    assert await sessions.ask("a", Source.seen()) == [0, 1, 2, "finally"]


async def test_the_stream_of_a_pool_waits_for_a_member_with_space(actor_system):
    class Member(Source):
        @method
        async def sleep(self, seconds: float) -> None:
            await trio.sleep(seconds)

    pool = await actor_system.pool(Member, size=2, mailbox=Mailbox(1))
    for member, seconds in zip(pool.members, (100, 1), strict=True):
        await member.send(Member.sleep(seconds))
        await member.send(Member.sleep(seconds))
    began = trio.current_time()
    assert await read_all(pool.stream(Member.count(2))) == [0, 1]
    assert trio.current_time() - began == pytest.approx(2)
    await actor_system.wait_idle()


@on_both_clocks
async def test_a_finished_stream_keeps_nothing_alive(system):
    class Item: ...

    class Maker(Actor):
        @method(concurrent=1, ahead=4)
        async def make(self, seed: Item) -> AsyncIterator[Item]:
            while True:
                item = Item()
                made.append(weakref.ref(item))
                yield item

    maker, made, context = await system.spawn(Maker), [], dict(contextvars.copy_context())
    seed = Item()
    made.append(weakref.ref(seed))
    async with maker.stream(Maker.make(seed)) as items:
        await anext(items)
    del seed, items
    await system.wait_idle()
    gc.collect()
    assert [each() for each in made] == [None] * len(made)
    assert all(context.get(name) is value for name, value in contextvars.copy_context().items())
