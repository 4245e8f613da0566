"""Messages race with the expiry, crashes, drains and a shutdown: each is handled once and in order, or reported."""

from collections import Counter

import pytest
import trio
from hypothesis import given, strategies as st

from actors import Actor, ActorCrashed, ActorStopped, Mailbox, Request, handles, open_system
from actors.testing import explore, run_virtual
from tests._scale import scaled

IDLE_TIMEOUT = 1


class Item(Request[None]):
    def __init__(self, key, sender, number, crashes):
        self.key, self.sender, self.number, self.crashes = key, sender, number, crashes

    def __repr__(self):
        return f"<{self.key} {self.sender} {self.number}>"


class Race:
    """Senders follow scripts of `(pause, key, action)`, and the actors take `start`, `work` and `stop` seconds."""

    def __init__(self, start=0, work=0, stop=0):
        self.start, self.work, self.stop = start, work, stop
        self.sent, self.handled, self.raised = [], [], []
        self.running, self.overlaps = set(), 0

    def class_actor(self):
        race = self

        class Keyed(Actor[Item]):
            def __init__(self, key):
                self.key = key

            async def started(self):
                await self.context.enter(race.occupying(self.key))

            @handles(Item)
            async def on_item(self, item):
                await race.handle(item)

        return Keyed

    def function_actor(self):
        async def keyed(inbox, key):
            async with self.occupying(key):
                async for item in inbox:
                    await self.handle(item)
                    inbox.reply(item, None)

        return keyed

    def occupying(self, key):
        race = self

        class Occupation:
            async def __aenter__(self):
                await trio.sleep(race.start)
                race.overlaps += key in race.running
                race.running.add(key)

            async def __aexit__(self, *_):
                try:
                    await trio.sleep(race.stop)
                finally:
                    race.running.remove(key)

        return Occupation()

    async def handle(self, item):
        await trio.sleep(self.work)
        if item.crashes:
            raise ValueError
        self.handled.append(item)

    async def play(self, keys, sender, script):
        for number, (pause, key, action) in enumerate(script):
            await trio.sleep(pause)
            if action == "drain":
                await keys.drain(key)
                continue
            self.sent.append(item := Item(key, sender, number, crashes=action == "crash"))
            try:
                if action in ("send", "ask"):
                    await getattr(keys, action)(key, item)
                else:
                    keys.tell(key, item)
            except ActorCrashed, ActorStopped:
                self.raised.append(item)

    def check(self, system):
        """Check that each message has exactly one outcome, and return those that were not handled."""
        letters = [letter.message for letter in system.dead_letters.recent]
        lost = {item for item in (*letters, *self.raised) if isinstance(item, Item)}
        assert Counter([*self.handled, *lost]) == Counter(self.sent)
        by_route = sorted(self.handled, key=lambda item: (item.key, item.sender))
        assert by_route == sorted(self.handled, key=lambda item: (item.key, item.sender, item.number))
        assert (self.overlaps, self.running) == (0, set())
        return lost


def scripts(*actions):
    steps = st.tuples(TIMES, st.sampled_from("ab"), st.sampled_from(actions))
    return st.lists(st.lists(steps, max_size=8), min_size=1, max_size=3)


TIMES = st.sampled_from([0, 0.5, 1, 1.5, 2])
RACES = st.tuples(TIMES, st.sampled_from([0, 0.5, 1]), TIMES)
KINDS = st.sampled_from([Race.class_actor, Race.function_actor])
SEEDS = st.integers(0, 1000)


async def run_to_the_end(system, race, kind, all_scripts, mailbox=None):
    keys = await system.per_key(kind(race), idle_timeout=IDLE_TIMEOUT, mailbox=mailbox)
    async with trio.open_nursery() as nursery:
        for sender, script in enumerate(all_scripts):
            nursery.start_soon(race.play, keys, sender, script)
    await system.wait_idle()
    await trio.sleep(20)
    assert keys.keys == ()
    return race.check(system)


