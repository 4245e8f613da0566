"""The key layout: every key has a rule, and names never collide."""

import pytest
from hypothesis import given, strategies as st

from actors.mq._channel._keys import DEAD, ChannelKeys, ids_name, moved_name, name_key
from tests.actors.mq.channel._key_table import CHANNEL_KEYS
from tests.leases._key_tables import LEASE_KEYS, KeyNotInTable

from .._clients import name_in

KEYS = ChannelKeys.of("main", 7)
MEMBER = f"{77:016x}"
NAMES = st.text(st.characters(exclude_categories=["Cs"]), min_size=1)

EVERY = {
    name_key("main", "orders"): "names/{cluster}/{name}",
    KEYS.copy: "channels/{cluster}/{channel}/copy",
    KEYS.meta: "channels/{cluster}/{channel}/meta",
    KEYS.producer(MEMBER): "channels/{cluster}/{channel}/roster/producers/{lease}",
    KEYS.consumer(MEMBER): "channels/{cluster}/{channel}/roster/consumers/{lease}",
    KEYS.reader(MEMBER): "channels/{cluster}/{channel}/roster/readers/{lease}",
    KEYS.ready(MEMBER): "channels/{cluster}/{channel}/roster/ready/{member}",
    KEYS.settings: "channels/{cluster}/{channel}/roster/settings",
    KEYS.sub("1"): "channels/{cluster}/{channel}/roster/subs/{sub}",
    KEYS.owner("1"): "channels/{cluster}/{channel}/roster/owners/{sub}",
    KEYS.owner(DEAD): "channels/{cluster}/{channel}/roster/owners/{sub}",
    KEYS.batch("1", MEMBER, 12): "channels/{cluster}/{channel}/log/{sub}/{producer}/{first}",
    KEYS.offsets("1", MEMBER): "channels/{cluster}/{channel}/offsets/{sub}/{producer}",
    KEYS.batch("1", moved_name(MEMBER, "2-7"), 0): "channels/{cluster}/{channel}/log/{sub}/{producer}/{moved}/{first}",
    KEYS.offsets("1", moved_name(MEMBER, "2-7")): "channels/{cluster}/{channel}/offsets/{sub}/{producer}/{moved}",
    KEYS.idle("1"): "channels/{cluster}/{channel}/roster/idle/{sub}",
    KEYS.taken("all"): "channels/{cluster}/{channel}/room/taken/{scope}",
    KEYS.spare("12"): "channels/{cluster}/{channel}/room/spare/{place}",
    KEYS.freed("1"): "channels/{cluster}/{channel}/room/freed/{sub}",
    KEYS.dropped: "channels/{cluster}/{channel}/dropped",
}


def test_keys_and_rules_match_one_to_one() -> None:
    assert {key: CHANNEL_KEYS.find(key).layout for key in EVERY} == EVERY
    assert {rule.layout for rule in CHANNEL_KEYS.rules} == set(EVERY.values())


def test_lease_and_channel_key_tables_are_disjoint() -> None:
    both = CHANNEL_KEYS.merged(LEASE_KEYS)
    assert {key: both.find(key).layout for key in EVERY} == EVERY
    assert set(both.rules) == {*CHANNEL_KEYS.rules, *LEASE_KEYS.rules}
    counter = f"ids/{ids_name('main')}"
    assert both.find(counter) == LEASE_KEYS.find(counter)
    with pytest.raises(KeyNotInTable):
        CHANNEL_KEYS.find(counter)


def test_only_the_keys_of_a_backlog_may_lack_a_lease() -> None:
    assert all(CHANNEL_KEYS.may_stay(key) == key.startswith(KEYS.backlog) for key in EVERY)
    assert CHANNEL_KEYS.find(KEYS.producer(MEMBER)).lease_in(KEYS.producer(MEMBER)) == 77


def test_prefixes_do_not_overlap() -> None:
    assert KEYS.batch("1", MEMBER, 3).startswith(KEYS.log("1", MEMBER))
    assert KEYS.log("1", MEMBER).startswith(KEYS.log("1"))
    assert KEYS.offsets("1", MEMBER).startswith(KEYS.offsets("1"))
    assert not KEYS.log("11").startswith(KEYS.log("1"))
    assert not KEYS.offsets("11").startswith(KEYS.offsets("1"))
    assert not ChannelKeys.of("main", 77).roster.startswith(KEYS.roster)
    for key in (KEYS.producer(MEMBER), KEYS.consumer(MEMBER), KEYS.sub("1"), KEYS.owner("1")):
        assert key.startswith(KEYS.roster)
    assert KEYS.taken("all").startswith(KEYS.room)
    assert KEYS.freed("1").startswith(KEYS.room)
    assert KEYS.spare("1").startswith(KEYS.room)


@given(st.lists(st.integers(0, (1 << 63) - 1), min_size=2, max_size=9))
def test_batch_keys_sort_by_number(numbers: list[int]) -> None:
    assert sorted(KEYS.batch("1", MEMBER, number) for number in numbers) == [
        KEYS.batch("1", MEMBER, number) for number in sorted(numbers)
    ]


@pytest.mark.row("channels:A94")
@given(NAMES, NAMES)
def test_any_name_maps_to_a_distinct_key(one: str, other: str) -> None:
    key = name_key("main", one)
    assert name_in(key) == one
    assert (name_key("main", other) == key) is (one == other)
    assert "/" not in key.removeprefix("names/main/")
    assert CHANNEL_KEYS.find(key).layout == "names/{cluster}/{name}"
