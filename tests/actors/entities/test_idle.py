"""Waiting for a reminder in virtual time costs as little as any other timer."""

from dataclasses import dataclass

import pytest
import trio

from actors import Request, handles, open_system
from actors.entities import Entity, open_entities
from actors.testing import run_simulation, run_virtual

MONTH = 30 * 86400


@dataclass
class Place:
    pass


@dataclass
class Expire:
    pass


@dataclass
class ExpiredAt(Request[float]):
    pass


class Order(Entity[Place | Expire | ExpiredAt, float]):
    @handles(Place)
    def place(self, msg: Place) -> None:
        self.remind("expire", Expire(), after=MONTH)

    @handles(Expire)
    def expire(self, msg: Expire) -> None:
        self.state = trio.current_time()

    @handles(ExpiredAt)
    def expired_at(self, msg: ExpiredAt) -> float:
        return self.state


class StepLimit(trio.abc.Instrument):
    def __init__(self):
        self.steps, self.scope = 0, trio.CancelScope()

    def before_task_step(self, task):
        self.steps += 1
        if self.steps == 2000:
            self.scope.cancel()


async def wait_for_the_reminder(store, times):
    trio.lowlevel.add_instrument(limit := StepLimit())
    with limit.scope:
        async with open_system() as system, open_entities(system, Order, store=store) as entities:
            await entities.ref(Order, "1").send(Place())
            await trio.sleep(MONTH + 60)
            times.append(await entities.ref(Order, "1").ask(ExpiredAt()))


def test_an_idle_month_takes_few_steps():
    times = []
    run_virtual(lambda: wait_for_the_reminder("embedded:", times))
    assert times == [pytest.approx(MONTH, abs=1)]


@pytest.mark.parametrize("skew", [0, 3600])
def test_an_idle_simulated_host_takes_few_steps_and_follows_its_clock(skew):
    async def test(simulation):
        times = []
        host = await simulation.start_host("a", wait_for_the_reminder, "postgresql://store/shop", times)
        await trio.sleep(10)
        host.set_clock_skew(skew)
        await trio.sleep(MONTH + 100)
        assert times == [pytest.approx(MONTH - skew, abs=1)]

    run_simulation(test, seeds=1, time_limit=2 * MONTH)
