"""An app keeps working while the system around it shuts down, and neither may wait for the other."""

from contextlib import asynccontextmanager

import pytest
import trio

from actors import open_system
from actors.app import App, JobFailed

from ._accounts import Add, accounts


@asynccontextmanager
async def system_with(app):
    async with open_system() as system:
        await system.enter(app.open())
        yield system
    assert system.report.is_healthy()


async def ignore(inbox):
    async for _ in inbox:
        pass


async def test_a_refused_call_is_repeated_slowly_and_uses_no_attempt(autojump_clock):
    app, attempts = App("shop", "embedded:"), []

    @app.job(retries=0)
    async def charge() -> None:
        attempts.append(trio.current_time())
        if len(attempts) < 4:
            await stopped.send(1)

    async def orders(inbox):
        async for _ in inbox:
            await stopped.wait_stopped()
            id = await charge.enqueue()
            await trio.sleep(10)
            states.append((await charge.get(id)).state)

    states = []
    async with system_with(app) as system:
        stopped = await system.spawn(ignore)
        (await system.spawn(orders)).tell(1)
    assert (states, len(attempts)) == (["succeeded"], 4)
    assert attempts[-1] - attempts[0] > 5


@pytest.mark.parametrize("pause", [0, 1])
async def test_an_actor_that_waits_for_a_refused_call_hears_of_its_failure(autojump_clock, pause):
    app, heard = App("shop", "embedded:"), []

    @app.job(retries=0)
    async def charge() -> None:
        await stopped.send(1)

    async def orders(inbox):
        async for order in inbox:
            await stopped.wait_stopped()
            id = await charge.enqueue()
            await trio.sleep(pause)
            with pytest.raises(JobFailed, match="ActorStopped"):
                await charge.result(id)
            heard.append(order)

    async with system_with(app) as system:
        stopped, ref = await system.spawn(ignore), await system.spawn(orders)
        ref.tell(1)
        ref.tell(2)
    assert heard == [1, 2]


async def test_an_actor_that_follows_a_topic_gets_the_last_messages_and_stops(autojump_clock):
    bank, seen = accounts("embedded:"), []

    async def follow(inbox):
        await anext(inbox)
        while not inbox.context.system.stopping.is_set():
            async with bank.lines.subscribe("a") as lines:
                seen.extend([line.number async for line in lines])

    async with system_with(bank.app) as system:
        (await system.spawn(follow)).tell("start")
        await trio.sleep(10)
        await bank.ref().ask(Add(2))
    assert (seen, round(trio.current_time())) == ([1, 2], 12)


async def test_a_backlog_can_wait_for_the_messages_of_a_topic(autojump_clock):
    bank, seen = accounts("embedded:"), []

    async def orders(inbox):
        async for _ in inbox:
            await trio.sleep(3)
            async with bank.lines.subscribe("a") as lines:
                await bank.ref().send(Add())
                seen.append((await anext(lines)).number)

    async with system_with(bank.app) as system:
        ref = await system.spawn(orders)
        for order in range(3):
            ref.tell(order)
    assert seen == [1, 2, 3]
