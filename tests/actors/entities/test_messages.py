"""Reminders, the outbox and channels."""

import re
from datetime import UTC, datetime, timedelta
from functools import partial

import attrs
import pytest
import trio

from actors import ActorCrashed, InvalidSetting, handles
from actors.entities import Entity
from actors.mq import open_channels
from leases import OutcomeUnknown, StoreUnavailable

from ._journal import Journal, Lines, Read, Script, Write, in_order, read
from .conftest import fence


async def test_reminder_fires_once_on_time(autojump_clock, serve):
    async with serve(idle_timeout=1) as entities:
        await entities.ref(Journal, "a").ask(Script(remind="r", after=10.5))
        await trio.sleep(10.49)
        assert await read(entities, "a") == []
        await trio.sleep(0.02)
        assert await read(entities, "a") == ["r"]
    async with serve() as entities:
        await trio.sleep(30)
        assert await read(entities, "a") == ["r"]


async def test_reminders_fire_after_downtime_with_missed_ticks_coalesced(autojump_clock, serve):
    async with serve() as entities:
        await entities.ref(Journal, "a").ask(Script(remind="once", after=10))
        await entities.ref(Journal, "b").ask(Script(remind="tick", every=10))
    await trio.sleep(80_005)
    async with serve() as entities:
        await trio.sleep(1)
        assert entities.snapshot().types[0].turns == 2, "no message is needed to wake the entities"
        assert (await read(entities, "a"), await read(entities, "b")) == (["once"], ["tick"])
        await trio.sleep(14.1)
        assert await read(entities, "b") == ["tick"] * 3


async def test_reminder_is_replaced_across_passivation(autojump_clock, serve):
    async with serve(idle_timeout=1) as entities:
        for _ in range(3):
            assert await entities.ref(Journal, "a").ask(Script(remind="r", after=10)) == []
            await trio.sleep(8)
        await trio.sleep(30)
        assert await read(entities, "a") == ["r"]


@pytest.mark.parametrize("change", [{"cancel": "r"}, {"delete": True}, {"remind": "r", "after": 1000}])
async def test_queued_reminder_does_not_fire_once_removed(autojump_clock, serve, change):
    async with serve() as entities:
        ref = entities.ref(Journal, "a")
        await ref.ask(Script(remind="r", every=1))
        await ref.ask(Script(sleep=5, **change))
        await trio.sleep(5)
        assert await read(entities, "a") == []


async def test_delete_removes_the_row_and_keeps_later_changes(autojump_clock, serve, faults):
    async with serve() as entities:
        for key, write in (("a", "x"), ("b", None)):
            await entities.ref(Journal, key).ask(Write("x"))
            await entities.ref(Journal, key).ask(Script(delete=True, write=write))
        (_, batch), _ = faults.calls["commit"][-1]
        assert batch.states == {("Journal", b"b"): None}
    async with serve() as entities:
        assert (await read(entities, "a"), await read(entities, "b")) == (["x"], [])


@pytest.mark.system
async def test_reminder_flood_is_read_in_pages(autojump_clock, serve, faults):
    async with serve() as entities:
        await in_order(*(entities.ref(Journal, str(n)).ask(Script(remind="r", after=5)) for n in range(1000)))
    await trio.sleep(10)
    faults.delay = 0.1
    async with serve(max_active=100) as entities:
        await trio.sleep(0.05)
        assert sum(len(page) for _, (page, _) in faults.calls["due"]) < 1000
        await trio.sleep(10)
        assert entities.snapshot().types[0].turns == 1000


@attrs.frozen
class SetAlarm:
    at: datetime | None = None
    after: timedelta | None = None


class Alarm(Entity[SetAlarm | Write | Read, Lines]):
    rejected, write, read = (), Journal.write, Journal.read

    @handles(SetAlarm)
    def set(self, msg):
        self.remind("alarm", Write("ring"), at=msg.at, after=msg.after)


async def test_reminder_times(autojump_clock, serve):
    past = datetime(1960, 1, 1, tzinfo=UTC)
    async with serve(Alarm) as entities:
        ref = entities.ref(Alarm, "a")
        for valid in (SetAlarm(past), SetAlarm(after=timedelta(seconds=1)), SetAlarm(past.replace(year=3000))):
            await ref.send(valid)
            await trio.sleep(2)
        assert await ref.ask(Read()) == ["ring", "ring"]
        for invalid in ((), (datetime(2030, 1, 1),), (past, timedelta(1)), (None, timedelta(-1))):
            with pytest.raises(ActorCrashed) as caught:
                await ref.send(SetAlarm(*invalid))
            assert isinstance(caught.value.cause, InvalidSetting)
            assert str(caught.value.cause).startswith(("A reminder needs", "at= must be", "Timer delay"))


def test_effects_require_a_turn():
    with pytest.raises(RuntimeError, match="while it handles a message"):
        Journal().tell(Journal, "a", Read())


