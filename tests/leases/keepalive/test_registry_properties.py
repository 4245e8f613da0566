"""Property tests of the registry under random delays, lost messages, crashes and releases."""

from collections import Counter
from collections.abc import Callable, Collection
from heapq import heappop, heappush
from itertools import count
from math import inf
from random import Random

import attrs
import pytest
from hypothesis import given, strategies as st

from leases import KeepaliveSettings, StoreLimits, StoreUnavailable
from leases._keepalive._registry import Registry
from leases._keepalive._registry_entry import REBUILD_SLACK, HandleState, Renewal

SETTINGS = KeepaliveSettings(batch=3, concurrency=5, per_backend=2)
NEAR = 1e-5


class Store:
    """The leases of one backend and their expiry times."""

    limits = StoreLimits(min_ttl=1)

    def __init__(self, uid: str) -> None:
        self.uid = uid
        self.ttls: dict[int, int] = {}
        self.ends: dict[int, float] = {}
        self.calls = 0

    def grant(self, lease_id: int, ttl: int, now: float) -> None:
        self.ttls[lease_id] = ttl
        self.ends[lease_id] = now + ttl

    def renew(self, ids: Collection[int], now: float) -> dict[int, float]:
        answers = {}
        for lease_id in ids:
            alive = self.ends[lease_id] > now
            answers[lease_id] = float(self.ttls[lease_id]) if alive else 0.0
            if alive:
                self.ends[lease_id] = now + self.ttls[lease_id]
        return answers

    async def keep_alive(self, lease_ids: Collection[int]) -> dict[int, float]:
        raise AssertionError("the registry makes no calls")


@attrs.frozen
class FaultProfile:
    """The rates of lost requests, lost replies and partial replies, and the maximum delay."""

    dropped: float
    unheard: float
    partial: float
    slow: float


CALM = FaultProfile(0.0, 0.0, 0.0, 0.0)


@attrs.define(eq=False)
class ModelHandle:
    """The model of a handle."""

    contribution: HandleState
    store: Store
    lease_id: int
    released: bool = False
    told: list[float] = attrs.field(factory=list[float])


class RegistrySimulation:
    """A simulation of the clock, stores and registry that checks invariants after each step."""

    def __init__(self, seed: int, profile: FaultProfile) -> None:
        self.random = Random(seed)
        self.profile = profile
        self.now = 0.0
        self.registry = Registry(SETTINGS, Random(seed))
        self.stores = [Store("one"), Store("two")]
        self.events: list[tuple[float, int, Callable[[], None]]] = []
        self.numbers = count()
        self.held: list[ModelHandle] = []
        self.flying: dict[int, Renewal] = {}
        self.revoked: set[tuple[str, int]] = set()
        self.renewed: dict[tuple[str, int], float] = {}
        self.taken: Counter[tuple[str, int]] = Counter()

    # -- driver

    def at(self, time: float, action: Callable[[], None]) -> None:
        heappush(self.events, (time, next(self.numbers), action))

    def run(self, until: float) -> None:
        while True:
            time = min(self.events[0][0] if self.events else inf, self.registry.next_time(self.now))
            if time > until:
                self.now = until
                return
            self.now = max(self.now, time)
            while self.events and self.events[0][0] <= self.now:
                heappop(self.events)[2]()
            self.registry.expire(self.now)
            for renewal in self.registry.due(self.now):
                self.fly(renewal)
            self.check()

    def fly(self, renewal: Renewal) -> None:
        number = next(self.numbers)
        self.flying[number] = renewal
        store = renewal.backend
        assert isinstance(store, Store)
        store.calls += 1
        self.taken.update((store.uid, lease_id) for lease_id in renewal.lease_ids())
        sent, random, profile = self.now, self.random, self.profile
        arrives = sent + random.random() * profile.slow
        answered = arrives + random.random() * profile.slow
        drawn = random.random()
        answers: dict[int, float] = {}

        def arrive() -> None:
            answers.update(store.renew(renewal.lease_ids(), self.now))
            if random.random() < profile.partial:
                answers.pop(random.choice(renewal.lease_ids()))

        if drawn >= profile.dropped:
            self.at(arrives, arrive)  # it may arrive after its caller has given up
        heard = drawn >= profile.dropped + profile.unheard and answered <= sent + renewal.limit

        def land() -> None:
            if self.flying.pop(number, None) is not None:
                error = None if heard else StoreUnavailable(store.uid, "keep_alive", "planted")
                for lease_id, ttl in answers.items() if heard else ():
                    if ttl > 0:
                        self.renewed[store.uid, lease_id] = max(sent, self.renewed[store.uid, lease_id])
                self.registry.finished(renewal, answers if heard else {}, error, sent, self.now)

        self.at(answered if heard else sent + renewal.limit, land)

    # -- external events

    def hold(self, which: int, lease_id: int, ttl: int) -> None:
        store = self.stores[which]
        entry = self.registry.find(store.uid, lease_id)
        key = (store.uid, lease_id)
        if entry is None:
            store.grant(lease_id, ttl, self.now)
            self.revoked.discard(key)
            self.renewed[key] = self.now
        else:
            ttl = entry.ttl
        contribution = self.registry.add(
            store, lease_id, ttl, label="", sent_at=self.now, answered=float(ttl), now=self.now, proven=False
        )
        held = ModelHandle(contribution, store, lease_id)
        contribution.loss_callbacks[held] = lambda: self.lost(held)
        self.held.append(held)

    def lost(self, held: ModelHandle) -> None:
        held.told.append(self.now)
        entry = held.contribution.entry
        key = (held.store.uid, held.lease_id)
        if held.contribution.reason == "expired":
            success = self.renewed[key]
            effective_ttl = held.store.ttls[held.lease_id]
            due = success + effective_ttl - max(effective_ttl / 10, 0.2)
            assert abs(entry.deadline - due) < NEAR
            assert abs(self.now - due) < NEAR, "loss must be reported exactly at the deadline"
        else:
            assert key in self.revoked, "the store dropped a held lease that was not revoked"

    def release(self, number: int) -> None:
        if self.held:
            held = self.held[number % len(self.held)]
            if not held.released:
                held.released = True
                self.registry.release(held.contribution)

    def revoke(self, which: int, lease_id: int) -> None:
        store = self.stores[which]
        if store.ends.get(lease_id, 0.0) > self.now:
            store.ends[lease_id] = self.now
            self.revoked.add((store.uid, lease_id))

    def crash(self) -> None:
        """Simulate a restart of the renewal task."""
        flying, self.flying = self.flying, {}
        for renewal in flying.values():
            self.registry.abandoned(renewal, self.now)
        self.registry.resumed(self.now)

    # -- invariants

    def check(self) -> None:
        snapshot = self.registry.snapshot(self.now, running=True, most=100)
        living = [held for held in self.held if not held.released and held.contribution.reason is None]
        for held in living:
            key = (held.store.uid, held.lease_id)
            assert held.store.ends[held.lease_id] > self.now or key in self.revoked, (
                "a held lease has expired in the store"
            )
            assert held.told == []
        assert all(len(held.told) <= 1 for held in self.held)
        leases = {(held.store.uid, held.lease_id) for held in living}
        assert set(self.registry._entries) == leases, "registry entries must match the held leases"
        assert snapshot.handles == len(living)
        assert sum(lease.contributions for lease in snapshot.leases) == len(living)
        assert snapshot.calls_in_flight == len(self.flying) <= SETTINGS.concurrency
        assert self.registry._scheduler._degraded == sum(renewal.degraded for renewal in self.flying.values())
        for store in self.stores:
            flying = [renewal for renewal in self.flying.values() if renewal.backend is store]
            assert len(flying) <= SETTINGS.per_backend
            assert all(len(renewal.entries) <= SETTINGS.batch for renewal in flying)
        for line in self.registry._scheduler._backends.values():
            assert len(line.deadlines._heap) <= 2 * line.leases + REBUILD_SLACK
            assert line.deadlines._live == line.leases


