"""`ActorContext.start_thread`. These tests use the real clock, because a virtual one would not wait for a thread."""

import sys
import threading

import pytest
import trio

from actors import Actor, Call, Child, Mailbox, method, one_for_one, open_system
from actors.testing import eventually


class Reader(Actor[Call["Reader"]]):
    mailbox = Mailbox(20)

    def __init__(self, read, events, wake=None):
        self.read, self.events, self.wake = read, events, wake

    async def started(self):
        self.events.append("started")
        self.context.start_thread(lambda stop: self.read(self, stop), wake=self.wake)

    @method
    async def store(self, number: int) -> None:
        await trio.sleep(0.001)
        self.events.append(number)

    @method
    def crash(self) -> None:
        raise KeyError


@pytest.mark.actor_system(unread_failures=ConnectionError)
async def test_an_exception_restarts_only_the_actor(caplog):
    def read(reader, stop):
        if reader.events.count("started") < 3:
            raise ConnectionError("the broker has restarted")
        stop.wait()

    async with open_system() as system:
        await system.supervise(one_for_one(), Child(Reader, read, events := [], name="reader"))
        await eventually(lambda: events == ["started"] * 3, within=60)
        assert system.service.runtime.ready
    assert system.report.is_healthy()
    assert sum("actor /reader crashed: ConnectionError" in message for message in caplog.messages) == 2


async def test_without_a_supervisor_an_exception_fails_the_system_once():
    def read(reader, stop):
        raise ConnectionError

    with pytest.RaisesGroup(ConnectionError):
        async with open_system() as system:
            await system.spawn(Reader, read, [])
            await system.wait_stopped()


@pytest.mark.actor_system(unread_failures=KeyError)
async def test_a_restart_wakes_the_thread_and_waits_for_it():
    def read(reader, stop):
        reader.events.append("reading")
        woken.acquire()
        reader.events.append(f"stop requested: {stop.requested}")

    woken = threading.Semaphore(0)
    async with open_system() as system:
        supervision = await system.supervise(one_for_one())
        reader = await supervision.start(Child(Reader, read, events := [], woken.release))
        await eventually(lambda: "reading" in events, within=60)
        reader.tell(Reader.crash())
        await eventually(lambda: events.count("reading") == 2, within=60)
    assert events == ["started", "reading", "stop requested: True"] * 2


async def test_a_refused_message_ends_only_the_thread_and_the_backlog_is_finished():
    def read(reader, stop):
        while True:
            trio.from_thread.run(reader.context.ref.send, Reader.store(len(accepted)))
            accepted.append(len(accepted))

    accepted = []
    async with open_system() as system:
        await system.supervise(one_for_one(), Child(Reader, read, events := []))
        await eventually(lambda: len(accepted) > 30, within=60)
    assert (events, system.crashes, system.report.is_healthy()) == (["started", *accepted], 0, True)


@pytest.mark.actor_system(unread_failures=OSError)
async def test_an_exception_during_the_stop_makes_the_shutdown_unhealthy():
    def read(reader, stop):
        reader.events.append("reading")
        stop.wait()
        raise OSError("cannot flush")

    async with open_system() as system:
        await system.supervise(one_for_one(), Child(Reader, read, events := []))
        await eventually(lambda: "reading" in events, within=60)
    assert (system.crashes, system.report.is_healthy()) == (1, False)


async def test_the_handle_has_the_result_and_the_name_of_the_function():
    async def body(inbox):
        inbox.ready()
        with pytest.raises(TypeError, match="fn"):
            inbox.context.start_thread(trio.sleep)
        thread = inbox.context.start_thread(sys.getrefcount)
        results.extend([thread.name, type(await thread.join())])

    results = []
    async with open_system() as system:
        await (await system.spawn(body)).wait_stopped()
    assert results == ["getrefcount", int]


@pytest.mark.parametrize(("status", "warnings"), [(None, 1), (0, 1), (3, 0)])
async def test_sys_exit_ends_the_program_and_warns_if_the_status_shows_no_failure(caplog, status, warnings):
    with pytest.raises(SystemExit) as caught:
        async with open_system() as system:
            await system.spawn(Reader, lambda reader, stop: sys.exit(status), [])
            await trio.sleep_forever()
    assert caught.value.code == status
    assert sum("called sys.exit(), which ends the whole program" in text for text in caplog.messages) == warnings
