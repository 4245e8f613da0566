"""Whatever its class does, an application's exception fails only its own work, and each report shows where."""

import asyncio
import logging
from dataclasses import dataclass

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from actors import ActorCrashed, Request, StartFailed, handles, open_system
from actors.entities import Entity, open_entities
from actors.mq import ChannelWorker, open_channels
from actors.testing import eventually
from lifecycle import EventLog, FixedDelay, Schedule

from ._systems import Do, Doer, DoNow, supervised


def refuse(*_):
    raise KeyError("refused")


class Misbehaving(Exception):
    pass


def misbehaving(**members):
    return type("Declined", (Misbehaving,), members)


@dataclass(frozen=True)
class Frozen(Exception):
    code: int = 1


class Timeout(BaseException):
    pass


CLASSES = {
    "getattr": misbehaving(__getattr__=refuse),
    "text": misbehaving(__str__=refuse, __repr__=refuse),
    "notes": misbehaving(__notes__=property(refuse)),
    "equality": misbehaving(__eq__=refuse, __hash__=refuse),
    "truth": misbehaving(__bool__=refuse),
    "empty": misbehaving(__len__=lambda _: 0),
    "frozen": Frozen,
    "base": Timeout,
    "asyncio": asyncio.CancelledError,
    "generator exit": GeneratorExit,
    "stop": StopIteration,
    "async stop": StopAsyncIteration,
}
CURRENT = {}
LINE = "raise CURRENT"


def decline(*_):
    raise CURRENT["class"]


def fail_now(*_):
    if CURRENT["position"] == "alone":
        decline()
    try:
        decline()
    except BaseException as error:
        if CURRENT["position"] == "cause":
            raise ValueError("wrapped") from error
        raise BaseExceptionGroup("several", [error, ValueError()]) from None


async def fail(*_):
    await trio.lowlevel.checkpoint()
    fail_now()


@pytest.fixture(autouse=True)
def name(request):
    """Select the exception, and return its class name."""
    kind, position = request.param
    CURRENT.update({"class": CLASSES[kind], "position": position})
    return CLASSES[kind].__name__


pytestmark = pytest.mark.parametrize(
    "name", [(kind, position) for kind in CLASSES for position in ("alone", "cause", "member")], indirect=True, ids=str
)


def check_log(caplog, name):
    assert LINE in caplog.text
    assert name in caplog.text
    assert "cannot be formatted" not in caplog.text


def check_error(error, name, message):
    assert name in str(error)
    assert message in str(error)
    assert f"Raised at {__file__}:" in str(error)


@pytest.mark.parametrize("place", ["async", "plain", "inline"])
async def test_handler_crashes_only_its_actor(actor_system, caplog, name, place):
    ref = await supervised(actor_system, Doer)
    await wait_all_tasks_blocked()
    if place == "plain":
        ref.tell(DoNow(id))  # Only an idle actor runs a handler inline.
    with pytest.raises(ActorCrashed) as raised:
        await ref.ask(Do(fail) if place == "async" else DoNow(fail_now))
    assert await ref.ask(DoNow(lambda _: "running")) == "running"
    assert ref.generation == 2
    check_error(raised.value, name, "handling Do")
    check_log(caplog, name)


@pytest.mark.actor_system(
    unread_failures=(Frozen, Misbehaving, RuntimeError, StopAsyncIteration, StopIteration, ValueError)
)
async def test_background_task_crashes_only_its_actor(actor_system, caplog, name):
    ref = await supervised(actor_system, Doer)
    await ref.ask(DoNow(lambda actor: actor.context.start_soon(fail)))
    await eventually(lambda: ref.generation == 2)
    check_log(caplog, name)


@pytest.mark.parametrize("hook", ["__init__", "started"])
async def test_failed_start_is_raised_to_the_spawner(actor_system, name, hook):
    with pytest.raises(StartFailed) as raised:
        await actor_system.spawn(type("Starter", (Doer,), {hook: fail_now}))
    check_error(raised.value, name, "Starter")


@pytest.mark.actor_system(
    unread_failures=(Frozen, Misbehaving, RuntimeError, StopAsyncIteration, StopIteration, ValueError)
)
async def test_cleanup_hooks_fail_only_their_actor(caplog, name):
    async with open_system() as system:
        ref = await supervised(system, type("Closer", (Doer,), {"restarting": fail, "stopping": fail}))
        with pytest.raises(ActorCrashed):
            await ref.ask(DoNow(lambda _: 1 / 0))
        await eventually(lambda: ref.generation == 2)
        exit_ = await ref.stop()
        assert exit_.failed
        assert not isinstance(exit_.cause, AttributeError), "a frozen exception was replaced"
        assert await (await system.spawn(Doer)).ask(DoNow(lambda _: "running")) == "running"
    check_log(caplog, name)


@pytest.mark.actor_system(
    unread_failures=(Frozen, Misbehaving, RuntimeError, StopAsyncIteration, StopIteration, ValueError)
)
async def test_schedule_continues(autojump_clock, caplog, name):
    schedule = Schedule("charge", fail, FixedDelay(1))
    with trio.move_on_after(3.5):
        await schedule.run()
    assert schedule.snapshot().failed >= 3
    check_log(caplog, name)


@pytest.mark.parametrize("handler", [fail, fail_now], ids=["async", "def"])
async def test_job_fails(autojump_clock, caplog, name, handler):
    async with open_system() as system, open_channels("embedded:", system=system) as kv, kv.producer("jobs") as jobs:
        await system.spawn(ChannelWorker(kv, "jobs", handler, max_deliveries=1))
        await jobs.put(b"job")
        (letter,) = await eventually(lambda: kv.dead_letters("jobs"))
    assert name in letter.fate.error
    assert letter.fate.location.startswith(f"{__file__}:")
    check_log(caplog, name)


@dataclass
class Pay(Request[None]):
    pass


@dataclass
class PayLater(Request[None]):
    pass


class Account(Entity[Pay | PayLater, int]):
    @handles(Pay)
    def pay(self, msg: Pay) -> None:
        fail_now()

    @handles(PayLater)
    async def pay_later(self, msg: PayLater) -> None:
        await fail()


async def test_entity_turn_fails(autojump_clock, caplog, name):
    async with open_system() as system, open_entities(system, Account, store="embedded:") as entities:
        for message in Pay(), Pay(), PayLater():  # The second runs inline.
            with pytest.raises(ActorCrashed) as raised:
                await entities.ref(Account, "ada").ask(message)
            check_error(raised.value, name, f"turn for {type(message).__name__}")
            await wait_all_tasks_blocked()
    check_log(caplog, name)
    assert "while handling PayLater" in caplog.text


def test_event_log_shows_the_exception(caplog, name):
    with pytest.raises(BaseException) as raised:
        fail_now()
    EventLog("/shop").error("declined", error=raised.value, detail=raised.value)
    check_log(caplog, name)
    assert name in logging.Formatter().formatException(caplog.records[0].exc_info), "as JSON formatters do"
