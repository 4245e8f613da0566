"""Each row of "Check these first" in the Pykka guide: Tenure's behavior, and the way to keep Pykka's."""

import threading
from concurrent.futures import ThreadPoolExecutor

import attrs
import pytest
import trio

from actors import (
    Actor,
    ActorCrashed,
    ActorStopped,
    Child,
    MailboxFull,
    MessageRefused,
    Request,
    StartFailed,
    handles,
    one_for_one,
    open_system,
)
from actors.app import App


@attrs.frozen
class Add(Request[int]):
    number: int
    seconds: float = 0


class Fail(Request[None]):
    is_expected = False


class Summer(Actor[Add | Fail]):
    def __init__(self, log):
        self.log, self.total = log, 0

    @handles(Add)
    async def add(self, msg):
        await trio.sleep(msg.seconds)
        self.total += msg.number
        self.log.append(msg.number)
        return self.total

    @handles(Fail, raises=KeyError)
    def fail(self, msg):
        raise KeyError if msg.is_expected else ValueError


@pytest.mark.parametrize(("how", "handled"), [("stop", []), ("drain", [1, 2])])
@pytest.mark.parametrize("by_itself", [False, True])
async def test_stop_discards_queued_messages_and_drain_handles_them(actor_system, how, handled, by_itself):
    class Stopping(Summer):
        @handles(str)
        def end(self, how):
            getattr(self.context, how)()

    ref = await actor_system.spawn(Stopping, log := [])
    for msg in [how] * by_itself + [Add(1), Add(2)]:
        ref.tell(msg)
    await (ref.wait_stopped() if by_itself else getattr(ref, how)())
    assert log == handled


@pytest.mark.parametrize(("is_expected", "error", "total"), [(False, ActorCrashed, 1), (True, KeyError, 6)])
async def test_exception_in_a_request_resets_an_apps_actor_unless_it_is_declared(is_expected, error, total):
    app, fail = App("sums", store="embedded:"), Fail()
    app.actor(Summer, [])
    fail.is_expected = is_expected
    async with app.open():
        await app.ref(Summer).ask(Add(5))
        with pytest.raises(error):
            await app.ref(Summer).ask(fail)
        with pytest.raises(error):
            await trio.to_thread.run_sync(app.ref(Summer).ask_sync, fail)
        assert await app.ref(Summer).ask(Add(1)) == total


async def test_crash_fails_the_system_unless_the_actor_is_supervised(autojump_clock):
    with pytest.RaisesGroup(ValueError):
        async with open_system() as system:
            (await system.spawn(Summer, [])).tell(Fail())
    async with open_system() as system:
        ref = await (await system.supervise(one_for_one())).start(Child(Summer, [], restart="temporary"))
        ref.tell(Fail())
        assert (await ref.wait_stopped()).failed


@pytest.mark.parametrize(("cancels", "handled"), [(True, [3]), (False, [1, 3])])
async def test_timeout_cancels_a_handler_and_skips_a_queued_request(autojump_clock, cancels, handled):
    async def ask(msg, seconds):
        with pytest.raises(trio.TooSlowError):
            await ref.ask(msg, timeout=seconds)

    async with open_system() as system, trio.open_nursery() as nursery:
        ref = await system.spawn(type("Patient", (Summer,), {"cancel_abandoned": cancels}), log := [])
        nursery.start_soon(ask, Add(1, seconds=10), 5)
        await trio.sleep(1)
        await ref.send(Add(3))
        await ask(Add(2), 1)
    assert log == handled


async def test_tell_to_a_stopped_actor_raises_nothing_but_send_does(actor_system):
    await (ref := await actor_system.spawn(Summer, [])).stop()
    ref.tell(Add(1))
    assert actor_system.dead_letters.count == 1
    with pytest.raises(ActorStopped):
        await ref.send(Add(1))


async def test_tell_to_a_full_mailbox_raises_and_send_waits(actor_system):
    ref = await actor_system.spawn(Summer, [])
    for _ in range(1000):
        ref.tell(Add(1))
    with pytest.raises(MailboxFull):
        ref.tell(Add(1))
    await ref.send(Add(1))
    assert await ref.ask(Add(0)) == 1001


async def test_unknown_message_is_refused_unless_object_has_a_handler(actor_system, caplog):
    class Anything(Summer):
        @handles(object)
        def other(self, msg):
            return msg

    with pytest.raises(MessageRefused):
        await (await actor_system.spawn(Summer, [])).ask({"command": "sum"})
    assert "does not accept dict" in caplog.text
    assert await (await actor_system.spawn(Anything, [])).ask({"command": "sum"}) == {"command": "sum"}


async def test_exception_at_the_start_is_raised(actor_system):
    class Broken(Actor):
        async def started(self):
            raise KeyError

    with pytest.raises(StartFailed):
        await actor_system.spawn(Broken)


async def test_an_executor_keeps_an_actors_calls_in_one_thread():
    class Bound(Actor[Add]):
        async def started(self):
            self.thread = await self.context.enter(ThreadPoolExecutor(1))

        @handles(Add)
        async def add(self, msg):
            return await trio.to_thread.run_sync(self.thread.submit(threading.get_ident).result)

    async def ask(ref):
        threads.setdefault(ref, set()).add(await ref.ask(Add(0)))

    threads = {}
    async with open_system() as system, trio.open_nursery() as nursery:
        for ref in [await system.spawn(Bound) for _ in range(3)] * 20:
            nursery.start_soon(ask, ref)
    assert [len(each) for each in threads.values()] == [1, 1, 1]
