"""Atomic turns, group commit, request IDs and store failures."""

import signal
import traceback
from datetime import timedelta

import pytest
import trio

from actors import ActorCrashed, ActorStopped, AskCycle, MessageRefused, handles, open_system
from actors.entities import Entity, open_entities
from actors.node import DeliveryUnknown, NotDelivered, NotSerializable
from leases import NotAStore, OutcomeUnknown, PermissionRefused, StoreUnavailable

from ._journal import Journal, Read, Script, Shielded, Write, in_order, read
from .conftest import fence, sql

UNKNOWN = OutcomeUnknown("db", "commit", "connection reset")
DOWN = StoreUnavailable("db", "connect", "connection refused")
EVERYTHING = {"write": "x", "tell": (("b", "told"),), "remind": "new", "after": 1, "cancel": "old"}


async def test_int_is_accepted_for_a_float(autojump_clock, serve):
    readings = []

    class Thermometer(Entity[float, int]):
        @handles(float)
        def measure(self, degrees):
            readings.append(degrees)

    async with serve(Thermometer) as entities:
        await entities.ref(Thermometer, "a").send(20.5)
        await entities.ref(Thermometer, "a").send(21)
    assert readings == [20.5, 21]


async def test_state_survives_restart(autojump_clock, serve):
    async with serve() as entities:
        assert await entities.ref(Journal, "a").ask(Write("one")) == 1
        assert await entities.ref(Journal, "a").send(Write("two")) is None
    async with serve() as entities:
        assert await read(entities, "a") == ["one", "two"]
        assert await read(entities, "b") == []


@pytest.mark.actor_system(unread_failures=LookupError)
async def test_no_reply_error_or_message_leaves_before_the_commit(autojump_clock, serve, faults):
    faults.delay = 5
    async with serve() as entities:
        ref = entities.ref(Journal, "a")
        messages = [Script(write="x", tell=(("b", "told"),)), Read(), Script(fail=True), Script(ask=("c",))]
        results = await in_order(*(ref.ask(message, timeout=4) for message in messages))
        assert [type(result) for result in results] == [trio.TooSlowError] * 4
        assert entities.snapshot().types[0].activations == 1


async def test_hot_key_runs_ahead_of_its_commits(autojump_clock, serve, faults):
    faults.delay = 1
    async with serve() as entities:
        ref = entities.ref(Journal, "a")
        results = await in_order(*(ref.ask(Write("x"), request_id=str(n)) for n in range(200)))
        assert results == list(range(1, 201))
        assert entities.snapshot().commits <= 2


async def test_commits_are_grouped_across_keys(autojump_clock, serve, faults):
    faults.delay = 1
    async with serve() as entities:
        assert await in_order(*(entities.ref(Journal, str(n)).ask(Write("x")) for n in range(200))) == [1] * 200
        assert entities.snapshot().commits <= 2


async def test_reply_does_not_alias_state(autojump_clock, serve, faults):
    faults.delay = 1
    async with serve() as entities:
        ref = entities.ref(Journal, "a")
        assert await in_order(ref.ask(Read()), ref.ask(Write("x"))) == [[], 1]


async def test_reading_stores_nothing(autojump_clock, serve, faults):
    async with serve() as entities:
        await read(entities, "a")
    assert [batch.states for (_, batch), _ in faults.calls["commit"]] == [{}]


@pytest.mark.parametrize("delete", [False, True])
@pytest.mark.parametrize("ending", ["raises", "times out", "is cancelled"])
async def test_unfinished_turn_leaves_nothing(autojump_clock, serve, ending, delete):
    async with serve() as entities:
        ref = entities.ref(Journal, "a")
        await ref.ask(Script(write="kept", remind="old", after=20))
        message = Script(**EVERYTHING, delete=delete, sleep=2, fail=ending == "raises")
        with (
            pytest.raises(ActorCrashed if ending == "raises" else trio.TooSlowError),
            trio.fail_after(1 if ending == "is cancelled" else 9),
        ):
            await ref.ask(message, request_id="id", timeout=1 if ending == "times out" else 9)
        await trio.sleep(30)
        assert await ref.ask(Script(write="retried"), request_id="id") == ["kept", "old", "retried"]
        assert await read(entities, "b") == []


async def test_rollback_keeps_earlier_uncommitted_turns(autojump_clock, serve, faults, caplog):
    faults.delay = 1
    async with serve() as entities:
        ref = entities.ref(Journal, "a")
        _, error, lines = await in_order(ref.ask(Write("x")), ref.ask(Script(write="y", fail=True)), ref.ask(Read()))
        assert (type(error.cause), lines, serve.system.crashes) == (LookupError, ["x"], 1)
        assert "Journal['a'] raised LookupError" in str(error)
        assert "Journal:a" in caplog.text


