"""An exception that a handler declares with `raises=` fails only its request."""

import asyncio
import functools
import logging

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from actors import Actor, ActorCrashed, Mailbox, RestartLimitExceeded, aio, handles, open_system
from actors.testing import FaultPlan, UncleanSystem, open_test_system
from lifecycle import Budget
from tests.actors._systems import Ask, Do, DoNow, supervised

EXPECTED = (LookupError, AssertionError)


class Declaring(Actor[Do | DoNow]):
    @handles(Do, raises=EXPECTED)
    async def do(self, msg):
        return await msg.fn(self, msg)

    @handles(DoNow, raises=EXPECTED)
    def do_now(self, msg):
        return msg.fn(self, msg)


def throw(error):
    raise error


async def throw_async(error):
    raise error


@pytest.fixture(params=["def", "async def"])
def running(request):
    """A function that returns a request whose handler calls `fn(actor, msg)`."""

    def asynchronously(fn):
        async def run(actor, msg):
            await trio.lowlevel.checkpoint()
            return fn(actor, msg)

        return Do(run)

    return DoNow if request.param == "def" else asynchronously


async def instance_of(ref):
    return await ref.ask(DoNow(lambda actor, msg: actor))


def logged(caplog):
    return [record.exc_info[1] for record in caplog.records if "no caller received it" in record.getMessage()]


async def test_caller_gets_the_exception_and_no_restart_is_counted(system, running, caplog):
    ref = await supervised(system, Declaring, max_restarts=0)
    instance, error = await instance_of(ref), KeyError("tea")
    for _ in range(20):
        with pytest.raises(KeyError) as caught:
            await ref.ask(running(lambda actor, msg: throw(error)))
        assert caught.value is error
    assert await instance_of(ref) is instance
    assert (system.crashes, system.dead_letters.count, caplog.records) == (0, 0, [])


@pytest.mark.parametrize("error", [ValueError(), ExceptionGroup("mixed", [KeyError(), ValueError()])])
async def test_any_other_exception_crashes_the_actor(system, running, error):
    ref = await supervised(system, Declaring)
    instance = await instance_of(ref)
    with pytest.raises(ActorCrashed) as caught:
        await ref.ask(running(lambda actor, msg: throw(error)))
    assert caught.value.cause is error
    assert await instance_of(ref) is not instance


async def test_declaration_applies_only_to_its_own_handler(system):
    class Partly(Declaring):
        @handles(Ask)
        def answer(self, msg):
            raise KeyError

    with pytest.raises(ActorCrashed):
        await (await supervised(system, Partly)).ask(Ask(1))


async def test_exception_after_a_tell_is_logged_without_the_message(system, caplog):
    class Logins(Actor[str]):
        @handles(str, raises=PermissionError)
        def log_in(self, password):
            raise PermissionError("wrong password")

    ref = await system.spawn(Logins, name="logins")
    ref.tell("hunter2")
    assert (await ref.drain()).kind == "drained"
    (record,) = caplog.records
    assert record.levelno == logging.WARNING
    assert "/logins raised PermissionError('wrong password') while handling str" in record.getMessage()
    assert "hunter2" not in caplog.text


@pytest.mark.parametrize("is_cancelled", [False, True])
async def test_exception_after_a_timeout_is_logged(system, caplog, is_cancelled):
    class Patient(Declaring):
        cancel_abandoned = is_cancelled

    async def late(actor, msg):
        try:
            await trio.sleep(2)
        finally:
            raise error

    ref, error = await system.spawn(Patient), KeyError()
    with pytest.raises(trio.TooSlowError):
        await ref.ask(Do(late), timeout=1)
    await instance_of(ref)
    assert logged(caplog) == [error]


async def test_cancellation_passes_through_a_handler_that_expects_everything(system, caplog):
    class Sleeper(Actor[Ask]):
        @handles(Ask, raises=Exception)
        async def answer(self, msg):
            await trio.sleep(msg.n)
            return trio.current_time() - began

    ref, began = await system.spawn(Sleeper), trio.current_time()
    with pytest.raises(trio.TooSlowError):
        await ref.ask(Ask(100), timeout=1)
    assert await ref.ask(Ask(0)) == 1
    assert caplog.records == []


async def test_caller_gets_the_first_exception_of_a_nursery_and_the_others_are_logged(system, caplog):
    errors = [KeyError(), IndexError()]

    async def fan_out(actor, msg):
        async with trio.open_nursery() as outer, trio.open_nursery() as inner:
            outer.start_soon(throw_async, errors[0])
            inner.start_soon(throw_async, errors[1])

    with pytest.raises(LookupError) as caught:
        await (await system.spawn(Declaring)).ask(Do(fan_out))
    assert {caught.value, *logged(caplog)} == set(errors)
    assert len(logged(caplog)) == 1


async def test_exception_in_a_nursery_that_a_timeout_cancels_is_no_crash(system, caplog):
    async def fail_in_cleanup():
        try:
            await trio.sleep_forever()
        finally:
            raise error

    async def fan_out(actor, msg):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(fail_in_cleanup)
            await trio.sleep_forever()

    ref, error = await system.spawn(Declaring), KeyError()
    with pytest.raises(trio.TooSlowError):
        await ref.ask(Do(fan_out), timeout=1)
    await instance_of(ref)
    assert logged(caplog) == [error]


