"""Delays are measured on the system clock, also right after it has stepped or the machine has resumed."""

import time
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

import pytest
import time_machine
import trio

from actors import Request, handles
from actors.app import App
from actors.entities import Entity
from actors.mq import open_channels
from actors.testing import eventually

HOUR = 3600


@dataclass
class Reserve(Request[None]):
    after: float | None = None
    at: datetime | None = None


@dataclass
class Expire:
    pass


@dataclass
class IsReserved(Request[bool]):
    pass


class Seat(Entity[Reserve | Expire | IsReserved, bool]):
    @handles(Reserve)
    def reserve(self, msg):
        self.state = True
        self.remind("expire", Expire(), after=msg.after, at=msg.at)

    @handles(Expire)
    def expire(self, msg):
        self.state = False

    @handles(IsReserved)
    def is_reserved(self, msg):
        return self.state


@pytest.fixture
def app():
    app = App("shop", "embedded:")
    app.entity(Seat)
    return app


@pytest.mark.parametrize("step", [8 * HOUR, -8 * HOUR])
@pytest.mark.parametrize("argument", ["after", "at"])
async def test_a_reminder_that_is_set_after_a_step_is_due_on_the_new_clock(app, step, argument):
    async with app.open():
        seat = app.ref(Seat, "a")
        with time_machine.travel(time.time() + step) as clock:
            at = datetime.now(UTC) + timedelta(seconds=HOUR)
            await seat.ask(Reserve(at=at) if argument == "at" else Reserve(after=HOUR))
            clock.shift(HOUR - 100)
            assert await seat.ask(IsReserved())
            clock.shift(200)
            assert not await seat.ask(IsReserved())


async def test_a_delayed_message_that_is_put_after_a_step_is_due_on_the_new_clock():
    async with (
        open_channels("embedded:") as client,
        client.consumer("mails") as consumer,
        client.producer("mails") as producer,
    ):
        with time_machine.travel(time.time() + 8 * HOUR) as clock:
            await producer.put("delayed", delay=HOUR)
            for seconds, expected in (HOUR - 100, {"prompt"}), (200, {"prompt", "delayed"}):
                clock.shift(seconds)
                await producer.put("prompt")  # wakes the consumer
                messages = [await consumer.get() for _ in expected]
                for message in messages:
                    await message.ack()
                assert {message.payload for message in messages} == expected


async def test_work_that_a_step_makes_due_runs_without_another_event():
    app, done = App("shop", "embedded:"), set()

    @app.job
    async def work() -> None:
        done.add("job")

    @app.entity
    class Booking(Seat):
        def expire(self, msg):
            done.add("reminder")

    async def receive():
        await (await consumer.get()).ack()
        done.add("message")

    async with (
        app.open(),
        open_channels("embedded:") as client,
        client.consumer("mails") as consumer,
        client.producer("mails") as producer,
        trio.open_nursery() as nursery,
    ):
        nursery.start_soon(receive)
        await app.ref(Booking, "a").ask(Reserve(after=HOUR))
        await work.options(delay=HOUR).enqueue()
        await producer.put("delayed", delay=HOUR)
        await trio.sleep(1.2)  # The wakeups that those writes cause are over.
        assert done == set()
        with time_machine.travel(time.time() + HOUR):
            await eventually(lambda: done == {"job", "reminder", "message"}, within=20)


async def test_delays_pass_in_real_time_while_a_test_has_frozen_the_clock(app):
    runs = []

    @app.job
    async def work() -> None:
        runs.append(True)

    with time_machine.travel(datetime(2024, 1, 1, tzinfo=UTC), tick=False):
        async with app.open():
            await app.ref(Seat, "a").ask(Reserve(after=0.05))
            await work.options(delay=0.05).enqueue()
            await eventually(lambda: runs, within=30)
            assert not await app.ref(Seat, "a").ask(IsReserved())


async def test_a_small_shift_of_a_frozen_clock_does_not_set_it_back(app):
    with time_machine.travel(datetime(2024, 1, 1, tzinfo=UTC), tick=False) as clock:
        async with app.open():
            await trio.sleep(0.3)
            await app.ref(Seat, "a").ask(Reserve(after=0.05))
            for _ in range(2):
                clock.shift(0.001)
                await app.ref(Seat, "b").ask(Reserve(after=HOUR))
            await trio.sleep(0.1)
            assert not await app.ref(Seat, "a").ask(IsReserved())


async def test_a_running_app_ignores_the_time_that_a_testing_block_lets_pass(app):
    other = App("other", "embedded:")
    async with app.open():
        await app.ref(Seat, "a").ask(Reserve(after=HOUR))
        began = time.time()
        with other.testing() as jobs:
            await trio.to_thread.run_sync(lambda: jobs.run(during=2 * HOUR))
            assert time.time() > began + HOUR
            assert await app.ref(Seat, "a").ask(IsReserved())
        assert await app.ref(Seat, "a").ask(IsReserved())


async def test_a_simulated_host_follows_its_skew_at_once(simulation, app):
    seen = []

    async def main():
        async with app.open():
            await trio.sleep(10)
            await app.ref(Seat, "a").ask(Reserve(after=600))
            for seconds in 500, 200:
                await trio.sleep(seconds)
                seen.append(await app.ref(Seat, "a").ask(IsReserved()))

    host = await simulation.start_host("a", main)
    await trio.sleep(5)
    host.set_clock_skew(8 * HOUR)
    await trio.sleep(800)
    assert seen == [True, False]