@pytest.mark.parametrize(("raised", "seen"), [(LookupError, ActorCrashed), (None, KeyboardInterrupt)])
async def test_inline_turn_is_rolled_back(autojump_clock, serve, raised, seen):
    class Failing(Journal):
        def write(self, msg):
            self.state.lines.append(msg.line)
            self.remind("r", Script(write="r"), after=0)
            if raised is None:
                signal.raise_signal(signal.SIGINT)
            raise raised

    async with serve(Failing) as entities:
        ref = entities.ref(Failing, "a")
        await ref.ask(Script(write="kept"))
        with pytest.raises(seen):
            await ref.ask(Write("x"))
        await trio.sleep(5)
        assert (await ref.ask(Read()), entities.snapshot().in_flight) == (["kept"], 0)


async def test_abandoned_request_is_skipped_unless_running_and_shielded(autojump_clock, serve):
    async with serve() as entities:
        ref = entities.ref(Journal, "a")
        await in_order(ref.ask(Shielded(write="running", sleep=5), timeout=1), ref.ask(Write("queued"), timeout=1))
        assert await read(entities, "a") == ["running"]


async def test_request_that_expires_behind_a_blocking_handler_is_skipped(autojump_clock, serve):
    class Blocking(Journal):
        async def script(self, msg):
            await trio.sleep(0.5)
            autojump_clock.jump(1)  # No timeout can fire before the next turn.
            return []

    async with serve(Blocking) as entities:
        ref = entities.ref(Blocking, "a")
        _, late = await in_order(ref.ask(Script()), ref.ask(Write("late"), timeout=1))
        assert (type(late), await ref.ask(Read())) == (trio.TooSlowError, [])


async def test_repeated_request_id_returns_the_stored_reply_within_the_window(autojump_clock, serve):
    async with serve(request_window=timedelta(minutes=1)) as entities:
        ref = entities.ref(Journal, "a")
        assert await in_order(*(ref.ask(Write("x"), request_id="id") for _ in range(3))) == [1, 1, 1]
        assert await entities.ref(Journal, "b").ask(Read(), request_id="id") == []
        assert entities.snapshot().types[0].duplicates == 2
    await trio.sleep(59)
    async with serve() as entities:
        ref = entities.ref(Journal, "a")
        assert await ref.ask(Write("x"), request_id="id") == 1
        with pytest.raises(ValueError, match="already used for Write"):
            await ref.ask(Read(), request_id="id")
        await trio.sleep(2)
        assert await ref.ask(Write("x"), request_id="id") == 2


@pytest.mark.parametrize("applied", [False, True])
@pytest.mark.parametrize("tell", [(), (("b", "y"),)], ids=["state", "outbox"])
async def test_unknown_outcome_is_resolved_without_repeating_a_turn(autojump_clock, serve, faults, applied, tell):
    faults.errors["commit"], faults.applies_failed_calls, faults.delay = [UNKNOWN], applied, 2
    async with serve(partitions=1) as entities:
        ref = entities.ref(Journal, "a")
        slow = entities.ref(Journal, "slow").ask(Script(sleep=20), timeout=23)
        assert await in_order(ref.ask(Script(write="x", tell=tell)), slow) == [["x"], []]
        await ref.ask(Write("z"))
        await faults.failed[0]()  # The first attempt arrives late.
    async with serve(partitions=1) as entities:
        await trio.sleep(9)
        assert (await read(entities, "a"), await read(entities, "b")) == (["x", "z"], ["y"] * len(tell))


@pytest.mark.parametrize("request_id", [None, "id"])
@pytest.mark.parametrize("applied", [False, True])
async def test_unknown_outcome_and_a_lost_epoch_need_a_request_id(autojump_clock, serve, faults, applied, request_id):
    async def lose_epoch():
        await trio.sleep(1.5)
        fence(serve.store)

    faults.errors["commit"], faults.applies_failed_calls, faults.delay = [UNKNOWN], applied, 1
    async with serve() as entities:
        ref = entities.ref(Journal, "a")
        reply, lines, _ = await in_order(ref.ask(Write("x"), request_id=request_id), ref.ask(Read()), lose_epoch())
        assert reply == 1 if request_id else isinstance(reply, DeliveryUnknown)
        assert lines == ["x"] * (applied or bool(request_id))
        assert await faults.failed[0](), "the delayed write must be refused"


