"""Which of the errors that Tenure absorbs fail a test, and which do not."""

import json
from contextlib import contextmanager, nullcontext, suppress

import pytest
import trio

from actors import (
    Actor,
    ActorCrashed,
    Backoff,
    Call,
    Child,
    DoNotRetry,
    Mailbox,
    MessageRefused,
    Supervisor,
    keep_restarting,
    method,
    one_for_one,
    open_system,
)
from actors.app import App, JobFailed
from actors.entities import Entity, open_entities
from actors.keepalive import as_leader
from actors.mq import ChannelWorker, open_channels
from actors.net import Connection, listen
from actors.node import in_process
from actors.scheduled import ScheduledTask
from actors.testing import (
    FaultPlan,
    SimulationFailed,
    UncleanSystem,
    eventually,
    explore,
    open_probe,
    open_test_system,
    run_simulation,
    run_virtual,
    simulated,
)
from leases import open_leases
from leases.memory import MemoryStore
from lifecycle import Budget, FixedRate, Schedule


def verdict(test, **options):
    """Return "" if the test passes with and without inline dispatch, or else the text of its failure."""
    texts = []
    for inline in (True, False):
        try:
            simulated(inline=inline, **options)(test)()
        except UncleanSystem as error:
            texts.append(str(error))
    assert len(texts) != 1, texts
    return texts[0] if texts else ""


class Thrower(Actor[Call["Thrower"]]):
    @method
    def throw(self, error: BaseException) -> None:
        raise error

    @method(raises=Exception)
    def declare(self, error: BaseException) -> None:
        raise error

    @method
    def rest(self) -> None:
        pass

    @method
    async def relay(self, to: object, message: object) -> None:
        await to.ask(message)

    @method
    async def catch(self, to: object, message: object) -> None:
        with suppress(Exception):
            await to.ask(message)


async def start(system, factory=Thrower):
    return await (await system.supervise(keep_restarting())).start(Child(factory))


def telling(*errors):
    async def test(system):
        for error in errors:
            (await start(system)).tell(Thrower.throw(error))
        await system.wait_idle()

    return test


# -- actors


def test_a_crash_fails_with_its_place_and_the_line_that_allows_it():
    text = verdict(telling(KeyError("tea"), json.JSONDecodeError("bad", "", 0)), unread_failures=OSError)
    assert "raised KeyError: 'tea' at " in text
    assert "test_absorbed_errors.py:" in text
    assert text.endswith(
        "    from json.decoder import JSONDecodeError\n"
        "    @simulated(unread_failures=(OSError, KeyError, JSONDecodeError))"
    )


@pytest.mark.parametrize(
    ("error", "option", "passes"),
    [
        (KeyError(), LookupError, True),
        (KeyError(), (OSError, KeyError), True),
        (KeyError(), OSError, False),
        (KeyError(), (), False),
        (KeyError(), None, False),
        (ExceptionGroup("", [KeyError(), OSError()]), (KeyError, OSError), True),
        (ExceptionGroup("", [KeyError(), OSError()]), KeyError, False),
        (AssertionError(), Exception, False),
        (AssertionError(), AssertionError, True),
        (AssertionError(), True, True),
    ],
    ids=repr,
)
def test_the_option_allows_only_its_classes(error, option, passes):
    assert (verdict(telling(error), unread_failures=option) == "") is passes


@pytest.mark.parametrize("option", [[KeyError], "KeyError", KeyError(), (KeyError, int), 1])
def test_other_values_of_the_option_are_refused(option):
    with pytest.raises(TypeError, match="unread_failures must be an exception class"):
        simulated(unread_failures=option)


def test_receiving_one_error_does_not_excuse_an_equal_one():
    async def test(system):
        thrower = await start(system)
        thrower.tell(Thrower.throw(KeyError("tea")))
        with pytest.raises(ActorCrashed):
            await thrower.ask(Thrower.throw(KeyError("tea")))

    assert "KeyError" in verdict(test)


@pytest.mark.parametrize("inner", [Thrower.throw, Thrower.declare])
def test_an_actor_that_crashes_with_what_it_has_received_counts_unless_the_test_receives_that(inner):
    async def told(system):
        (await start(system)).tell(Thrower.relay(await start(system), inner(KeyError("tea"))))
        await system.wait_idle()

    async def asked(system):
        with pytest.raises(ActorCrashed):
            await (await start(system)).ask(Thrower.relay(await start(system), inner(KeyError("tea"))))

    assert verdict(told).endswith("unread_failures=KeyError)")
    assert verdict(told, unread_failures=KeyError) == verdict(asked) == ""