leases = st.tuples(st.integers(0, 1), st.integers(1, 6))
holds = st.tuples(st.just("hold"), leases, st.sampled_from([1, 2, 6, 30, 90]))
waits = st.tuples(st.just("wait"), st.floats(0.0, 20.0))
steps = st.one_of(
    holds,
    waits,
    st.tuples(st.just("release"), st.integers(0, 1000)),
    st.tuples(st.just("revoke"), leases),
    st.tuples(st.just("crash")),
    waits,
    holds,
)
weathers = st.builds(
    FaultProfile,
    st.sampled_from([0.0, 0.2, 0.9]),
    st.sampled_from([0.0, 0.1]),
    st.sampled_from([0.0, 0.3]),
    st.sampled_from([0.0, 0.5, 5.0]),
)


@given(
    seed=st.integers(0, 2**32),
    profile=weathers,
    first=st.lists(holds, min_size=3, max_size=8),
    script=st.lists(steps, min_size=5, max_size=25),
)
@pytest.mark.row("channels:A78")
@pytest.mark.row("channels:A80")
def test_lease_is_valid_until_a_loss_is_reported(
    seed: int, profile: FaultProfile, first: list[tuple[object, ...]], script: list[tuple[object, ...]]
) -> None:
    world = RegistrySimulation(seed, profile)
    for step in first + script:
        match step:
            case ("hold", (int(which), int(lease_id)), int(ttl)):
                world.hold(which, lease_id, ttl)
            case ("release", int(number)):
                world.release(number)
            case ("revoke", (int(which), int(lease_id))):
                world.revoke(which, lease_id)
            case ("wait", float(seconds)):
                world.run(world.now + seconds)
            case _:
                world.crash()
    world.run(world.now + 20)
    world.profile = CALM
    world.run(world.now + 30)  # lets in-flight calls and retries finish
    survivors = [held for held in world.held if not held.released and not held.told]
    world.run(world.now + 60)
    assert all(not held.told for held in survivors), "in calm profile nothing is lost"
    for number in range(len(world.held)):
        world.release(number)
    world.check()
    calls = [store.calls for store in world.stores]
    world.run(world.now + 200)
    assert [store.calls for store in world.stores] == calls, "a lease was renewed after its last release"
    assert not world.registry._scheduler._backends


@given(
    seed=st.integers(0, 2**32),
    ttls=st.lists(st.sampled_from([1, 2, 6, 30, 90]), min_size=1, max_size=8),
    handles=st.integers(1, 5),
)
@pytest.mark.row("channels:A72")
@pytest.mark.row("channels:A76")
def test_renewal_rate_is_independent_of_the_handle_count(seed: int, ttls: list[int], handles: int) -> None:
    world = RegistrySimulation(seed, CALM)
    for lease_id, ttl in enumerate(ttls, 1):
        for _ in range(handles):
            world.hold(lease_id % 2, lease_id, ttl)
    world.run(45.0)
    assert all(not held.told for held in world.held)
    for lease_id, ttl in enumerate(ttls, 1):
        cadence = ttl / 3
        times = world.taken[world.stores[lease_id % 2].uid, lease_id]
        assert int(45 / (cadence * 1.1 + NEAR)) <= times <= 45 / (cadence * 0.9 - NEAR)
