"""Whose turn it is: exact by weight, spread evenly, and nothing is saved up."""

from __future__ import annotations

from collections import Counter

import attrs
from hypothesis import given, strategies as st

from actors.mq._consumer._stride_scheduler import StrideScheduler


@attrs.define(eq=False)
class Player:
    name: str
    weight: int
    turn: float = 0.0


def played(rotation: StrideScheduler[Player], turns: int) -> list[str]:
    """Who has had so many turns, where everybody always wants another."""
    names: list[str] = []
    for _ in range(turns):
        player = rotation.take()
        assert player is not None
        names.append(player.name)
        rotation.put(player)
    return names


def rotation_of(*players: Player) -> StrideScheduler[Player]:
    rotation = StrideScheduler[Player]()
    for player in players:
        rotation.put(player)
    return rotation


def test_nobody_is_in_an_empty_rotation() -> None:
    assert StrideScheduler[Player]().take() is None


def test_those_of_one_weight_take_turns_in_the_order_in_which_they_came() -> None:
    rotation = rotation_of(Player("a", 1), Player("b", 1), Player("c", 1))
    assert "".join(played(rotation, 9)) == "abcabcabc"


@given(st.lists(st.sampled_from([1, 2, 3, 4, 8]), min_size=1, max_size=6), st.integers(1, 5))
def test_turns_are_in_proportion_to_weights_at_any_time(weights: list[int], periods: int) -> None:
    """Over whole periods to the turn; within one, nobody is more than his share and a turn for each other behind."""
    players = [Player(str(place), weight) for place, weight in enumerate(weights)]
    names = played(rotation_of(*players), sum(weights) * periods)
    counts = Counter(names)
    for player in players:
        assert abs(counts[player.name] - player.weight * periods) <= 1
    for turns in range(len(names)):
        so_far = Counter(names[:turns])
        for player in players:
            assert abs(so_far[player.name] - turns * player.weight / sum(weights)) <= len(players)


def test_who_comes_late_or_was_away_has_saved_up_nothing() -> None:
    early, away = Player("a", 1), Player("b", 1)
    rotation = rotation_of(early, away)
    played(rotation, 2)
    assert rotation.take() is early
    assert rotation.take() is away  # and does not come back for long
    rotation.put(early)
    assert set(played(rotation, 1000)) == {"a"}
    rotation.put(away)
    rotation.put(Player("c", 1))
    assert Counter(played(rotation, 30)) == {"a": 10, "b": 10, "c": 10}


def test_a_weight_counts_from_the_next_turn_on() -> None:
    one, other = Player("a", 1), Player("b", 1)
    rotation = rotation_of(one, other)
    played(rotation, 100)
    other.weight = 3
    counts = Counter(played(rotation, 400))
    assert abs(counts["b"] - 300) <= 1