@pytest.mark.parametrize("applied", [False, True])
async def test_outbox_applies_messages_once_and_in_order_across_epochs(autojump_clock, serve, faults, applied):
    lines = [str(n) for n in range(600)]
    faults.delay, faults.applies_failed_calls = 0.1, applied
    async with serve() as entities:
        await entities.ref(Journal, "a").ask(Script(tell=tuple(("b", line) for line in lines)))
    faults.errors["commit"] = [OutcomeUnknown("db", "commit", "connection reset")] * 2
    faults.errors["due"] = [StoreUnavailable("db", "due", "connection refused")]
    async with serve() as entities:
        await trio.sleep(10)
        assert await read(entities, "b") == lines
        assert entities.snapshot().store_errors == 3


async def test_backlog_of_a_stuck_key_does_not_delay_others(autojump_clock, serve):
    async with serve() as entities, trio.open_nursery() as nursery:
        nursery.start_soon(entities.ref(Journal, "stuck").ask, Script(sleep=20))
        await trio.sleep(1)
        await entities.ref(Journal, "a").ask(Script(tell=(*[("stuck", "x")] * 600, ("b", "y"))))
        await trio.sleep(0.1)
        assert await read(entities, "b") == ["y"]


async def test_backlog_is_scanned_rarely_but_does_not_starve_its_partition(autojump_clock, serve, faults):
    async with serve(partitions=1) as entities, trio.open_nursery() as nursery:
        nursery.start_soon(entities.ref(Journal, "stuck").ask, Script(sleep=20))
        await trio.sleep(1)
        await entities.ref(Journal, "a").ask(Script(tell=(("stuck", "x"),) * 600))
        for _ in range(50):
            await entities.ref(Journal, "a").ask(Script(tell=(("b", "y"),)))
            await trio.sleep(0.01)
        await trio.sleep(2)
        assert await read(entities, "b") == ["y"] * 50
        assert sum(bool(names and skip) for (names, _, _, skip), _ in faults.calls["due"]) <= 3


@pytest.mark.actor_system(unread_failures=LookupError)
async def test_failed_delivery_is_retried_and_then_kept_as_dead_letter(autojump_clock, serve, caplog):
    rejected = {"flaky", "poison"}
    async with serve(partial(Journal, rejected), max_attempts=4) as entities:
        await entities.ref(Journal, "a").ask(Script(tell=(("b", "flaky"), ("b", "poison"), ("b", "fine"))))
        await trio.sleep(2)
        rejected.remove("flaky")
        await trio.sleep(60)
        assert await read(entities, "b") == ["fine", "flaky"]
        snapshot = entities.snapshot()
        assert (snapshot.due, snapshot.dead_letters, snapshot.types[0].failures) == (0, 1, 6)
    assert re.search(r"dead letter after 4 attempts \(LookupError: poison, raised at \S+:\d+ in write\)", caplog.text)


async def test_published_message_is_repeated_with_the_same_id(autojump_clock, serve, faults):
    faults.delay = 0.1
    async with (
        open_channels("embedded:") as kv,
        kv.producer("events") as producer,
        kv.consumer("events") as consumer,
        serve(channels={"events": producer}) as entities,
    ):
        ref = entities.ref(Journal, "a")
        with pytest.raises(ActorCrashed):
            await ref.ask(Script(publish="rolled back", fail=True))
        await ref.ask(Script(publish="first"))
        await trio.sleep(0.15)
        fence(serve.store)
        await trio.sleep(5)
        await ref.ask(Script(publish="second"))
        messages = [await consumer.get() for _ in range(3)]
        assert [message.payload for message in messages] == ["first", "first", "second"]
        first, repeated, second = (message.headers["message_id"] for message in messages)
        assert first == repeated != second


async def test_messages_for_a_full_or_closed_channel_stay_in_the_outbox(autojump_clock, serve):
    async with open_channels("embedded:") as kv, kv.consumer("events", capacity=1) as consumer:
        async with kv.producer("events") as producer, serve(channels={"events": producer}) as entities:
            for text in "ab":
                await entities.ref(Journal, "a").ask(Script(publish=text))
                await trio.sleep(1)
        async with serve(channels={"events": producer}) as entities:
            await entities.ref(Journal, "a").ask(Script(publish="c"))
            await trio.sleep(5)
        async with kv.producer("events") as producer, serve(channels={"events": producer}):
            received = set()
            with trio.fail_after(60):
                while len(received) < 3:
                    message = await consumer.get()
                    received.add(message.payload)
                    await message.ack()
    assert received == set("abc")


async def test_unknown_channel_fails_the_turn(autojump_clock, serve):
    async with serve() as entities:
        with pytest.raises(ActorCrashed, match="Unknown channel 'events'") as caught:
            await entities.ref(Journal, "a").ask(Script(publish="x"))
        assert isinstance(caught.value.cause, InvalidSetting)