async def test_exception_fails_a_deferred_reply_whose_later_use_does_nothing(system, running):
    replies = []

    def defer(actor, msg):
        replies.append(actor.context.later(msg))
        raise KeyError

    ref = await system.spawn(Declaring)
    with pytest.raises(KeyError):
        await ref.ask(running(defer))
    assert replies[0].done
    await ref.ask(DoNow(lambda actor, msg: (replies[0].set(1), replies[0].fail(ValueError()))))


async def test_exception_after_the_reply_is_logged(system, running, caplog):
    def reply(actor, msg):
        actor.context.later(msg).set(7)
        raise error

    ref, error = await system.spawn(Declaring), KeyError()
    assert await ref.ask(running(reply)) == 7
    assert logged(caplog) == [error]


async def test_stashed_request_is_handled_again_and_the_exception_is_logged(system, running, caplog):
    def stash_once(actor, msg):
        if logged(caplog):
            return "second time"
        actor.context.stash()
        actor.context.unstash_all()
        raise error

    ref, error = await system.spawn(Declaring), KeyError()
    assert await ref.ask(running(stash_once)) == "second time"
    assert logged(caplog) == [error]


@pytest.mark.parametrize("is_above", [False, True])
async def test_other_decorators_see_the_exception(system, is_above):
    outcomes = []

    def transactional(fn):
        @functools.wraps(fn)
        def wrapper(self, msg):
            outcomes.append("rolled back")
            result = fn(self, msg)
            outcomes[-1] = "committed"
            return result

        return wrapper

    def look_up(self, msg):
        return {1: 1}[msg.n]

    declare = handles(Ask, raises=KeyError)

    class Table(Actor[Ask]):
        answer = transactional(declare(look_up)) if is_above else declare(transactional(look_up))

    ref = await system.spawn(Table)
    with pytest.raises(KeyError):
        await ref.ask(Ask(2))
    assert await ref.ask(Ask(1)) == 1
    assert outcomes == ["rolled back", "committed"]


async def test_override_inherits_the_declaration_unless_it_has_its_own(system):
    class Inheriting(Declaring):
        def do_now(self, msg):
            try:
                return super().do_now(msg)
            except KeyError:
                raise IndexError from None

    class Replacing(Declaring):
        @handles(DoNow)
        def do_now(self, msg):
            return super().do_now(msg)

    failing = DoNow(lambda actor, msg: throw(KeyError()))
    with pytest.raises(IndexError):
        await (await system.spawn(Inheriting)).ask(failing)
    with pytest.raises(ActorCrashed):
        await (await supervised(system, Replacing)).ask(failing)


@pytest.mark.parametrize("route", ["pool", "behavior", "budget", "faults", "subclass"])
async def test_declaration_holds_on_every_local_route(system, running, route):
    request = running(lambda actor, msg: throw(KeyError()))
    if route == "pool":
        ref = await system.pool(Declaring, size=2)
    elif route == "budget":  # A permit that is not released would block the second request.
        ref = await system.spawn(Declaring, mailbox=Mailbox(budget=Budget.root("requests", count=1)))
    else:
        ref = await system.spawn(FaultPlan(0, delay=0.5).wrap(Declaring) if route == "faults" else Declaring)
    if route == "behavior":
        await ref.ask(DoNow(lambda actor, msg: actor.context.become(Declaring())))
    if route == "subclass":
        request = type("Special", (type(request),), {})(request.fn)
    for _ in range(10):
        with pytest.raises(KeyError):
            await ref.ask(request)
    assert system.crashes == 0


def test_asyncio_caller_gets_the_exception(running):
    async def main():
        async with aio.open_system() as system:
            ref = await aio.call(system.spawn(Declaring))
            for _ in range(3):
                with pytest.raises(KeyError):
                    await aio.ask(ref, running(lambda actor, msg: throw(KeyError())))
            return ref.generation

    assert asyncio.run(main()) == 1


async def test_failed_assertion_fails_a_test_only_if_no_caller_receives_it(running):
    failing = running(lambda actor, msg: throw(AssertionError("planted")))
    async with open_test_system() as system:
        with pytest.raises(AssertionError):
            await (await system.spawn(Declaring)).ask(failing)
    with pytest.raises(UncleanSystem, match="planted"):
        async with open_test_system() as system:
            (await system.spawn(Declaring)).tell(failing)


@pytest.mark.parametrize(
    "raises", [BaseException, trio.Cancelled, (KeyError, SystemExit), KeyboardInterrupt, KeyError(), [KeyError], None]
)
def test_only_subclasses_of_exception_can_be_declared(raises):
    with pytest.raises(TypeError, match="raises= requires"):
        handles(Ask, raises=raises)


async def test_restart_limit_names_the_alternatives():
    with pytest.raises(RestartLimitExceeded) as caught:
        async with open_system() as system:
            ref = await supervised(system, Declaring, max_restarts=0)
            ref.tell(DoNow(lambda actor, msg: throw(ValueError())))
            await wait_all_tasks_blocked()
    for advice in ("raises=", '"resume"', "children share that limit"):
        assert advice in str(caught.value)