@pytest.mark.parametrize("step", ["renew", "load", "commit"])
async def test_requests_wait_out_an_outage_in_order(autojump_clock, serve, faults, step, caplog):
    faults.errors[step], faults.delay = [DOWN] * 8, 0.1
    async with serve() as entities:
        ref = entities.ref(Journal, "a")
        assert await in_order(*(ref.ask(Write("x")) for _ in range(50))) == list(range(1, 51))
        assert entities.snapshot().store_errors == 8
    assert caplog.text.count("connection refused") == 1


async def test_timeout_names_the_store_error(autojump_clock, serve, faults):
    faults.errors["renew"] = [DOWN] * 1000
    async with serve() as entities:
        with pytest.raises(trio.TooSlowError, match="connection refused") as timeout:
            await read(entities, "a")
        assert "may have been applied" in str(timeout.value)
        assert "had no effect" not in str(timeout.value)
        assert entities.snapshot().in_flight == 0


@pytest.mark.parametrize("step", ["renew", "load", "commit"])
async def test_permanent_store_error_is_reported_and_heals(autojump_clock, serve, faults, step):
    denied = PermissionRefused("db", step, "alice")
    async with serve() as entities:
        await trio.sleep(10)
        faults.errors[step] = [denied] * 100
        with pytest.raises(NotDelivered) as caught:
            await entities.ref(Journal, "a").ask(Write("x"), timeout=1)
        assert caught.value.__cause__ is denied
        faults.errors[step].clear()
        await trio.sleep(2)
        assert await read(entities, "a") == []


async def test_permanent_error_at_the_start_is_raised(autojump_clock, serve, faults):
    faults.errors["renew"] = [PermissionRefused("db", "renew", "alice")]
    async with open_system() as system:
        with pytest.raises(PermissionRefused):
            async with open_entities(system, Journal, store="embedded:"):
                pass


@pytest.mark.parametrize("step", ["renew", "load", "commit"])
async def test_store_that_cannot_recover_stops_the_system(autojump_clock, faults, step):
    errors = []

    async def main():
        async with open_system() as system, open_entities(system, Journal, store="embedded:") as entities:
            await trio.sleep(10)
            faults.errors[step] = [NotAStore("db", "the file was replaced")] * 1000
            while not system.stopping.is_set():
                errors.extend(await in_order(entities.ref(Journal, "a").ask(Write("x"))))
                await trio.sleep(1)

    with trio.fail_after(60):
        (error,) = await in_order(main())
    assert "the file was replaced" in "".join(traceback.format_exception(error))
    assert {type(error) for error in errors} - {ActorStopped} == {NotDelivered}


@pytest.mark.parametrize("message", [Read(), Write("3")], ids=["read", "write"])
async def test_replaced_owner_neither_reads_nor_writes_stale_state(autojump_clock, serve, message):
    async with serve() as entities:
        await entities.ref(Journal, "a").ask(Write("1"))
        fence(serve.store)
        sql(serve.store, "DELETE FROM tenure_entity_states")
        assert await entities.ref(Journal, "a").ask(message) in ([], 1)
        assert entities.snapshot().fenced


async def test_handler_can_ask_other_entities_but_not_in_a_cycle(autojump_clock, serve):
    async with serve() as entities:
        await entities.ref(Journal, "c").ask(Write("x"))
        assert await entities.ref(Journal, "a").ask(Script(ask=("b", "c"))) == ["x"]
        with pytest.raises(ActorCrashed) as caught:
            await entities.ref(Journal, "a").ask(Script(ask=("b", "a")))
        cycle = caught.value.cause.cause
        assert isinstance(cycle, AskCycle)
        assert cycle.path == ("Journal['b']", "Journal['a']", "Journal['b']")
        assert "Use self.tell(" in str(cycle)
        assert "context." not in str(cycle)


@pytest.mark.parametrize(
    ("message", "options", "error", "text"),
    [
        ("text", {}, MessageRefused, "does not accept str"),
        (Write(5), {}, NotSerializable, "line"),
        (Write("x" * 1_000_000), {}, NotSerializable, "1000000 bytes"),
        (Read(), {"request_id": ""}, ValueError, "empty"),
        (Read(), {"request_id": "x" * 257}, ValueError, "256 bytes"),
        (Read(), {"request_id": 5}, TypeError, "string"),
        (Read(), {"timeout": -1}, ValueError, "timeout"),
    ],
)
async def test_invalid_request_is_rejected_before_activation(autojump_clock, serve, message, options, error, text):
    async with serve() as entities:
        with pytest.raises(error, match=text):
            await entities.ref(Journal, "a").ask(message, **options)
        assert entities.snapshot().types[0].activations == 0
