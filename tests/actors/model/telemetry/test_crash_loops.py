"""A key or a leader's child that keeps crashing stays in the dump, with all its restarts and its last error."""

import gc
import weakref

import pytest
import trio

from actors import Actor, Backoff, Child, method, one_for_one
from actors._model.core import _recovery
from actors.app import App
from actors.keepalive import as_leader
from leases import open_leases

pytestmark = pytest.mark.actor_system(unread_failures=OSError)


class Device(Actor):
    def __init__(self, key):
        pass

    @method
    def crash(self, number: int) -> None:
        raise OSError(f"crash {number}")


@pytest.mark.parametrize(("label", "path"), [(str, "/devices/Device:7#1"), (None, "/devices/Device-1")])
async def test_a_key_keeps_its_name_and_counts_across_restart_limits(actor_system, label, path):
    devices, states = await actor_system.per_key(Device, name="devices", label=label), set()
    for number in range(1, 21):
        devices.tell(7, Device.crash(number))
        await trio.sleep(6)
        _, actor = actor_system.dump().actors
        is_down = actor.state == "failed"
        assert (actor.path, actor.restarts, actor.error) == (path, number - is_down, f"OSError: crash {number}")
        assert (7 in devices) is not is_down
        states.add(actor.state)
    assert states == {"idle", "failed"}
    assert "started 21 times" in str(actor_system.dump())


async def test_the_parent_takes_the_counts_of_failed_keys_beyond_the_limit(actor_system, monkeypatch):
    monkeypatch.setattr(_recovery, "MAX_FAILED_KEPT", 3)
    devices = await actor_system.per_key(Device, label=str, strategy=one_for_one(1, backoff=None))
    for key in range(10):
        for _ in range(2):
            devices.tell(key, Device.crash(key))
            await trio.sleep(1)
    parent, *failed = actor_system.dump().actors
    assert (parent.restarts, parent.error) == (7, "OSError: crash 6")
    assert sorted((each.restarts, each.error) for each in failed) == [(1, f"OSError: crash {key}") for key in (7, 8, 9)]


@pytest.mark.parametrize("is_singleton", [False, True])
@pytest.mark.parametrize("place", ["start", "task"])
async def test_the_child_of_a_leader_keeps_its_counts_across_terms(actor_system, place, is_singleton):
    starts = []

    async def poller(inbox):
        starts.append(trio.current_time())
        if len(starts) == 15:
            async for _ in inbox:
                pass
            return
        if place == "task":
            inbox.ready()
            await trio.sleep(0.5)
        raise OSError("no volume")

    if is_singleton:
        app = App("shop", store="embedded:")
        app.actor(poller, singleton=True, name="poller")
        await actor_system.enter(app.open())
        system = app.system
    else:
        system, leases = actor_system, await actor_system.enter(open_leases("embedded:"))
        leader = as_leader(leases.claim("poller"), Child(poller, name="poller"))
        await system.supervise(one_for_one(1000, backoff=Backoff(3, max=3)), leader)
    await trio.sleep(2)
    while len(starts) < 15:
        [actor] = [each for each in system.dump().actors if each.body.endswith("poller")]
        assert (actor.restarts, actor.error) == (len(starts) - 1, "OSError: no volume")
        await trio.sleep(0.37)


@pytest.mark.actor_system(unread_failures=AttributeError)
async def test_a_failed_key_that_is_listed_does_not_keep_its_state(actor_system, caplog):
    caplog.set_level("CRITICAL", "tenure.actors")  # A captured record keeps the frames of the crash.

    class State:
        pass

    states = weakref.WeakSet()

    class Misspelled(Actor):
        def __init__(self, key):
            self.state = State()
            states.add(self.state)

        @method
        def crash(self) -> None:
            print(self.stat)

    devices = await actor_system.per_key(Misspelled, strategy=one_for_one(0, backoff=None))
    devices.tell(7, Misspelled.crash())
    await trio.sleep(1)
    _, failed = actor_system.dump().actors
    assert failed.state == "failed"
    gc.collect()
    assert len(states) == 0