@pytest.mark.parametrize(("error", "passes"), [(ConnectionError, True), (NameError, False), (AssertionError, False)])
def test_an_actor_that_catches_a_crash_excuses_it_unless_it_is_a_mistake(error, passes):
    async def test(system):
        await (await start(system)).ask(Thrower.catch(await start(system), Thrower.throw(error())))

    assert (verdict(test) == "") is passes


def test_a_probe_receives_for_the_test():
    async def test(system):
        supervision = await system.supervise(one_for_one())
        thrower, probe = await supervision.start(Child(Thrower, restart="temporary")), await open_probe(system)
        probe.watch(thrower)
        thrower.tell(Thrower.throw(TypeError()))
        assert (await probe.expect_terminated(thrower)).failed

    assert verdict(test) == ""


@pytest.mark.parametrize(("error", "passes"), [(TypeError, True), (AssertionError, False)])
def test_a_declared_error_counts_only_if_it_is_an_assertion(error, passes):
    async def test(system):
        (await start(system)).tell(Thrower.declare(error()))

    assert (verdict(test) == "") is passes


def test_a_supervisor_that_gives_up_adds_nothing_to_the_crashes_that_the_test_has_received():
    async def test(system):
        await system.supervise(keep_restarting(), Child(Supervisor, one_for_one(1), Child(Thrower, name="a"), name="s"))
        for _ in range(3):
            with pytest.raises(ActorCrashed):
                await system.find("/s/a", Thrower).ask(Thrower.throw(KeyError()))
            await trio.sleep(1)
        assert system.find("/s", Supervisor).generation == 2

    assert verdict(test) == ""


def test_a_refused_message_counts_unless_it_was_asked():
    async def told(system):
        (await start(system)).tell(7)

    async def asked(system):
        with pytest.raises(MessageRefused):
            await (await start(system)).ask(7)

    assert "does not accept int" in verdict(told)
    assert verdict(told, unread_failures=MessageRefused) == verdict(asked) == ""


def test_a_system_that_the_test_opens_counts_too():
    async def test(_):
        async with open_system() as other:
            await telling(KeyError())(other)

    assert "KeyError" in verdict(test)


def test_each_test_system_judges_its_own_actors():
    async def main():
        async with (
            open_test_system(unread_failures=KeyError) as outer,
            open_test_system(unread_failures=OSError) as inner,
        ):
            await telling(KeyError())(outer)
            await telling(OSError())(inner)
        return outer.crashes + inner.crashes

    assert run_virtual(main) == 2


def test_a_leaders_child_that_cannot_start_counts():
    class Janitor(Actor):
        async def started(self):
            raise KeyError("drafts")

    async def test(system):
        leases = await system.enter(open_leases("embedded:"))
        await system.supervise(keep_restarting(), as_leader(leases.claim("janitor"), Child(Janitor)))
        await trio.sleep(60)

    assert "drafts" in verdict(test)


def test_the_class_of_a_failed_run_is_all_that_a_schedule_needs():
    async def export():
        raise ConnectionError

    async def test(system):
        await system.spawn(ScheduledTask, Schedule("export", export, FixedRate(10)))
        await trio.sleep(60)

    assert verdict(test).endswith("@simulated(unread_failures=ConnectionError)")
    assert verdict(test, unread_failures=ConnectionError) == ""


def test_the_advice_also_allows_the_unhealthy_report_that_the_error_has_caused():
    class Flushing(Actor):
        async def stopping(self, _):
            raise OSError

    async def test(system):
        await start(system, Flushing)

    assert "@simulated(unread_failures=OSError, unhealthy=True)" in verdict(test)
    assert verdict(test, unread_failures=OSError, unhealthy=True) == ""


@pytest.mark.parametrize(("error", "passes"), [(ConnectionError, True), (NameError, False)])
def test_a_retry_loop_that_the_shutdown_ends_is_no_failure(error, passes):
    class Retrying(Actor):
        async def started(self):
            self.context.start_soon(self.connect)

        async def connect(self):
            try:
                raise error
            except Exception:
                await trio.sleep(60)

    async def test(system):
        await start(system, Retrying)
        await trio.sleep(1)

    assert (verdict(test) == "") is passes


