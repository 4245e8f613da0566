"""A shutdown loses nothing that a task, a thread, an entity or a job of several steps is holding."""

from dataclasses import dataclass
from functools import partial

import attrs
import pytest
import trio

from actors import Actor, ActorStopped, Call, Child, Mailbox, method, one_for_one, open_system
from actors.entities import Entity, open_entities


class Buffer(Actor[Call["Buffer"]]):
    def __init__(self, saved, seconds=0):
        self.saved, self.seconds, self.rows = saved, seconds, []

    @method
    async def add(self, row: int) -> None:
        await trio.sleep(self.seconds)
        self.rows.append(row)

    @method
    def take(self) -> list[int]:
        rows, self.rows = self.rows, []
        return rows

    async def stopping(self, reason):
        await trio.sleep(0.1)
        self.saved += self.rows


class Looping(Actor):
    def __init__(self, one_round):
        self.one_round = one_round

    async def started(self):
        self.context.start_soon(self.loop)

    async def loop(self):
        while True:
            await trio.sleep(0.7)
            await self.one_round()


async def start_backlog(system, seconds=5):
    (await system.spawn(Buffer, [], seconds)).tell(Buffer.add(0))


async def test_a_task_uploads_the_rows_that_it_has_asked_for(autojump_clock):
    async def upload():
        rows = await buffer.ask(Buffer.take())
        await trio.sleep(0.2)
        saved.extend(rows)

    async def produce(inbox):
        async for row in inbox:
            await trio.sleep(0.1)
            buffer.tell(Buffer.add(row))

    async with open_system() as system:
        buffer = await system.spawn(Buffer, saved := [])
        await system.spawn(Looping, upload)
        producer = await system.spawn(produce)
        for row in range(50):
            producer.tell(row)
    assert (saved, system.report.is_healthy()) == ([*range(50)], True)


@pytest.mark.parametrize("request_name", ["ask", "send"])
async def test_a_task_passes_on_its_whole_batch(autojump_clock, request_name):
    async def forward():
        taken.extend(range(10))
        for row in range(10):
            await getattr(buffer, request_name)(Buffer.add(row))

    taken = []
    async with open_system() as system:
        buffer = await system.spawn(Buffer, saved := [], 0.01, mailbox=Mailbox(2))
        await system.spawn(Looping, forward)
        await start_backlog(system)
    assert (saved, len(taken), system.report.is_healthy()) == (taken, 20, True)


async def test_a_task_forwards_all_rows_of_a_service_task(autojump_clock):
    class Exporter(Actor):
        async def started(self):
            self.context.start_soon(self.forward)
            self.context.start_service(self.export)

        async def export(self):
            for row in range(30):
                await rows.send(row)
                await trio.sleep(0.1)

        async def forward(self):
            async for row in received:
                await buffer.send(Buffer.add(row))

    rows, received = trio.open_memory_channel(100)
    async with open_system() as system:
        buffer = await system.spawn(Buffer, saved := [])
        await system.spawn(Exporter)
    assert (saved, system.report.is_healthy()) == ([*range(30)], True)


async def reading_in_a_nursery(inbox, pass_on, taken, handled):
    async def read():
        while True:
            await trio.sleep(0.05)
            taken.append(len(taken))
            await pass_on(inbox.context.ref, taken[-1])

    async with trio.open_nursery() as nursery:
        nursery.start_soon(read)
        async for row in inbox:
            handled.append(row)
        nursery.cancel_scope.cancel()


async def test_the_task_of_a_functions_nursery_delivers_its_last_row(autojump_clock):
    taken, handled = [], []
    async with open_system() as system:
        await system.spawn(reading_in_a_nursery, lambda own, row: own.send(row), taken, handled)
        await start_backlog(system)
    assert taken
    assert (handled, system.report.is_healthy()) == (taken, True)


