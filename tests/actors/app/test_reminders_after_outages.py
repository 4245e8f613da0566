"""A request that was made before a reminder was due runs first, although an outage has held it up."""

from typing import Never

import pytest
import trio
from trio.to_thread import run_sync

from actors import Actor, Call, method
from actors.app import App
from actors.entities import Entity
from tests._postgres import PostgresServer, require_postgres
from tests._scale import scaled
from tests.actors.entities._journal import in_order

from ._support import SIMULATED

KEYS = [*map(str, range(12))]
TTL = 15
SHARED = 13
"""Seconds after which the hosts have shared the partitions."""

simulated = pytest.mark.tenure_simulation(seeds=scaled(1, 2, soak=10), check_replay=False)


class Seat(Entity[Call["Seat"], list[str]]):
    """Its state lists what has happened since the hold."""

    @method
    def hold(self, seconds: float) -> None:
        self.remind("expire", Seat.note("expired"), after=seconds)

    @method
    def note(self, event: str) -> list[str]:
        self.state.append(event)
        return self.state


class SlowStarter(Actor[Never]):
    """An actor whose slow start lets the entities run before any worker takes requests from the job table."""

    async def started(self) -> None:
        await trio.sleep(0.5)


def theater(url, **options):
    app = App("theater", url, **options)
    app.entity(Seat)
    return app


async def ask_all(app, msg, keys=KEYS):
    return await in_order(*(app.ref(Seat, key).ask(msg) for key in keys))


class Process:
    """A simulated process. Unless it `runs_app`, its requests go through the job table."""

    def __init__(self, name, *, runs_app=True):
        self.name, self.runs_app, self.pending, self.is_leaving = name, runs_app, [], False

    async def start(self, simulation):
        self.host = await simulation.start_host(self.name, self._main)
        return self

    async def _main(self):
        app = theater(SIMULATED, token="0123456789abcdef", insecure=True)
        app.actor(SlowStarter)
        async with app.open(address=self.name) if self.runs_app else trio.open_nursery(), trio.open_nursery() as tasks:
            while not self.is_leaving:
                while self.pending:
                    tasks.start_soon(self.pending.pop(0), app)
                await trio.sleep(0.1)

    async def leave(self):
        self.is_leaving = True
        while self.host.state != "down":  # noqa: ASYNC110 (hosts cannot share Trio primitives)
            await trio.sleep(0.1)
        self.is_leaving = False

    def ask(self, msg, keys=KEYS):
        """Start to ask each seat, and return a list that gets the replies."""
        replies = []

        async def ask(app):
            replies.extend(await ask_all(app, msg, keys))

        self.pending.append(ask)
        return replies


async def hold_seats(simulation, names, seconds=5):
    """Start hosts, and return them a second after every seat was held."""
    hosts = [await Process(name).start(simulation) for name in names]
    await trio.sleep(SHARED if len(names) > 1 else 1)
    hosts[0].ask(Seat.hold(seconds))
    await trio.sleep(1)
    return hosts


@simulated
@pytest.mark.parametrize("through", ["hosts", "job table"])
async def test_requests_and_reminders_keep_the_order_of_their_times_through_an_outage(simulation, through):
    early, late = await hold_seats(simulation, "ab", seconds=TTL + 5)
    if through == "job table":
        early, late = [await Process(name, runs_app=False).start(simulation) for name in ("web1", "web2")]
        early.host.set_clock_skew(3600)  # A clock that is behind must not make a request earlier either.
        late.host.set_clock_skew(-8)
    simulation.stop_store()
    await trio.sleep(TTL + 1)  # From now on, the owners refuse requests.
    punctual = early.ask(Seat.note("punctual"))
    await trio.sleep(6)
    tardy = late.ask(Seat.note("tardy"))
    await trio.sleep(3)
    early.host.pause()  # The later requests arrive first.
    simulation.start_store()
    await trio.sleep(1.1)
    early.host.resume()
    await trio.sleep(9)
    assert punctual == [["punctual"]] * len(KEYS)
    assert tardy == [["punctual", "expired", "tardy"]] * len(KEYS)


@simulated
async def test_reminders_wait_for_a_host_that_reconnects_late(simulation):
    _, late = await hold_seats(simulation, "ab", seconds=TTL + 5)
    simulation.stop_store()
    await trio.sleep(TTL + 1)
    replies = late.ask(Seat.note("punctual"))
    await trio.sleep(10)
    late.host.pause()
    simulation.start_store()
    await trio.sleep(4)
    late.host.resume()
    await trio.sleep(5)
    assert replies == [["punctual"]] * len(KEYS)


@simulated
async def test_a_host_that_has_died_in_the_outage_delays_reminders_by_a_bounded_time(simulation):
    alive, dead = await hold_seats(simulation, "ab")
    simulation.stop_store()
    dead.host.crash()
    await trio.sleep(10)
    simulation.start_store()
    replies = [alive.ask(Seat.note("tardy"), [key]) for key in KEYS]
    await trio.sleep(9)
    assert [["expired", "tardy"]] in replies  # The other seats wait for the failover.
    await trio.sleep(TTL)
    assert replies == [[["expired", "tardy"]]] * len(KEYS)


@simulated
async def test_a_store_that_keeps_failing_starves_no_reminder(simulation):
    (host,) = await hold_seats(simulation, "a", seconds=2)
    replies = []
    for number in range(10):
        simulation.stop_store()
        await trio.sleep(1.1)
        simulation.start_store()
        await trio.sleep(0.8)
        replies = host.ask(Seat.note("tardy")) if number == 0 else replies
    assert replies == [["expired", "tardy"]] * len(KEYS)


@simulated
async def test_a_stored_request_that_waits_for_a_restart_stays_ahead(simulation):
    (only,) = await hold_seats(simulation, "a")
    await only.leave()
    replies = (await Process("web", runs_app=False).start(simulation)).ask(Seat.note("punctual"))
    await trio.sleep(8)
    await only.host.restart()
    await trio.sleep(10)
    assert replies == [["punctual"]] * len(KEYS)


@pytest.mark.system
async def test_a_restart_of_postgresql_keeps_the_order_of_requests_and_reminders():
    require_postgres()
    with PostgresServer() as server:
        first, second, outside = (theater(server.url()) for _ in range(3))
        callers = {"first": first, "second": second, "outside": outside}
        keys = {name: [f"{name}/{key}" for key in KEYS] for name in callers}
        every_key = [key for each in keys.values() for key in each]

        async def ask_late():
            await trio.sleep_until(due + 0.2)
            return await ask_all(first, Seat.note("tardy"), every_key)

        async def restart():
            await trio.sleep_until(due + 1)
            await run_sync(server.start)

        async with first.open(), second.open():
            await ask_all(outside, Seat.hold(4), every_key)
            due = trio.current_time() + 4
            await run_sync(server.kill)
            punctual = (ask_all(callers[name], Seat.note("punctual"), keys[name]) for name in callers)
            *_, replies, _ = await in_order(*punctual, ask_late(), restart())
        outside.disconnect()
    assert replies == [["punctual", "expired", "tardy"]] * len(every_key)
