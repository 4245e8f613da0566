"""`StrideScheduler`: evenly spread turns in proportion to weight."""

from collections import Counter

import attrs
from hypothesis import given, strategies as st

from actors.mq._consumer._ready_queue import StrideScheduler


@attrs.define(eq=False)
class Source:
    name: str
    weight: int


def run_turns(scheduler: StrideScheduler, turns: int) -> list[str]:
    """Run a number of turns with all sources always ready, and return who took them."""
    names: list[str] = []
    for _ in range(turns):
        player = scheduler.take()
        assert player is not None
        names.append(player.name)
        scheduler.put(player)
    return names


def scheduler_of(*players: Source) -> StrideScheduler:
    scheduler = StrideScheduler()
    for player in players:
        scheduler.put(player)
    return scheduler


def test_empty_scheduler_returns_none() -> None:
    assert StrideScheduler().take() is None


def test_equal_weights_alternate_in_arrival_order() -> None:
    scheduler = scheduler_of(Source("a", 1), Source("b", 1), Source("c", 1))
    assert "".join(run_turns(scheduler, 9)) == "abcabcabc"


@given(st.lists(st.sampled_from([1, 2, 3, 4, 8]), min_size=1, max_size=6), st.integers(1, 5))
def test_turns_are_proportional_to_weights(weights: list[int], periods: int) -> None:
    """Shares are exact over whole periods. Within one, the error is at most one turn per other source."""
    players = [Source(str(place), weight) for place, weight in enumerate(weights)]
    names = run_turns(scheduler_of(*players), sum(weights) * periods)
    counts = Counter(names)
    for player in players:
        assert abs(counts[player.name] - player.weight * periods) <= 1
    for turns in range(len(names)):
        so_far = Counter(names[:turns])
        for player in players:
            assert abs(so_far[player.name] - turns * player.weight / sum(weights)) <= len(players)


def test_idle_source_accumulates_no_credit() -> None:
    early, away = Source("a", 1), Source("b", 1)
    scheduler = scheduler_of(early, away)
    run_turns(scheduler, 2)
    assert scheduler.take() is early
    assert scheduler.take() is away  # it then stays idle
    scheduler.put(early)
    assert set(run_turns(scheduler, 1000)) == {"a"}
    scheduler.put(away)
    scheduler.put(Source("c", 1))
    assert Counter(run_turns(scheduler, 30)) == {"a": 10, "b": 10, "c": 10}


def test_weight_change_applies_from_the_next_turn() -> None:
    one, other = Source("a", 1), Source("b", 1)
    scheduler = scheduler_of(one, other)
    run_turns(scheduler, 100)
    other.weight = 3
    counts = Counter(run_turns(scheduler, 400))
    assert abs(counts["b"] - 300) <= 1


def test_new_sources_do_not_hold_up_a_waiting_one() -> None:
    old = Source("old", 1)
    scheduler = scheduler_of(old, Source("new", 1), Source("new", 1))
    names = []
    for _ in range(30):
        source = scheduler.take()
        names.append(source.name)
        scheduler.put(source if source is old else Source("new", 1))
    assert names == ["old", "new", "new"] * 10
