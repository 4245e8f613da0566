"""Sub-channel assignment converges although each consumer decides alone, from a possibly stale member list."""

from collections import Counter
from random import Random

import pytest
import trio
from hypothesis import given, strategies as st

from actors.mq._consumer._rebalance import Assignment, assign

from .._clients import Process, consume, keys_of, numbers

Owners = dict[str, str | None]


# -- single assignments


@pytest.mark.parametrize(
    ("owners", "share"),
    [
        ({"1": None}, Assignment(claim=("1",))),
        ({"1": "a"}, Assignment()),
        ({"1": None, "2": None, "3": None}, Assignment(claim=("1", "2"))),
        ({"1": "a", "2": "a", "3": "a"}, Assignment(surplus=1)),
        ({"1": "a", "2": "a", "3": "a", "4": "a"}, Assignment(surplus=2)),
        ({"1": "b", "2": "b", "3": "b", "4": None}, Assignment(claim=("4",))),
        ({"1": "b"}, Assignment(create=("2",))),
        ({"1": "b", "2": "b"}, Assignment()),  # the other consumer is about to release one
    ],
)
def test_assignment_for_the_first_of_two_consumers(owners: Owners, share: Assignment) -> None:
    assert assign("a", ["a", "b"], owners, taken=len(owners)) == share


def test_unlisted_consumer_gets_no_assignment() -> None:
    assert assign("x", ["a", "b"], {"1": None}) == Assignment()
    assert assign("x", [], {"1": None}) == Assignment()


@given(st.integers(1, 8), st.lists(st.none() | st.sampled_from("abcdefgh"), max_size=20))
def test_assignments_are_disjoint_and_complete(count: int, owned: list[str | None]) -> None:
    consumers = list("abcdefgh"[:count])
    owners = {str(number): owner if owner in consumers else None for number, owner in enumerate(owned, 1)}
    shares = {one: assign(one, consumers, owners, taken=len(owners)) for one in consumers}
    wanted = [sub for share in shares.values() for sub in (*share.claim, *share.create)]
    assert len(set(wanted)) == len(wanted)
    surplus = sum(share.surplus for share in shares.values())
    free = {sub for sub, owner in owners.items() if owner is None}
    claimed = {sub for share in shares.values() for sub in share.claim}
    assert claimed == free
    has = Counter(owner for owner in owners.values() if owner)
    after = [has[one] + len(share.claim) + len(share.create) - share.surplus for one, share in shares.items()]
    # Released sub-channels are claimed in the next round, by consumers without a surplus.
    assert max(after) <= -(-max(len(owners), count) // count)
    assert sum(after) + surplus >= count


# -- convergence


class Channel:
    """A model of the store, with a possibly stale member list for each consumer."""

    def __init__(self, subs: int, random: Random) -> None:
        self.owners: Owners = {str(number): None for number in range(1, subs + 1)}
        self.consumers: list[str] = []
        self.views: dict[str, tuple[list[str], Owners]] = {}
        self.random = random
        self.moves = 0

    def look(self, one: str) -> None:
        self.views[one] = list(self.consumers), dict(self.owners)

    def come(self, one: str) -> None:
        self.consumers.append(one)
        self.look(one)

    def leave(self, one: str) -> None:
        self.consumers.remove(one)
        del self.views[one]
        self.owners = {sub: None if owner == one else owner for sub, owner in self.owners.items()}

    def step(self, one: str) -> bool:
        """Run one consumer's next action, and return whether anything changed."""
        consumers, seen = self.views[one]
        # Each consumer knows its own claims.
        owners = {sub: None if owner == one and self.owners[sub] != one else owner for sub, owner in seen.items()}
        share = assign(one, consumers, owners, max(map(int, owners), default=0))
        for sub in share.claim:
            if self.owners[sub] is None:
                self.owners[sub] = one
                return True
        for sub in share.create:
            if sub not in self.owners:
                self.owners[sub] = one
                return True
        mine = [sub for sub, owner in self.owners.items() if owner == one]
        for sub in mine[: share.surplus]:
            self.owners[sub] = None
            self.moves += 1
        return bool(share.surplus and mine)

    def settle(self) -> None:
        """Deliver updates and run actions until no consumer has any left."""
        for _ in range(40 * (len(self.owners) + len(self.consumers)) + 40):
            acting = self.random.sample(self.consumers, len(self.consumers))
            changed = [self.step(one) for one in acting]
            for one in acting:
                if not any(changed) or self.random.random() < 0.6:
                    self.look(one)
            if not any(changed) and not any(self.step(one) for one in acting):
                return
        raise AssertionError("they never come to an end")


@given(
    subs=st.integers(1, 9),
    steps=st.lists(st.tuples(st.booleans(), st.integers(0, 9)), min_size=1, max_size=12),
    seed=st.integers(0, 1 << 30),
)
def test_assignments_converge_with_stale_member_lists(subs: int, steps: list[tuple[bool, int]], seed: int) -> None:
    channel = Channel(subs, Random(seed))
    most = 0
    for number, (comes, which) in enumerate(steps):
        if comes or len(channel.consumers) < 2:
            channel.come(f"c{number}")
        else:
            channel.leave(channel.consumers[which % len(channel.consumers)])
        most = max(most, len(channel.consumers))
        if which % 3:
            continue  # membership changes again before any consumer acts
        channel.settle()
    channel.settle()
    assert len(channel.owners) <= max(subs, most), "there are no more than are needed"
    shares = Counter(channel.owners.values())
    assert None not in shares
    assert set(shares) == set(channel.consumers)
    assert max(shares.values()) - min(shares.values()) <= 1


@given(st.integers(1, 6), st.integers(0, 8), st.integers(0, 1 << 30))
def test_rebalancing_moves_the_minimum(consumers: int, more: int, seed: int) -> None:
    """A new consumer takes its share from those with a surplus, and nothing else moves."""
    channel = Channel(consumers + more, Random(seed))
    for number in range(consumers):
        channel.come(f"c{number}")
    channel.settle()
    channel.moves = 0
    channel.come("new")
    channel.look("new")
    for one in channel.consumers:
        channel.look(one)
    channel.settle()
    assert channel.moves <= -(-len(channel.owners) // (consumers + 1))


# -- with a store


async def test_claim_with_a_lost_reply_is_used(a: Process, b: Process) -> None:
    async with a.kv.producer("jobs") as jobs, a.kv.consumer("jobs") as stays:
        async with b.kv.consumer("jobs"):
            await trio.sleep(5)
            assert await a.store.count(f"{keys_of(jobs).roster}owners/") == 2
            a.store.faults.next("commit", "lost_reply")
        await trio.sleep(5)
        assert [fault.kind for fault in a.store.faults.injected] == ["lost_reply"]
        await jobs.put_many(numbers(10))
        assert sorted(map(str, await consume(stays, 10))) == sorted(map(str, numbers(10)))
