"""`System.enter`: when its managers exit, and whether they see an exception."""

import math
import signal
import sys
from contextlib import asynccontextmanager, contextmanager, suppress

import pytest
import trio

import actors
from actors import Actor, ActorStopped, Call, StartFailed, SystemStopped, method, open_system
from actors.mq import open_channels
from leases import ClaimLost, open_leases
from lifecycle import ContractViolation, leaves, open_runtime
from tests._subprocess import Child


@asynccontextmanager
async def recording(events, name="manager", *, exit_takes=0.0, exit_error=None):
    """Append `(name, class of the block's exception)` to `events` at the exit."""
    try:
        yield name
    except BaseException as error:
        events.append((name, type(error)))
        raise
    await trio.sleep(exit_takes)
    if exit_error is not None:
        raise exit_error
    events.append((name, None))


class Clerk(Actor[Call["Clerk"]]):
    def __init__(self, events):
        self.events = events

    @method
    async def work(self, seconds):
        await trio.sleep(seconds)
        self.events.append("work")

    async def stopping(self, reason):
        self.events.append("hook")


@pytest.fixture(params=["own runtime", "nested"])
def opened(request):
    @asynccontextmanager
    async def nested(**options):
        async with open_runtime() as context, open_system(context, **options) as system:
            yield system

    return nested if request.param == "nested" else open_system


@pytest.fixture(autouse=True)
def _restore_sigterm():
    """After a signal, the runtime leaves a handler that ignores a repeated SIGTERM."""
    handler = signal.getsignal(signal.SIGTERM)
    yield
    signal.signal(signal.SIGTERM, handler)


async def test_managers_exit_in_reverse_order_after_the_backlog_and_the_hooks(autojump_clock, opened):
    events = []

    @contextmanager
    def synchronous():
        yield 7
        events.append("synchronous")

    async with opened() as system:
        clerk = await system.spawn(Clerk, events)
        assert await system.enter(synchronous()) == 7
        assert await system.enter(recording(events, "inner", exit_takes=1)) == "inner"
        clerk.tell(Clerk.work(5))
    assert events == ["work", "hook", ("inner", None), "synchronous"]
    assert system.report.is_healthy()


async def test_a_service_that_waits_until_it_has_stopped_ends_normally(autojump_clock, opened, caplog):
    events = []
    async with opened() as system:
        await system.enter(recording(events))
        system.drain()
        await system.wait_stopped()
    assert (events, caplog.messages) == ([("manager", None)], [])


async def test_managers_see_the_exception_of_the_block_and_cannot_suppress_it(autojump_clock, opened):
    events = []
    with pytest.raises(KeyError):
        async with opened() as system:
            await system.enter(recording(events))
            await system.enter(suppress(KeyError))
            raise KeyError
    assert events == [("manager", KeyError)]


@pytest.mark.parametrize("ending", ["kill", "backlog past the deadline", "block cut short"])
async def test_managers_see_system_stopped_after_an_incomplete_program(autojump_clock, opened, ending, caplog):
    events = []
    async with opened(shutdown_within=10) as system:
        await system.enter(recording(events))
        (await system.spawn(Clerk, [])).tell(Clerk.work(60 if ending == "backlog past the deadline" else 1))
        if ending == "kill":
            system.kill()
        elif ending == "block cut short":
            system.drain()
            await trio.sleep_forever()
    assert events == [("manager", SystemStopped)]
    assert ("A service must end with" in caplog.text) == (ending == "block cut short")
    assert ("because the program was interrupted" in caplog.text) == (ending == "kill")


async def test_a_failed_exit_is_raised_and_outer_managers_see_it(autojump_clock, opened):
    events = []
    with pytest.raises(OSError, match="full"):
        async with opened() as system:
            await system.enter(recording(events, "outer"))
            await system.enter(recording(events, "inner", exit_error=OSError("full")))
    assert events == [("outer", OSError)]


async def test_the_deadline_cancels_an_exit_and_the_system_raises(autojump_clock, opened):
    events = []
    with pytest.raises(trio.TooSlowError, match="recording"):
        async with opened(shutdown_within=10) as system:
            await system.enter(recording(events, "outer"))
            await system.enter(recording(events, "inner", exit_takes=math.inf))
    assert trio.current_time() == pytest.approx(10)
    assert [name for name, error in events if error is not None] == ["outer"]


