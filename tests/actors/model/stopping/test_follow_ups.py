"""`wait_idle` and a shutdown wait 5 s for the tasks and retries that handlers begin, and log those that they cut."""

from collections.abc import AsyncIterator

import pytest
import trio

from actors import Actor, Child, Inbox, batched, method, one_for_one, open_system
from actors.node import in_process

from ._signals import service


class Mailer(Actor):
    """Starts a task of `seconds` for each number, which then passes it to `output`."""

    def __init__(self, output, seconds=2):
        self.output, self.seconds = output, seconds

    async def deliver(self, number):
        await trio.sleep(self.seconds)
        await self.output.send(number)

    @method
    def plain(self, number: int) -> None:
        self.context.start_soon(self.deliver, number)

    @method
    async def awaiting(self, number: int) -> None:
        await trio.sleep(0.1)
        self.plain(number)

    @method(concurrent=4)
    async def concurrent(self, number: int) -> None:
        await self.awaiting(number)

    @batched(4)
    def batch(self, numbers: list[int]) -> None:
        for number in numbers:
            self.plain(number)

    @method
    async def stream(self, number: int) -> AsyncIterator[int]:
        yield number
        self.plain(number)

    @method(concurrent=4)
    async def concurrent_stream(self, number: int) -> AsyncIterator[int]:
        yield number
        self.plain(number)


class Uploader(Actor):
    """Passes each number to `output` at its third attempt."""

    def __init__(self, output, delay=1):
        self.output, self.delay = output, delay

    def attempt(self, again, number, attempt):
        if attempt < 3:
            self.context.send_after(self.delay, again)
        else:
            self.output.tell(number)

    @method
    def plain(self, number: int, attempt: int = 1) -> None:
        self.attempt(Uploader.plain(number, attempt + 1), number, attempt)

    @method(concurrent=4)
    async def concurrent(self, number: int, attempt: int = 1) -> None:
        await trio.sleep(0.1)
        self.attempt(Uploader.concurrent(number, attempt + 1), number, attempt)

    @batched(4)
    def batch(self, numbers: list[int]) -> None:
        for attempt, number in (divmod(each, 100) for each in numbers):
            self.attempt(Uploader.batch(100 * (attempt + 1) + number), number, attempt + 1)

    @method
    def in_task(self, number: int, attempt: int = 1) -> None:
        async def upload():
            await trio.sleep(0.1)
            self.attempt(Uploader.in_task(number, attempt + 1), number, attempt)

        self.context.start_soon(upload)


async def collect(inbox: Inbox[int], results):
    async for number in inbox:
        results.append(number)


class Runner(Actor):
    @method
    def call(self, fn: object) -> None:
        fn(self.context)


def start(fn, *args):
    return Runner.call(lambda context: context.start_soon(fn, *args))


@pytest.mark.parametrize("waits", [True, False], ids=["wait_idle", "shutdown"])
@pytest.mark.parametrize(
    ("actor", "name"),
    [
        *((Mailer, name) for name in ("plain", "awaiting", "concurrent", "batch", "stream", "concurrent_stream")),
        *((Uploader, name) for name in ("plain", "concurrent", "batch", "in_task")),
    ],
)
async def test_tasks_and_retries_of_each_kind_of_method_finish(autojump_clock, caplog, actor, name, waits):
    results = []
    async with open_system() as system:
        ref = await system.spawn(actor, await system.spawn(collect, results))
        for message in map(getattr(actor, name), range(10)):
            if "stream" in name:
                async with ref.stream(message) as items:
                    assert len([item async for item in items]) == 1
            else:
                await ref.send(message)
        if waits:
            await system.wait_idle()
            assert len(results) == 10
    assert (sorted(results), system.report.is_healthy(), caplog.messages) == ([*range(10)], True, [])
    assert trio.current_time() < 3.1


async def forward(inbox: Inbox[int], output, seconds):
    async def deliver(number):
        await trio.sleep(seconds)
        output.tell(number)

    async for number in inbox:
        inbox.context.start_soon(deliver, number)


@pytest.mark.parametrize(("waits", "stages"), [(True, 8), (False, 3)], ids=["wait_idle", "shutdown"])
async def test_each_stage_of_a_pipeline_gets_its_time(autojump_clock, waits, stages):
    results = []
    async with open_system() as system:
        ref = await system.spawn(collect, results)
        for _ in range(stages):
            ref = await system.spawn(forward, ref, 2)
        ref.tell(1)
        if waits:
            await system.wait_idle()
    assert (results, trio.current_time()) == ([1], pytest.approx(2 * stages, abs=0.1))


