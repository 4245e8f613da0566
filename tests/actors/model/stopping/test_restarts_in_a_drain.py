"""A shutdown restarts an actor only for work that waits for it."""

import pytest
import trio

from actors import Backoff, Child, Supervisor, keep_restarting, one_for_one, open_system

from ._actors import Save, Store


@pytest.mark.actor_system(unread_failures=OSError)
async def test_failure_after_the_inbox_is_reported_and_not_restarted(autojump_clock):
    starts = []

    async def fails_to_flush(inbox):
        starts.append(trio.current_time())
        async for _ in inbox:
            pass
        if len(starts) == 1:
            raise OSError("disk full")

    async with open_system() as system:
        await system.supervise(one_for_one(), Child(fails_to_flush))
    assert len(starts) == 1
    assert not system.report.is_healthy()


@pytest.mark.actor_system(unread_failures=OSError)
async def test_child_of_a_supervisor_that_is_down_serves_a_later_sibling(autojump_clock):
    async def crashes(inbox):
        async for _ in inbox:
            raise OSError("connection lost")

    async def worker(inbox):
        async for row in inbox:
            await store.ask(Save(row))

    disk = []
    async with open_system() as system:
        children = Child(Store, disk, name="store"), Child(crashes, name="link")
        nested = Child(Supervisor, one_for_one(max_restarts=0), *children, name="db")
        outer = await system.supervise(one_for_one(backoff=Backoff(2, jitter=0)), nested, Child(worker), name="top")
        store = system.find("/top/db/store", Store)
        system.find("/top/db/link", crashes).tell("now")
        await trio.sleep(1)
        outer.children()[1].tell(7)
    assert disk == [7]
    assert trio.current_time() < 3


@pytest.mark.actor_system(unread_failures=ConnectionRefusedError)
async def test_client_keeps_its_backoff_while_a_message_waits_for_its_server(autojump_clock):
    async def client(inbox):
        inbox.ready()
        attempts.append(trio.current_time())
        await trio.sleep(0.001)
        raise ConnectionRefusedError

    attempts = []
    async with open_system() as system:
        (await (await system.supervise(keep_restarting())).start(Child(client))).tell("word")
        await trio.sleep(60)
    assert 1 <= sum(60 <= at < 80 for at in attempts) <= 20
    assert not system.report.is_healthy()
