"""The shutdown deadline: fixed once, then it only moves earlier."""

from math import inf, nan

import pytest
from hypothesis import given, strategies as st

from lifecycle import ContractViolation, ShutdownDeadline
from tests.lifecycle._task_functions import ending_at

times = st.floats(min_value=0, max_value=1e6)
calls = st.one_of(
    st.tuples(st.just("freeze"), times, st.one_of(times, st.just(inf))),
    st.tuples(st.just("follow"), times, st.none()),
    st.tuples(st.just("kill"), times, st.none()),
    st.tuples(st.just("expire"), times, st.none()),
)


def apply(deadline: ShutdownDeadline, call: tuple[str, float, float | None]) -> None:
    name, first, second = call
    if name == "freeze":
        assert second is not None
        deadline.freeze(first, second, name)
    elif name == "follow":
        deadline.follow(ending_at(first))
    elif name == "kill":
        deadline.kill(first)
    else:
        deadline.expire(first)


def test_deadline_is_infinite_until_frozen() -> None:
    deadline = ShutdownDeadline()
    assert (deadline.work, deadline.end, deadline.reason, deadline.frozen) == (inf, inf, None, False)
    assert deadline.remaining(1e9) == inf
    assert not deadline.is_past_work(1e9)


@pytest.mark.parametrize(
    ("within", "kept"),
    [(30.0, 1.0), (10.0, 1.0), (5.0, 0.5), (1.0, 0.1), (0.0, 0.0), (-3.0, 0.0)],
)
def test_cleanup_reserve_is_ten_percent_up_to_one_second(within: float, kept: float) -> None:
    deadline = ShutdownDeadline()
    assert deadline.freeze(100.0, within, "signal")
    assert deadline.end == 100.0 + max(0.0, within)
    assert deadline.work == pytest.approx(deadline.end - kept)


def test_later_request_cannot_extend_the_deadline_or_change_the_reason() -> None:
    deadline = ShutdownDeadline()
    assert deadline.freeze(0.0, 10.0, "signal")
    assert not deadline.freeze(1.0, 60.0, "internal")
    assert (deadline.reason, deadline.work, deadline.end) == ("signal", 9.0, 10.0)


def test_shorter_request_tightens_both_deadlines_and_keeps_the_reason() -> None:
    deadline = ShutdownDeadline()
    deadline.freeze(0.0, 60.0, "signal")
    assert not deadline.freeze(1.0, 4.0, "internal")
    assert deadline.reason == "signal"
    assert deadline.end == 5.0
    assert deadline.work == pytest.approx(4.6)


def test_kill_cancels_work_immediately_and_preserves_cleanup_time() -> None:
    deadline = ShutdownDeadline()
    deadline.freeze(0.0, 10.0, "signal")
    assert deadline.kill(2.0)
    assert (deadline.work, deadline.end) == (2.0, 10.0)


def test_kill_is_not_a_timeout_before_the_final_deadline() -> None:
    deadline = ShutdownDeadline()
    deadline.freeze(0.0, 10.0, "signal")
    assert not deadline.is_past_work(8.9)
    assert deadline.is_past_work(9.0)
    deadline.kill(2.0)
    assert not deadline.is_past_work(2.0)
    assert not deadline.is_past_work(9.5)
    assert deadline.is_past_work(10.0)
    late = ShutdownDeadline()
    late.freeze(0.0, 10.0, "signal")
    late.kill(9.5)
    assert late.is_past_work(9.5)


def test_child_deadline_inherits_the_parent_limit_and_kill() -> None:
    above, below = ShutdownDeadline(), ShutdownDeadline()
    below.freeze(0.0, 100.0, "part")
    above.freeze(0.0, 10.0, "signal")
    assert below.follow(above)
    assert (below.work, below.end, below.reason) == (9.0, 10.0, "part")
    above.kill(2.0)
    below.follow(above)
    assert (below.work, below.end) == (2.0, 10.0)
    assert not below.is_past_work(3.0)
    early = ShutdownDeadline()
    early.freeze(0.0, 1.0, "part")
    assert not early.follow(above)
    assert early.is_past_work(1.0)


def test_expire_sets_both_deadlines_to_now() -> None:
    deadline = ShutdownDeadline()
    deadline.freeze(0.0, 10.0, "signal")
    assert deadline.expire(3.0)
    assert (deadline.work, deadline.end) == (3.0, 3.0)
    assert deadline.remaining(3.0) == 0.0
    assert deadline.remaining(99.0) == 0.0


def test_deadline_can_be_set_before_a_stop_request() -> None:
    deadline = ShutdownDeadline()
    assert deadline.follow(ending_at(5.0))
    assert (deadline.work, deadline.end, deadline.frozen) == (4.5, 5.0, False)
    assert deadline.freeze(0.0, 30.0, "pre_stop")
    assert (deadline.work, deadline.end, deadline.reason) == (4.5, 5.0, "pre_stop")


def test_subscribers_are_called_only_when_the_deadline_changes() -> None:
    deadline = ShutdownDeadline()
    seen: list[tuple[float, float]] = []
    unsubscribe = deadline.subscribe(lambda: seen.append((deadline.work, deadline.end)))
    deadline.freeze(0.0, 10.0, "signal")
    deadline.freeze(0.0, 20.0, "signal")
    deadline.kill(1.0)
    assert seen == [(9.0, 10.0), (1.0, 10.0)]
    unsubscribe()
    unsubscribe()
    deadline.expire(2.0)
    assert len(seen) == 2


def test_a_subscriber_may_move_the_deadline_again() -> None:
    deadline = ShutdownDeadline()
    deadline.subscribe(lambda: deadline.kill(3.0))
    deadline.freeze(0.0, 10.0, "signal")
    assert (deadline.work, deadline.end) == (3.0, 10.0)


@pytest.mark.parametrize(
    "call",
    [
        lambda d: d.freeze(nan, 1.0, "x"),
        lambda d: d.freeze(0.0, nan, "x"),
        lambda d: d.freeze(-inf, inf, "x"),
        lambda d: d.kill(nan),
        lambda d: d.expire(nan),
    ],
)
def test_nan_time_is_rejected(call: object) -> None:
    deadline = ShutdownDeadline()
    assert callable(call)
    with pytest.raises(ContractViolation):
        call(deadline)
    assert (deadline.work, deadline.end, deadline.frozen) == (inf, inf, False)


@given(st.lists(calls, max_size=20))
def test_deadlines_only_move_earlier_and_stay_ordered(
    sequence: list[tuple[str, float, float | None]],
) -> None:
    deadline = ShutdownDeadline()
    moves: list[None] = []
    deadline.subscribe(lambda: moves.append(None))
    work, end, reason = inf, inf, None
    for call in sequence:
        before = len(moves)
        apply(deadline, call)
        assert deadline.work <= work
        assert deadline.end <= end
        assert deadline.work <= deadline.end
        assert (len(moves) > before) == ((deadline.work, deadline.end) != (work, end))
        assert reason is None or deadline.reason == reason
        work, end, reason = deadline.work, deadline.end, deadline.reason


@given(st.lists(st.tuples(times, times), min_size=1, max_size=10))
def test_deadline_is_the_earliest_of_all_requests(requests: list[tuple[float, float]]) -> None:
    deadline = ShutdownDeadline()
    for now, within in requests:
        deadline.freeze(now, within, "signal")
    assert deadline.end == min(now + within for now, within in requests)