async def test_wait_follows_an_inline_ask_and_a_message_to_an_actor_that_a_timer_keeps_busy(actor_system):
    class Ticking(Mailer):
        async def started(self):
            self.context.send_after(0.5, Ticking.tick())

        @method
        async def tick(self) -> None:
            await trio.sleep(1)

    async def send_later(send, number):
        await trio.sleep(1)
        await send(Mailer.plain(number))

    results = []
    output, runner = await actor_system.spawn(collect, results), await actor_system.spawn(Runner)
    for number, (actor, how) in enumerate([(Mailer, "ask"), (Ticking, "send")]):
        runner.tell(start(send_later, getattr(await actor_system.spawn(actor, output), how), number))
        await actor_system.wait_idle()
        assert results == [*range(number + 1)]


async def test_task_can_continue_through_a_message_to_its_own_actor(actor_system):
    class Crawler(Actor):
        @method
        def visit(self, page: int) -> None:
            self.context.start_soon(self.fetch, page)

        async def fetch(self, page):
            await trio.sleep(0.9)
            pages.append(page)
            self.context.ref.tell(Crawler.visit(page + 1))

    pages = []
    (await actor_system.spawn(Crawler)).tell(Crawler.visit(0))
    await actor_system.wait_idle()
    assert (pages, trio.current_time()) == ([0, 1, 2, 3, 4], 5)


class Poller(Actor):
    @method
    def poll(self, url: str) -> None:
        self.context.send_after(0.5, Poller.poll(url))

    @method
    def follow(self) -> None:
        self.context.start_soon(trio.sleep_forever)


@pytest.mark.parametrize(("age", "delay"), [(0, 5), (3.25, 1.75), (60.25, 0)])
@pytest.mark.parametrize("waits", [True, False], ids=["wait_idle", "shutdown"])
@pytest.mark.parametrize(
    ("message", "noun"), [(Poller.poll("/"), "send_after timer"), (Poller.follow(), "start_soon task")]
)
async def test_endless_work_counts_for_five_seconds_and_is_logged(
    autojump_clock, caplog, message, noun, waits, age, delay
):
    async with open_system() as system:
        (await system.spawn(Poller, name="poller")).tell(message)
        await trio.sleep(age)
        if waits:
            await system.wait_idle()
    assert (trio.current_time(), system.report.is_healthy()) == (pytest.approx(age + delay, abs=0.1), True)
    [line] = caplog.messages
    assert line.startswith(f"Actor /poller lost a {noun} that a handler had begun. If it must finish, use")


@pytest.mark.parametrize(("how", "is_logged"), [("drain", True), ("stop", False), ("kill", False)])
async def test_only_a_drain_logs_the_task_that_it_cancels(autojump_clock, caplog, how, is_logged):
    async with open_system() as system:
        ref = await system.spawn(Poller)
        await ref.ask(Poller.follow())
        await getattr(ref, how)()
    assert ("lost a start_soon task" in caplog.text, trio.current_time()) == (is_logged, 0)


async def test_background_work_delays_nothing_and_is_no_loss(autojump_clock, caplog):
    class Cache(Poller):
        async def started(self):
            self.follow()
            self.context.ref.tell(Poller.poll("/"))
            self.context.send_every(1, Poller.follow(), first=0)

    async def seats(inbox):
        async for _, seat in inbox:
            inbox.context.send_after(2, ("expire", seat))

    def cancel_at_once(context):
        context.start_soon(trio.sleep_forever).cancel()
        context.send_after(1, Runner.call(cancel_at_once)).cancel()

    async with open_system() as system:
        await system.spawn(Cache)
        (await system.spawn(seats)).tell(("hold", "12A"))
        (await system.spawn(Runner)).tell(Runner.call(cancel_at_once))
        await system.supervise(one_for_one(), Child(Poller, name="temporary", restart="temporary"))
        system.find("/temporary", Poller).tell(Poller.follow())
        await system.wait_idle()
    assert (trio.current_time(), caplog.messages) == (0, [])