async def test_the_task_of_a_functions_nursery_does_not_outrun_its_recipient(autojump_clock):
    async def tell(_, row):
        buffer.tell(Buffer.add(row))

    async with open_system() as system:
        buffer = await system.spawn(Buffer, saved := [], 0.1)
        await system.spawn(reading_in_a_nursery, tell, taken := [], [])
        await trio.sleep(1)
    assert (saved, system.report.is_healthy()) == (taken, True)
    assert trio.current_time() < 7


async def test_a_thread_delivers_its_last_row():
    class Reader(Actor[Call["Reader"]]):
        async def started(self):
            self.context.start_thread(self.read)

        def read(self, stop):
            while not stop.wait(0.1):
                taken.append(len(taken))
                trio.from_thread.run(self.context.ref.ask, Reader.received(taken[-1]))

        @method
        def received(self, row: int) -> None:
            handled.append(row)

    taken, handled = [], []
    async with open_system(shutdown_within=10) as system:
        await system.spawn(Reader)
        await start_backlog(system, 1.5)
    assert taken
    assert (handled, system.report.is_healthy()) == (taken, True)


async def test_the_running_turn_of_an_entity_reaches_an_actor(autojump_clock):
    class Order(Entity[Call["Order"], int]):
        @method
        async def confirm(self) -> None:
            await trio.sleep(2)
            buffer.tell(Buffer.add(7))

    async with trio.open_nursery() as outside, open_system() as system:
        buffer = await system.spawn(Buffer, saved := [])
        entities = await system.enter(open_entities(system, Order, store="embedded:"))
        outside.start_soon(entities.ref(Order, "a").ask, Order.confirm())
        await trio.sleep(1)
    assert (saved, system.report.is_healthy()) == ([7], True)


async def test_a_backlog_of_jobs_with_several_steps_is_no_loop(autojump_clock):
    class Workflow(Actor[Call["Workflow"]]):
        @method
        async def step(self, job: int, left: int) -> None:
            await trio.sleep(0.02)
            self.context.ref.tell(Workflow.step(job, left - 1)) if left else finished.append(job)

    finished = []
    async with open_system() as system:
        workflow = await system.spawn(Workflow)
        for job in range(100):
            workflow.tell(Workflow.step(job, 5))
    assert (finished, system.report.is_healthy()) == ([*range(100)], True)


@dataclass
class Plain:
    output: object


@attrs.define
class Slotted:
    output: object


async def reporting_at_its_stop(inbox, services):
    async for _ in inbox:
        pass
    await trio.sleep(2)
    services.output.tell(Buffer.add(7))


@pytest.mark.parametrize("record", [Plain, Slotted])
@pytest.mark.parametrize("is_partial", [False, True])
async def test_a_ref_in_a_record_or_a_partial_orders_the_stop(autojump_clock, record, is_partial):
    async with open_system() as system:
        services = record(await system.spawn(Buffer, saved := []))
        body = [partial(reporting_at_its_stop, services=services)] if is_partial else [reporting_at_its_stop, services]
        await system.spawn(*body)
    assert (saved, system.report.is_healthy()) == ([7], True)


@pytest.mark.actor_system(unread_failures=(ActorStopped, OSError))
@pytest.mark.parametrize("failure", ["refused", "raised"])
async def test_a_failed_hook_below_a_supervised_parent_is_reported(autojump_clock, failure):
    class Flushing(Actor):
        async def stopping(self, reason):
            await trio.sleep(2)
            if failure == "raised":
                raise OSError("the disk is full")
            await hidden["buffer"]["ref"].send(Buffer.add(7))

    class Parent(Actor[Call["Parent"]]):
        @method
        async def open(self) -> None:
            await self.context.spawn(Flushing)

        async def stopping(self, reason): ...

    async with open_system() as system:
        supervision = await system.supervise(one_for_one())
        await (await supervision.start(Child(Parent))).ask(Parent.open())
        hidden = {"buffer": {"ref": await system.spawn(Buffer, [])}}
    assert not system.report.is_healthy()