def test_explore_names_its_own_argument():
    with pytest.raises(UncleanSystem, match=r"explore\(\.\.\., unread_failures=KeyError\)"):
        explore(telling(KeyError()), schedules=1)


# -- jobs


def running_a_job(errors, then=None, **options):
    """Return a test whose job raises `errors` in its first attempts."""

    async def test(_):
        app, left = App("shop", "embedded:"), [*errors]

        @app.job(keep_result=60, **options)
        async def mail() -> None:
            if left:
                raise left.pop(0)

        async with app.open():
            job_id = await mail.enqueue()
            await trio.sleep(59)
            if then is not None:
                await then(mail, job_id)

    return test


@pytest.mark.parametrize(
    ("errors", "options", "passes"),
    [
        ([ConnectionError(), KeyError()], {}, True),
        ([ConnectionError()], {"retries": 0}, False),
        ([TypeError()], {}, False),
        ([AssertionError()], {}, False),
        ([DoNotRetry("declined")], {}, True),
        ([ExceptionGroup("", [DoNotRetry("declined"), KeyError()])], {}, False),
        ([ConnectionError()] * 100, {"pause_on": OSError}, True),
        ([AssertionError()], {"pause_on": Exception}, False),
    ],
    ids=lambda each: repr(each)[:40],
)
def test_which_attempts_count(errors, options, passes):
    assert (verdict(running_a_job(errors, **options)) == "") is passes


async def awaits_the_result(job, job_id):
    with pytest.raises(JobFailed):
        await job.result(job_id)


async def gets_it(job, job_id):
    assert (await job.get(job_id)).state == "failed"


async def lists_it(job, _):
    assert await job.list("failed")


@pytest.mark.parametrize("then", [awaits_the_result, gets_it, lists_it])
def test_reading_a_failed_job_receives_its_errors_except_assertions_and_typos(then):
    assert verdict(running_a_job([KeyError(), TypeError()], then, retries=1)) == ""
    assert "assertion failed in job mail" in verdict(running_a_job([AssertionError()], then, retries=0))
    assert "NameError" in verdict(running_a_job([NameError()], then, retries=0))


def test_a_retry_does_not_excuse_a_wrong_key():
    async def test(_):
        app, left = App("shop", "embedded:"), ["subjct"]

        @app.job
        async def mail() -> None:
            if left:
                print({"subject": "tea"}[left.pop()])

        async with app.open():
            await mail.enqueue()
            await trio.sleep(59)

    assert "KeyError: 'subjct'" in verdict(test)


@pytest.mark.parametrize(("error", "passes"), [(KeyError, True), (NameError, False)])
def test_polling_a_job_until_it_succeeds_does_not_excuse_a_mistake(error, passes):
    async def polls(job, job_id):
        assert (await job.get(job_id)).state == "retrying"
        await trio.sleep(60)
        assert (await job.get(job_id)).state == "succeeded"

    assert (verdict(running_a_job([error()], polls, backoff=Backoff(70, max=70))) == "") is passes


@pytest.mark.parametrize("place", ["job", "hook"])
@pytest.mark.parametrize(("error", "passes"), [(ConnectionError, True), (NameError, False)])
def test_a_mistake_counts_while_a_job_is_cancelled(place, error, passes):
    async def test(_):
        app = App("shop", "embedded:")

        @contextmanager
        def failing_cleanup(_=None):
            try:
                yield
            finally:
                raise error

        if place == "hook":
            app.around_attempt(failing_cleanup)

        @app.job
        async def mail() -> None:
            with failing_cleanup() if place == "job" else nullcontext():
                await trio.sleep_forever()

        async with app.open():
            job_id = await mail.enqueue()
            await trio.sleep(1)
            await mail.cancel(job_id)
            await trio.sleep(5)

    assert (verdict(test) == "") is passes


def test_an_error_of_a_mailboxs_size_function_counts():
    async def test(system):
        mailbox = Mailbox(budget=Budget.root("bytes", bytes=100), size=lambda message: message.text)
        (await system.spawn(Thrower, mailbox=mailbox)).tell(Thrower.rest())

    assert "the size function of /Thrower-1 raised AttributeError" in verdict(test)


