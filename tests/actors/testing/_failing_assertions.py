"""Programs in which an assertion fails where Tenure absorbs the exception. Each takes a system."""

from dataclasses import dataclass

import trio

from actors import Actor, Child, Inbox, Request, handles, one_for_one
from actors.entities import Entity, open_entities
from actors.mq import ChannelWorker, open_channels
from lifecycle import FixedRate, Schedule


@dataclass
class Check(Request[None]):
    pass


class Checker(Actor[Check]):
    @handles(Check)
    def check(self, msg: Check) -> None:
        raise AssertionError("on purpose")


async def fail(*_):
    raise AssertionError("on purpose")


async def supervised(system, body, *args, name="checker", **options):
    await system.supervise(one_for_one(), Child(body, *args, name=name, **options))
    return system.find(f"/{name}", body)


async def restarted_actor(system):
    (await supervised(system, Checker)).tell(Check())
    await trio.sleep(1)


async def temporary_actor(system):
    checker = await supervised(system, Checker, restart="temporary")
    checker.tell(Check())
    await checker.drain()


async def asker_that_crashes(system):
    async def relay(inbox: Inbox[Check]):
        async for message in inbox:
            await checker.ask(message)

    checker = await supervised(system, Checker)
    (await supervised(system, relay, name="relay")).tell(Check())
    await trio.sleep(1)


async def asker_that_has_left(system):
    class Slow(Actor[Check]):
        @handles(Check)
        async def check(self, msg: Check) -> None:
            with trio.CancelScope(shield=True):
                await trio.sleep(1)
                await fail()

    checker = await supervised(system, Slow)
    with trio.move_on_after(0.5):
        await checker.ask(Check())
    await trio.sleep(2)


async def replaced_in_cleanup(system):
    async def body(inbox: Inbox[Check]):
        async for _ in inbox:
            try:
                await fail()
            finally:
                raise OSError("the cleanup failed too")

    (await supervised(system, body)).tell(Check())
    await trio.sleep(1)


async def cancelled_in_cleanup(system):
    async def body(inbox: Inbox[Check]):
        async for _ in inbox:
            try:
                await fail()
            finally:
                await trio.sleep(60)

    checker = await system.spawn(body)
    checker.tell(Check())
    await trio.sleep(1)
    await checker.kill()


async def channel_worker(system):
    async with open_channels("embedded:", system=system) as kv, kv.producer("jobs") as producer:
        worker = await system.spawn(ChannelWorker(kv, "jobs", fail))
        await producer.put(b"job")
        await trio.sleep(0.5)
        await worker.stop()


async def scheduled_job(system):
    with trio.move_on_after(1.5):
        await Schedule("job", fail, FixedRate(1)).run()


@dataclass
class Start:
    pass


class Reminded(Entity[Start | Check, int]):
    @handles(Start)
    def start(self, msg: Start) -> None:
        self.remind("check", Check(), after=1)

    @handles(Check)
    async def check(self, msg: Check) -> None:
        await fail()


async def reminder(system):
    async with open_entities(system, Reminded, store="embedded:") as entities:
        await entities.ref(Reminded, "a").send(Start())
        await trio.sleep(1.5)


SOURCES = [
    restarted_actor,
    temporary_actor,
    asker_that_crashes,
    asker_that_has_left,
    replaced_in_cleanup,
    cancelled_in_cleanup,
    channel_worker,
    scheduled_job,
    reminder,
]
