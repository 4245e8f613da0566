"""The mistakes of a first program, and a start that never ends, lead to their fixes."""

import inspect
import re
import time
from functools import partial

import pytest
import trio

from actors import Actor, Child, MessageRefused, Request, StartFailed, handles, one_for_one, open_system
from actors.node import in_process
from leases import open_leases


class Ping(Request[str]):
    pass


class Greeter(Actor[Ping]):
    def __init__(self, greeting="hello"):
        self.greeting = greeting

    @handles(Ping)
    def ping(self, msg):
        return self.greeting


async def test_keyword_arguments_name_partial(actor_system):
    hint = r"'greeting'.*partial\(Greeter, greeting=\.\.\.\)"
    with pytest.raises(TypeError, match=hint):
        await actor_system.spawn(Greeter, greeting="hi")
    with pytest.raises(TypeError, match=hint):
        await actor_system.pool(Greeter, size=1, greeting="hi")
    with pytest.raises(TypeError, match=hint):
        Child(Greeter, greeting="hi")


def options_of(function):
    parameters = inspect.signature(function).parameters.values()
    return {one.name for one in parameters if one.kind is one.KEYWORD_ONLY or one.default is not one.empty}


async def test_an_option_of_a_related_call_names_that_call(actor_system):
    async def child(body, **options):
        return Child(body, **options)

    calls = {
        actor_system.spawn: partial(actor_system.spawn, Greeter),
        actor_system.pool: partial(actor_system.pool, Greeter, size=1),
        actor_system.supervise: partial(actor_system.supervise, one_for_one(), Child(Greeter)),
        Child: partial(child, Greeter),
    }
    related = {function.__name__: options_of(function) for function in (*calls, one_for_one, in_process)}
    for function, call in calls.items():
        for option in set().union(*related.values()) - options_of(function):
            owners = "|".join(name for name, options in related.items() if option in options)
            with pytest.raises(TypeError, match=rf"'{option}'\. It belongs to .*({owners})\("):
                await call(**{option: None})


async def test_an_option_that_the_actor_takes_names_partial(actor_system):
    async def batcher(inbox, size):
        pass

    with pytest.raises(TypeError, match=r"partial\(batcher, size=\.\.\.\)"):
        await actor_system.spawn(batcher, size=3)


async def test_sending_a_class_asks_for_an_instance(actor_system, caplog):
    with pytest.raises(MessageRefused, match="Send an instance"):
        await (await actor_system.spawn(Greeter)).ask(Ping)
    assert "Send an instance" in caplog.text


@pytest.mark.parametrize("is_factory", [False, True])
async def test_attribute_named_context_gives_one_warning(actor_system, caplog, is_factory):
    class Client(Greeter):
        def __init__(self):
            super().__init__()
            self.context = {"user": 7}

    for _ in range(2):
        assert await (await actor_system.spawn((lambda: Client()) if is_factory else Client)).ask(Ping()) == "hello"
    assert len(re.findall(r"Rename .*Client\.context", caplog.text)) == 1


async def no_parameters():
    await trio.sleep_forever()


async def with_status(task_status=trio.TASK_STATUS_IGNORED):
    task_status.started()


async def with_argument(port, *, task_status=trio.TASK_STATUS_IGNORED):
    task_status.started(port)


@pytest.mark.parametrize("args", [(no_parameters,), (with_status,), (with_argument, 80)], ids=lambda x: x[0].__name__)
async def test_trio_task_function_is_told_that_it_needs_an_inbox(actor_system, args):
    with pytest.raises(StartFailed, match="gets an Inbox as its first argument"):
        await actor_system.spawn(*args)


async def test_other_error_of_a_start_does_not_mention_the_inbox(actor_system):
    async def reader(box):
        len(5)

    with pytest.raises(StartFailed) as raised:
        await actor_system.spawn(reader)
    assert "Inbox" not in str(raised.value)


async def poller(inbox):
    await trio.sleep_forever()


class Server(Actor):
    async def started(self):
        await trio.sleep_forever()


class Connecting(Actor):
    async def __aenter__(self):
        await trio.sleep_forever()

    async def __aexit__(self, *_):
        pass

    async def started(self):
        await self.context.enter(self)


class Parent(Actor):
    async def started(self):
        await self.context.spawn(poller, name="child")


@pytest.mark.parametrize(
    ("body", "path", "remedy"),
    [
        (poller, "/slow", "inbox.ready()"),
        (Server, "/slow", "context.start_soon()"),
        (Connecting, "/slow", "started() must return"),
        (Parent, "/slow/child", "inbox.ready()"),
    ],
)
async def test_start_that_never_ends_is_named_once(autojump_clock, caplog, body, path, remedy):
    async with open_system() as system:
        await system.spawn(lambda inbox: anext(inbox, None))  # An earlier start has set the timer.
        await trio.sleep(20)
        with trio.move_on_after(600):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(system.supervise, one_for_one(), Child(body, name="slow"))
                await trio.sleep(29)
                assert not caplog.messages
        (message,) = caplog.messages
    assert message.startswith(f"actor {path} is not ready after 30 s")
    assert remedy in message
    assert f"waiting at {__file__}:" in message


@pytest.mark.actor_system(unread_failures=OSError)
async def test_restart_that_never_ends_is_named(autojump_clock, caplog):
    async def once(inbox):
        if inbox.context.ref.generation == 1:
            inbox.ready()
            raise OSError
        await trio.sleep(100)
        async for _ in inbox:
            pass

    async with open_system() as system:
        await system.supervise(one_for_one(), Child(once))
        await trio.sleep(200)
    assert caplog.text.count("is not ready after 30 s") == 1


@pytest.mark.parametrize("is_entered", [False, True])
async def test_standby_that_waits_for_a_claim_is_not_logged(autojump_clock, caplog, is_entered):
    async def standby(inbox):
        if is_entered:
            await inbox.context.enter(leases.claim("leader"))
        async with leases.claim("leader"):
            inbox.ready()

    async with open_leases("embedded:") as leases, leases.claim("leader"), open_system() as system:
        with trio.move_on_after(100):
            await system.spawn(standby)
    assert "is not ready" not in caplog.text


async def test_finished_start_does_not_move_a_virtual_clock(autojump_clock):
    async def reader(inbox):
        async for _ in inbox:
            pass

    async with open_system() as system:
        await system.spawn(reader)
        await trio.to_thread.run_sync(time.sleep, 0.05)
    assert trio.current_time() == 0