@pytest.mark.parametrize("reads", [False, True])
def test_reading_a_dead_letter_receives_its_errors(reads):
    async def handle(message):
        if message.payload == "bad" or message.deliveries == 1:
            raise ValueError(message.payload)

    async def test(system):
        channels = await system.enter(open_channels("embedded:"))
        await system.spawn(ChannelWorker(channels, "mail", handle, max_deliveries=2, backoff=Backoff(1)))
        async with channels.producer("mail") as producer:
            await producer.put("bad")
            await producer.put("good")
        await trio.sleep(30)
        assert not reads or len(await channels.dead_letters("mail")) == 1

    text = verdict(test)
    assert ("ValueError: bad" in text) is not reads
    assert "good" not in text


def test_a_reminder_counts_unless_a_later_attempt_succeeds():
    errors = []

    class Alarm(Entity[Call["Alarm"], int]):
        @method
        def arm(self) -> None:
            self.remind("ring", Alarm.ring(), after=1)

        @method
        def ring(self) -> None:
            if errors:
                raise errors.pop()

    def failing(times):
        async def test(system):
            errors[:] = [ConnectionError] * times
            async with open_entities(system, Alarm, store="embedded:") as entities:
                await entities.ref(Alarm, "a").ask(Alarm.arm())
                await trio.sleep(30)

        return test

    assert verdict(failing(1)) == ""
    assert "ConnectionError" in verdict(failing(1000))


# -- injected faults


def test_injected_crashes_and_drops_do_not_count_in_their_askers():
    async def test(system):
        plan = FaultPlan(seed=1, crash=0.5, drop=0.5)
        faulty, asker = await start(system, plan.wrap(Thrower)), await start(system)
        for _ in range(10):
            asker.tell(Thrower.relay(faulty, Thrower.rest()))
            await trio.sleep(10)
        assert {fault.kind for fault in plan.log} == {"crash", "drop"}

    assert verdict(test) == ""


def test_an_injected_outage_of_the_store_does_not_count():
    async def test(system):
        store = MemoryStore()
        leases = await system.enter(open_leases(store))
        await system.supervise(keep_restarting(), as_leader(leases.claim("janitor", ttl=5), Child(Thrower)))
        await trio.sleep(1)
        store.restart(down=60)
        await trio.sleep(120)
        assert system.crashes

    assert verdict(test) == ""


def wrapped(cause):
    error = RuntimeError("cannot connect")
    error.__cause__ = cause
    return error


@pytest.mark.parametrize(
    ("error", "passes"), [(ConnectionRefusedError(), True), (wrapped(OSError()), True), (KeyError(), False)], ids=repr
)
def test_a_simulation_allows_only_the_errors_of_outages(error, passes):
    async def serve():
        async with open_system() as system:
            await telling(error)(system)
            await system.wait_stopped()

    async def test(simulation):
        await simulation.start_host("a", serve)
        await trio.sleep(10)

    if not passes:
        with pytest.raises(SimulationFailed, match="KeyError"):
            run_simulation(test, seeds=1)
    assert run_simulation(test, seeds=1, unread_failures=() if passes else KeyError)


# -- sockets and child processes


class Parser(Connection):
    async def received(self, data: bytes) -> None:
        raise KeyError(data)


class Unready(Parser):
    def __init__(self):
        raise KeyError


@pytest.mark.parametrize("connection", [Parser, Unready])
async def test_a_crash_of_a_connection_counts(connection):
    with pytest.raises(UncleanSystem, match="KeyError"):
        async with open_test_system() as system:
            server = await listen(system, 0, connection, host="127.0.0.1")
            async with await trio.open_tcp_stream(*server.addresses[0]) as stream:
                await stream.send_all(b"hello\n")
                await eventually(lambda: system.crashes)


class Parent(Actor[Call["Parent"]]):
    @method
    async def crash_child(self, is_asked: bool) -> None:
        if is_asked:
            raise KeyError("tea")
        child = await start(self.context)
        child.tell(Thrower.throw(KeyError("tea")))
        await eventually(lambda: child.generation == 2)


@pytest.mark.system
@pytest.mark.parametrize(
    ("is_asked", "option", "passes"), [(False, (), False), (False, LookupError, True), (True, (), True)]
)
def test_a_crash_inside_a_child_process_counts(is_asked, option, passes):
    async def test(system):
        with suppress(ActorCrashed):
            await (await start(system, in_process(Parent))).ask(Parent.crash_child(is_asked))

    text = verdict(test, unread_failures=option)
    assert (text == "") if passes else text.endswith("unread_failures=KeyError)"), text