async def test_a_lost_lock_kills_the_actors_and_is_raised(autojump_clock, opened):
    events = []
    with pytest.raises(ClaimLost):
        async with opened() as system:
            leases = await system.enter(open_leases("embedded:"))
            held = await system.enter(leases.claim("importer"))
            await system.enter(recording(events, "transaction"))
            (await system.spawn(Clerk, events)).tell(Clerk.work(60))
            await leases.claim("importer").unseat(held.token)
            await trio.sleep_forever()
    assert "work" not in events
    assert events[-1] == ("transaction", SystemStopped)


async def test_a_failed_entry_is_raised_and_changes_nothing_else(autojump_clock, tmp_path):
    events = []

    @asynccontextmanager
    async def failing():
        raise ConnectionError
        yield

    async with open_system() as system:
        await system.enter(recording(events))
        with pytest.raises(ConnectionError):
            await system.enter(failing())
        with pytest.raises(TypeError, match=r"system\.enter\(\) requires a context manager.*Await the call first"):
            await system.enter(returns(system))
    assert events == [("manager", None)]


async def test_a_cancelled_entry_leaves_nothing_open(autojump_clock):
    async with open_system() as system:
        leases = await system.enter(open_leases("embedded:"))
        async with leases.claim("lock"):
            with trio.move_on_after(1) as scope:
                await system.enter(leases.claim("lock"))
        assert scope.cancelled_caught
        assert await leases.claim("lock").holder() is None


async def test_only_code_outside_actors_can_enter_and_only_during_the_block(autojump_clock):
    async def opener(inbox):
        await inbox.context.system.enter(recording([]))

    async with open_system() as system:
        with pytest.raises(StartFailed) as caught:
            await system.spawn(opener)
        assert [type(error) for error in leaves(caught.value.__cause__)] == [ContractViolation]
    with pytest.raises(SystemStopped):
        await system.enter(recording([]))


async def test_a_channel_client_that_is_entered_directly_runs_in_the_system(autojump_clock):
    async with open_system() as system:
        client = await system.enter(open_channels("embedded:"))
        await system.enter(client.producer("orders"))
        assert "ProducerActor" in {actor.body for actor in system.dump().actors}


async def test_a_wrapper_can_use_its_channel_client_in_its_exit(autojump_clock):
    stored = []

    @asynccontextmanager
    async def audit_log():
        async with open_channels("embedded:") as client, client.producer("audit") as producer:
            yield
            await producer.put("stopped")
            stored.append((await client.channel("audit")).messages)

    async with open_system() as system:
        await system.enter(audit_log())
        assert system.dump().actors == ()
    assert stored == [1]


async def interrupt(system):
    signal.raise_signal(signal.SIGTERM)
    await system.stopping.wait()


async def returns(system):
    pass


async def exits_with_zero(system):
    sys.exit(0)


async def is_cancelled(system):
    await interrupt(system)
    await trio.sleep_forever()


async def is_refused(system):
    clerk = await system.spawn(Clerk, [])
    await interrupt(system)
    await clerk.wait_stopped()
    await clerk.send(Clerk.work(0))


async def catches_the_refusal(system):
    with suppress(ActorStopped):
        await is_refused(system)


async def is_drained(system):
    system.drain()
    await system.wait_idle()


@pytest.mark.parametrize("service", [False, True])
@pytest.mark.parametrize("body", [returns, exits_with_zero, is_cancelled, is_refused, catches_the_refusal, is_drained])
def test_under_run_a_manager_sees_an_exception_exactly_if_the_status_is_not_zero(body, service):
    events, status = [], 0

    async def main(system):
        await system.enter(recording(events))
        await body(system)

    try:
        actors.run(main, service=service)
    except SystemExit as error:
        status = error.code
    is_normal = service or body in (returns, exits_with_zero)
    assert (status == 0) == is_normal
    assert events == [("manager", None if is_normal else SystemStopped)]


EXITING_PROGRAM = """
import contextlib, sys

@contextlib.contextmanager
def transaction():
    yield
    print("committed")

async def main(system):
    await system.enter(transaction())
    sys.exit({status})
"""


@pytest.mark.system
@pytest.mark.parametrize(("status", "output"), [(0, "committed"), (3, "")])
def test_under_tenure_run_sys_exit_commits_only_with_status_zero(tmp_path, status, output):
    (tmp_path / "program.py").write_text(EXITING_PROGRAM.format(status=status))
    with Child("-m", "actors.cli", "run", "program:main", cwd=tmp_path) as child:
        ended = child.finish()
    assert (ended[0], ended[1].strip()) == (status, output)