@given(scripts("tell", "send", "ask", "drain"), RACES, KINDS, SEEDS)
def test_without_crashes_every_message_is_handled(all_scripts, times, kind, seed):
    async def main():
        async with open_system() as system:
            assert await run_to_the_end(system, Race(*times), kind, all_scripts) == set()
        assert system.report.is_healthy()

    run_virtual(main, seed=seed)


@given(scripts("send", "ask", "drain"), RACES, KINDS, SEEDS)
def test_senders_that_wait_for_space_reach_the_next_actor(all_scripts, times, kind, seed):
    async def main():
        async with open_system() as system:
            assert await run_to_the_end(system, Race(*times), kind, all_scripts, Mailbox(1)) == set()

    run_virtual(main, seed=seed)


@pytest.mark.actor_system(unread_failures=ValueError)
@given(scripts("tell", "send", "ask", "drain", "crash"), RACES, KINDS, SEEDS)
def test_a_crash_costs_only_its_message_or_the_report_is_unhealthy(all_scripts, times, kind, seed):
    async def main():
        async with open_system() as system:
            lost = await run_to_the_end(system, Race(*times), kind, all_scripts)
        if any(not item.crashes for item in lost):
            assert sum(item.crashes for item in lost) > 5
            assert not system.report.is_healthy()

    run_virtual(main, seed=seed)


async def run_into_a_shutdown(system, race, kind, all_scripts, shutdown_at):
    """Each sender is an actor whose script is its backlog."""

    async def sender(inbox, number):
        async for script in inbox:
            await race.play(keys, number, script)

    keys = await system.per_key(kind(race), idle_timeout=IDLE_TIMEOUT)
    for number, script in enumerate(all_scripts):
        (await system.spawn(sender, number)).tell(script)
    await trio.sleep(shutdown_at)
    system.drain()
    await system.wait_stopped()


@pytest.mark.actor_system(unread_failures=ValueError)
@given(scripts("tell", "send", "ask", "drain", "crash"), RACES, KINDS, SEEDS, st.sampled_from([0, 0.5, 1, 2, 3.5, 6]))
def test_a_shutdown_loses_no_message_in_silence(all_scripts, times, kind, seed, shutdown_at):
    race = Race(*times)

    async def main():
        async with open_system(shutdown_within=600) as system:
            await run_into_a_shutdown(system, race, kind, all_scripts, shutdown_at)
        lost = race.check(system)
        if any(not item.crashes for item in lost):
            assert sum(item.crashes for item in lost) > 5
            assert not system.report.is_healthy()

    run_virtual(main, seed=seed)


@pytest.mark.actor_system(unread_failures=ValueError)
@pytest.mark.parametrize("stop", [0, 1])
@pytest.mark.parametrize("kind", [Race.class_actor, Race.function_actor])
@pytest.mark.parametrize("disturbance", ["send", "crash", "drain"])
def test_messages_at_the_moment_of_the_expiry_arrive_in_every_interleaving(disturbance, kind, stop):
    all_scripts = [[(IDLE_TIMEOUT, "a", action)] * 3 for action in ("tell", "ask", disturbance)]

    async def scenario(system):
        lost = await run_to_the_end(system, Race(stop=stop), kind, all_scripts)
        assert all(item.crashes for item in lost)

    assert explore(scenario, schedules=scaled(10, 100)) > 1


@pytest.mark.actor_system(unread_failures=ValueError)
@pytest.mark.parametrize("kind", [Race.class_actor, Race.function_actor])
def test_a_shutdown_at_the_moment_of_the_expiry_loses_nothing_in_any_interleaving(kind):
    all_scripts = [[(IDLE_TIMEOUT, key, action) for key in "aab"] for action in ("ask", "send", "crash")]

    async def scenario(system):
        race = Race()
        await run_into_a_shutdown(system, race, kind, all_scripts, shutdown_at=2 * IDLE_TIMEOUT)
        assert all(item.crashes for item in race.check(system))

    assert explore(scenario, schedules=scaled(10, 100)) > 1
