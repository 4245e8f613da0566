"""Entities from asyncio."""

import asyncio
from contextlib import asynccontextmanager
from functools import partial

import attrs
import httpx2
import pytest
import trio

from actors import ActorCrashed, ActorStopped, AskCycle, Request, WrongThread, aio, handles
from actors.entities import Entity, MemoryEntityStore, open_entities

from .._systems import Doer
from ..entities._journal import Journal, Lines, Read, Script, Write
from ._loops import on_any_loop, on_asyncio, run_on


@attrs.frozen
class Fetch(Request[list[str]]):
    pass


class Fetcher(Entity[Fetch | Read, Lines]):
    """Changes its state before and after awaiting an asyncio function."""

    def __init__(self, fetch):
        self._fetch = fetch

    @handles(Fetch)
    async def fetch(self, msg):
        self.state.lines.append("before")
        self.state.lines.append(await aio.call_asyncio(self._fetch()))
        return self.state.lines

    @handles(Read)
    def read(self, msg):
        return self.state.lines


@asynccontextmanager
async def serve(*types, store="embedded:"):
    async with aio.open_system() as system, aio.enter(open_entities(system, *types, store=store)) as entities:
        yield entities
    assert system.report.is_healthy(), system.report.render()


@on_any_loop
async def test_request_id_timeout_and_errors():
    async with serve(Journal) as entities:
        ref = entities.ref(Journal, "a")
        assert [await aio.ask(ref, Write("x"), request_id=each) for each in ("1", "1", None)] == [1, 1, 2]
        for request_id in (None, "2"):
            with pytest.raises(trio.TooSlowError):
                await aio.ask(ref, Script(write="slow", sleep=20), request_id=request_id, timeout=0.01)
        with pytest.raises(ActorCrashed, match="scripted failure"):
            await aio.ask(ref, Script(write="failed", fail=True))
        with pytest.raises(ValueError, match="must not be empty"):
            await aio.ask(ref, Write("invalid"), request_id="")
        await aio.call(ref.send(Write("sent")))
        assert await aio.ask(ref, Read()) == ["x", "x", "sent"]
    with pytest.raises(ActorStopped):
        await aio.ask(ref, Read())


@on_any_loop
async def test_request_id_is_refused_for_an_ordinary_actor():
    async with aio.open_system() as system:
        with pytest.raises(TypeError, match="requires an EntityRef"):
            await aio.ask(await aio.call(system.spawn(Doer)), Read(), request_id="1")


@on_any_loop
async def test_handler_awaits_asyncio():
    async with serve(partial(Fetcher, lambda: asyncio.sleep(0.001, "fetched"))) as entities:
        assert await aio.ask(entities.ref(Fetcher, "a"), Fetch()) == ["before", "fetched"]


@on_asyncio
async def test_cancellation_reaches_the_handlers_asyncio_task_and_rolls_back():
    started, result = asyncio.Event(), asyncio.Future()

    async def fetch():
        started.set()
        return await result

    async with serve(partial(Fetcher, fetch)) as entities:
        ref = entities.ref(Fetcher, "a")
        task = asyncio.create_task(aio.ask(ref, Fetch(), request_id="1"))
        await started.wait()
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task
        assert await aio.ask(ref, Read()) == []
        assert result.cancelled()
        result = asyncio.sleep(0, "retried")
        assert await aio.ask(ref, Fetch(), request_id="1") == ["before", "retried"]


@on_asyncio
async def test_ask_cycle_through_asyncio_is_detected():
    async with serve(partial(Fetcher, lambda: aio.ask(ref, Read()))) as entities:
        ref = entities.ref(Fetcher, "a")
        with pytest.raises(ActorCrashed) as crashed:
            await aio.ask(ref, Fetch())
        assert isinstance(crashed.value.cause, AskCycle)


@on_asyncio
async def test_cancelling_the_block_keeps_committed_turns():
    store = MemoryEntityStore()
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(None) as timeout, serve(Journal, store=store) as entities:
            await aio.ask(entities.ref(Journal, "a"), Write("kept"))
            timeout.reschedule(0)
            await aio.ask(entities.ref(Journal, "a"), Script(write="cancelled", sleep=20))
    async with serve(Journal, store=store) as entities:
        assert await aio.ask(entities.ref(Journal, "a"), Read()) == ["kept"]


@on_asyncio
async def test_misuse_is_explained():
    async with serve(Journal) as entities:
        ref = entities.ref(Journal, "a")
        with pytest.raises(RuntimeError, match="aio"):
            await ref.ask(Write("without the bridge"))
        with pytest.raises(WrongThread):
            await asyncio.to_thread(asyncio.run, aio.ask(ref, Write("from another loop")))
        assert await aio.ask(ref, Read()) == []


def test_lifespan_keeps_state_in_sqlite_and_admin_app_finds_the_entities(tmp_path):
    admin, counts = aio.AdminApp(), []

    @asynccontextmanager
    async def setup(system):
        await admin.start(system)
        async with open_entities(system, Journal, store=f"sqlite:{tmp_path}/entities.db") as entities:
            yield entities

    async def main():
        async with (
            aio.lifespan(setup, stop_server=False)(None) as entities,
            httpx2.AsyncClient(transport=httpx2.ASGITransport(admin), base_url="http://localhost") as client,
        ):
            counts.extend(await asyncio.gather(*(aio.ask(entities.ref(Journal, "a"), Write("x")) for _ in range(20))))
            assert 'tenure_entities_active{entity="Journal"' in (await client.get("/metrics")).text

    run_on("asyncio", main)
    run_on("uvloop", main)
    assert sorted(counts) == list(range(1, 41))
