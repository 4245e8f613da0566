"""Stop code finds its rate limiter running and its subscribers open, and many slow hooks fit the timeout."""

from itertools import pairwise

import pytest
import trio

from actors import Actor, Child, Supervisor, Topic, batched, method, one_for_one, open_system, rest_for_one

from ._actors import Save, Store


class Limiter(Actor):
    """Gives out five tokens every 0.5 s."""

    def __init__(self, refilled_by):
        self.refilled_by, self.tokens = refilled_by, 5

    async def started(self):
        if self.refilled_by == "send_every":
            self.context.send_every(0.5, Limiter.refill())
        elif self.refilled_by == "send_after":
            self.context.send_after(0.5, Limiter.refill())
        else:
            self.context.start_soon(self.keep_refilling)

    async def keep_refilling(self):
        while True:
            await trio.sleep(0.5)
            await getattr(self.context.ref, self.refilled_by)(Limiter.refill())

    @method
    def refill(self) -> None:
        self.tokens = 5
        if self.refilled_by == "send_after":
            self.context.send_after(0.5, Limiter.refill())

    @method
    def take(self) -> bool:
        self.tokens -= 1
        return self.tokens >= 0

    @batched(10)
    def take_in_batch(self, rows: list[int]) -> list[bool]:
        return [self.take() for _ in rows]


class Uploader(Actor):
    def __init__(self, limiter, uploaded, rows, request):
        self.limiter, self.uploaded, self.rows, self.request = limiter, uploaded, rows, request

    @method
    async def upload(self, rows: int) -> None:
        for row in range(rows):
            while not await self.limiter.ask(self.request):  # noqa: ASYNC110
                await trio.sleep(0.1)
            self.uploaded.append(row)

    async def stopping(self, reason):
        await self.upload(self.rows)


@pytest.mark.parametrize("request_", [Limiter.take(), Limiter.take_in_batch(1)], ids=["plain", "batched"])
@pytest.mark.parametrize("refilled_by", ["send_every", "send_after", "send", "ask"])
async def test_rate_limiter_is_refilled_until_the_last_hook_has_its_tokens(autojump_clock, refilled_by, request_):
    uploaded = []
    async with open_system() as system:
        limiter = await system.spawn(Limiter, refilled_by)
        for rows in 30, 1:
            await system.spawn(Uploader, limiter, uploaded, rows, request_)
    assert (len(uploaded), system.report.is_healthy()) == (31, True)
    assert trio.current_time() < 5


async def test_rate_limiter_is_refilled_for_the_message_of_a_hook(autojump_clock):
    class Collector(Actor):
        async def stopping(self, reason):
            uploader.tell(Uploader.upload(20))

    uploaded = []
    async with open_system() as system:
        uploader = await system.spawn(Uploader, await system.spawn(Limiter, "send_every"), uploaded, 0, Limiter.take())
        await system.spawn(Collector)
    assert (len(uploaded), system.report.is_healthy()) == (20, True)


class Program(Actor):
    def __init__(self, stops, name, seconds):
        self.stops, self.name, self.seconds = stops, name, seconds

    async def stopping(self, reason):
        began = trio.current_time()
        await trio.sleep(self.seconds)
        self.stops[self.name] = (began, trio.current_time())


class Other(Program):
    pass


def are_in_turn(stops, names):
    return all(stops[one][1] <= stops[other][0] for one, other in pairwise(names))


@pytest.mark.parametrize("seconds", [1.5, 5, 20])
@pytest.mark.parametrize("shape", ["one class", "alternating", "nested"])
async def test_thirty_slow_children_all_finish_their_hooks(autojump_clock, shape, seconds):
    stops = {}
    classes = [Program, Other] * 15 if shape == "alternating" else [Program] * 30
    children = [Child(each, stops, number, seconds) for number, each in enumerate(classes)]
    if shape == "nested":
        children = [Child(Supervisor, one_for_one(), child) for child in children]
    async with open_system() as system:
        await system.supervise(one_for_one(), *children)
    assert (len(stops), system.report.is_healthy()) == (30, True)


async def test_children_that_fit_stop_in_turn_among_many_of_another_class(autojump_clock):
    stops = {}
    quick = [Child(Other, stops, number, 0) for number in range(30)]
    async with open_system() as system:
        await system.supervise(one_for_one(), *quick, *[Child(Program, stops, name, 1.5) for name in "abcd"])
    assert are_in_turn(stops, [*"dcba", *reversed(range(30))])


async def test_children_of_a_rest_for_one_keep_their_order(autojump_clock):
    stops = {}
    seconds = [*[0.1] * 9, 5]
    async with open_system() as system:
        await system.supervise(rest_for_one(), *[Child(Program, stops, *each) for each in enumerate(seconds)])
    assert are_in_turn(stops, [*reversed(range(10))])


ROWS = Topic("rows")


class Publisher(Actor):
    def __init__(self, seconds, *refs):
        self.seconds, self.refs = seconds, refs

    def flush(self):
        ROWS.publish(Save("last"))

    async def stopping(self, reason):
        await trio.sleep(self.seconds)
        self.flush()


@pytest.mark.parametrize("seconds", [0, 5])
@pytest.mark.parametrize("has_other_ref", [False, True])
async def test_hook_reaches_the_later_subscriber_of_a_modules_topic(autojump_clock, seconds, has_other_ref):
    disk = []
    async with open_system() as system:
        await system.spawn(Publisher, seconds, *([await system.spawn(Store, [])] if has_other_ref else []))
        ROWS.subscribe(await system.spawn(Store, disk))
        await system.spawn(Store, disk)
    assert (disk, system.report.is_healthy()) == (["last"], True)


async def test_subscriber_stops_before_its_store_and_does_not_wait_long_for_an_unrelated_hook(autojump_clock):
    class Subscriber(Actor):
        def __init__(self, store):
            self.store = store

        async def stopping(self, reason):
            await trio.sleep(12)
            await self.store.send(Save("total"))

    disk, stops = [], {}
    async with open_system() as system:
        await system.spawn(Program, stops, "unrelated", 25)
        ROWS.subscribe(await system.spawn(Subscriber, await system.spawn(Store, disk)))
    assert (disk, len(stops), system.report.is_healthy()) == (["total"], 1, True)
