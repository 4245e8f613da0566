"""Actors and schedules that are in trouble."""

import trio

from actors import Actor, Backoff, Child, Supervisor, handles, one_for_one
from actors.scheduled import ScheduledTask
from lifecycle import FixedRate, Schedule

from .._systems import Doer


class Quote:
    pass


class Pricer(Actor[Quote]):
    """Crashes on a message 10 ms after each start."""

    async def started(self) -> None:
        self.context.start_soon(self._ask_soon)

    async def _ask_soon(self) -> None:
        await trio.sleep(0.01)
        self.context.ref.tell(Quote())

    @handles(Quote)
    def quote(self, msg: Quote) -> None:
        raise KeyError("price")


async def crash_loop(system, backoff, pricer=None):
    """`/shop/pricer` crashes four times, after which its supervisor waits `backoff` seconds beside `/shop/healthy`."""
    children = pricer or Child(Pricer, name="pricer"), Child(Doer, name="healthy")
    strategy = one_for_one(float("inf"), backoff=Backoff(backoff, max=backoff, jitter=0))
    await system.supervise(strategy, Child(Supervisor, one_for_one(3, backoff=None), *children), name="shop")


def failing_task(period, error="the disk is full", **options):
    async def back_up() -> None:
        raise OSError(error)

    return Child(ScheduledTask, Schedule("backup", back_up, FixedRate(period), **options), name="backup")
