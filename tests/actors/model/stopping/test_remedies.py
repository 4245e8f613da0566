"""Each remedy that a shutdown logs works when it is followed as written."""

import logging
import queue
import signal
from contextlib import suppress

import pytest
import trio

from actors import Actor, ActorStopped, Child, one_for_one, open_system
from tests._subprocess import Child as Process

from ._actors import Save, Store, Worker


@pytest.mark.parametrize("is_first_sibling", [False, True])
async def test_remedy_for_a_looping_handler_works(autojump_clock, caplog, is_first_sibling):
    async def poller(inbox, store, has_ended):
        async for _ in inbox:
            with suppress(ActorStopped):
                while not has_ended(inbox.context):
                    await store.ask(Save(0))
                    await trio.sleep(0.1)

    async def seconds_to_stop(has_ended):
        caplog.clear()
        async with open_system() as system:
            child = Child(poller, await system.spawn(Store, []), has_ended, name="poller")
            await system.supervise(one_for_one(), child, *[Child(Store, [], 6)] * is_first_sibling)
            system.find("/poller", poller).tell("start")
            await trio.sleep(1)
            began = trio.current_time()
        assert system.report.is_healthy()
        return trio.current_time() - began

    assert await seconds_to_stop(lambda context: False) > 20
    (warning,) = [record.getMessage() for record in caplog.records if record.levelno == logging.WARNING]
    assert warning.startswith("actor /poller delays the shutdown (")
    assert warning.endswith("make it return when context.stopping is true.")
    assert await seconds_to_stop(lambda context: context.stopping) == pytest.approx(6 * is_first_sibling, abs=0.2)
    assert caplog.records == []


@pytest.mark.parametrize("how", ["kill", "stop"])
async def test_forced_shutdown_advises_no_order(autojump_clock, caplog, how):
    class Late(Actor):
        async def stopping(self, reason):
            await trio.sleep(0.5)
            store.tell(Save(0))
            with pytest.raises(ActorStopped, match="Catch ActorStopped and stop sending" if how == "kill" else None):
                await store.ask(Save(0))

    async with open_system() as system:
        store = await system.spawn(Store, [])
        await system.spawn(Late)
        system.drain()
        await trio.sleep(0.1)
        getattr(system, how)()  # A second signal kills, too.
    assert "dropped" in caplog.text
    assert "needs=" not in caplog.text


@pytest.mark.actor_system(unread_failures=ActorStopped)
@pytest.mark.parametrize("is_fixed", [False, True])
async def test_remedy_for_a_lane_call_in_a_hook_works(caplog, is_fixed):
    class Closing(Actor):
        async def stopping(self, reason):
            await (trio.to_thread.run_sync if is_fixed else self.context.service.lanes.storage_io.run)(disk.append, 0)

    async with open_system() as system:
        await system.supervise(one_for_one(), Child(Closing))
        disk = []
    assert (disk == [0], system.report.is_healthy()) == (is_fixed, is_fixed)
    assert ("use trio.to_thread.run_sync instead of a lane" in caplog.text) != is_fixed
    assert "needs=" not in caplog.text


@pytest.mark.parametrize("recipient", ["itself", "temporary", "stopped"])
async def test_refusal_that_no_order_prevents_advises_catching_it(autojump_clock, recipient):
    class Sender(Actor):
        async def stopping(self, reason):
            try:
                await (self.context.ref if recipient == "itself" else store).send(Save(0))
            except ActorStopped as error:
                texts.append(str(error))

    async with open_system() as system:
        supervision, texts = await system.supervise(one_for_one(), Child(Sender)), []
        store = await supervision.start(Child(Store, [], restart="temporary"))
        if recipient == "stopped":
            await store.stop()
    (text,) = texts
    assert text.endswith("The system is shutting down. Catch ActorStopped and stop sending.")
    assert system.report.is_healthy()


@pytest.mark.parametrize("is_fixed", [False, True])
async def test_remedy_for_a_blocking_read_works(caplog, is_fixed):
    source, is_reading = queue.Queue(), queue.Queue()

    def read(*_):
        is_reading.put(True)
        source.get(timeout=60)

    class Reader(Actor):
        async def started(self):
            lanes = self.context.service.lanes
            if is_fixed:
                lanes.start_thread(read, name="reader", wake=lambda: source.put(None))
            else:
                self.context.start_soon(lanes.storage_io.run, read)

        async def stopping(self, reason):
            source.put(None)

    async with open_system() as system:
        await system.spawn(Reader)
        await trio.to_thread.run_sync(is_reading.get)
    assert system.report.is_healthy()
    assert ("lanes.start_thread(fn, name=..., wake=...)" in caplog.text) != is_fixed


@pytest.mark.parametrize("is_fixed", [False, True])
async def test_remedy_for_a_task_that_starts_work_too_late_works(autojump_clock, caplog, is_fixed):
    class Poller(Actor):
        async def started(self):
            self.context.start_soon(self.poll)

        async def poll(self):
            try:
                await trio.sleep_forever()
            finally:
                with suppress(ActorStopped if is_fixed else ()):
                    self.context.start_soon(trio.sleep, 0)

    async with open_system() as system:
        await system.spawn(Poller)
    assert system.report.is_healthy()
    assert ("has ended with ActorStopped. Catch it if that is expected." in caplog.text) != is_fixed


@pytest.mark.parametrize("shutdown", [None, 10])
async def test_remedy_for_a_child_that_its_supervisor_cancels_works(autojump_clock, caplog, shutdown):
    async with open_system() as system:
        await system.spawn(Store, disk := [], name="store")
        supervision = await system.supervise(one_for_one())
        await supervision.start(Child(Worker, 6, 8, shutdown=shutdown))
        await trio.sleep(1)
        await supervision.stop()
    assert (disk == [0], "Set Child(shutdown=)" in caplog.text) == (shutdown is not None, shutdown is None)


SECOND_SIGNAL = """
import trio

async def store(inbox):
    async for _ in inbox:
        pass

async def sender(inbox, target):
    async for _ in inbox:
        pass
    await target.wait_stopped()
    try:
        print("draining", flush=True)
        await trio.sleep_forever()
    finally:
        target.tell("last")

async def serve(system):
    await system.spawn(sender, await system.spawn(store))
    print("started", flush=True)
    await system.wait_stopped()
"""


@pytest.mark.system
def test_second_signal_advises_no_order(tmp_path):
    (tmp_path / "service.py").write_text(SECOND_SIGNAL)
    with Process("-m", "actors.cli", "run", "service:serve", cwd=tmp_path) as process:
        for line in ("started", "draining"):
            assert process.read_line() == line
            process.signal(signal.SIGINT)
        status, _, errors = process.finish()
    assert status != 0
    assert "dropped" in errors
    assert "needs=" not in errors