@pytest.mark.parametrize("restarts", [True, False], ids=["watchdog", "overlapping"])
@pytest.mark.parametrize("waits", [True, False], ids=["wait_idle", "shutdown"])
async def test_tasks_that_a_heartbeat_causes_do_not_keep_a_wait_from_ending(autojump_clock, restarts, waits):
    class Monitor(Actor):
        task = None

        async def started(self):
            self.context.send_every(1, Monitor.ping())

        @method
        def ping(self) -> None:
            peer.tell(Runner.call(lambda _: self.context.ref.tell(Monitor.pong())))

        @method
        def pong(self) -> None:
            if restarts and self.task is not None:
                self.task.cancel()
            self.task = self.context.start_soon(trio.sleep, 3)

    async with open_system() as system:
        peer = await system.spawn(Runner)
        await system.spawn(Monitor)
        await trio.sleep(10.5)
        if waits:
            with trio.fail_after(3):
                await system.wait_idle()
        began = trio.current_time()
    assert trio.current_time() - began < 3.1


async def test_shutdown_ends_two_actors_that_keep_starting_tasks_for_each_other(autojump_clock):
    async def answer(ref, other):
        await trio.sleep(0.5)
        other.tell(start(answer, other, ref))

    async with open_system() as system:
        one, other = await system.spawn(Runner), await system.spawn(Runner)
        one.tell(start(answer, one, other))
    assert (trio.current_time(), system.report.is_healthy()) == (pytest.approx(7.25, abs=0.1), True)


async def test_endless_task_leaves_the_hooks_of_a_short_shutdown_their_time(autojump_clock):
    class Saver(Poller):
        async def stopping(self, reason):
            await trio.sleep(2.5)

    async with open_system(shutdown_within=5) as system:
        (await system.spawn(Saver)).tell(Poller.follow())
    assert system.report.is_healthy()


async def test_task_for_the_message_of_a_hook_finishes(autojump_clock):
    class Reporter(Actor):
        async def stopping(self, reason):
            mailer.tell(Mailer.plain(1))

    results = []
    async with open_system() as system:
        mailer = await system.spawn(Mailer, await system.spawn(collect, results))
        await system.spawn(Reporter)
    assert results == [1]


async def test_task_that_waits_for_another_actor_to_stop_does_not_delay_that(autojump_clock):
    async with open_system() as system:
        other = await system.spawn(Runner)
        (await system.spawn(Runner)).tell(start(other.wait_stopped))
    assert trio.current_time() == 0


async def test_key_does_not_expire_before_its_task_has_finished(actor_system):
    results = []
    output = await actor_system.spawn(collect, results)
    keys = await actor_system.per_key(lambda _: Mailer(output), idle_timeout=0.5)
    await keys.send("a", Mailer.plain(1))
    await trio.sleep(4)
    assert (results, len(keys.keys)) == ([1], 0)


async def test_clock_that_stands_still_does_not_hang_a_wait(mock_clock):
    async with open_system() as system:
        (await system.spawn(Poller)).tell(Poller.follow())
        await system.wait_idle()
    assert system.report.is_healthy()


@pytest.mark.system
async def test_tasks_in_a_child_process_finish():
    results = []
    async with open_system() as system:
        mailer = await system.spawn(in_process(Mailer), await system.spawn(collect, results), 0.3)
        await mailer.send(Mailer.plain(1))
        await system.wait_idle()
        assert results == [1]
        await mailer.send(Mailer.plain(2))
    assert (results, system.report.is_healthy()) == ([1, 2], True)


SERVICE = """
import signal
from actors._model.core import _follow_ups

_follow_ups.MAX_SECONDS = 2

class Downloader(Actor):
    @method
    def follow(self) -> None:
        self.context.start_soon(trio.sleep_forever)

    @method
    def download(self, writer: Ref[Call[Writer]]) -> None:
        self.context.start_soon(self.fetch, writer)

    async def fetch(self, writer):
        await trio.sleep(0.2)
        await writer.send(Writer.add(1))

async def main(system):
    writer = await system.spawn(Writer)
    old, young = [await system.spawn(Downloader, name=name) for name in ("old", "young")]
    await old.ask(Downloader.follow())
    await system.wait_idle()
    young.tell(Downloader.download(writer))
    young.tell(Downloader.follow())
    signal.raise_signal(signal.SIGTERM)
    await system.wait_stopped()
"""


@pytest.mark.system
def test_service_finishes_its_tasks_at_a_signal_and_logs_no_old_reader(tmp_path):
    with service(tmp_path, SERVICE) as process:
        status, output, errors = process.finish()
    assert (status, output) == (0, "saved 1\n")
    assert ("/young lost a start_soon task" in errors, "/old" in errors) == (True, False), errors
