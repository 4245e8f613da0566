"""`get`, `list`, `result`, `cancel`, `retry`, `pause` and `resume`."""

from datetime import UTC, timedelta

import pytest
import trio

from actors import InvalidSetting
from actors.app import JobFailed

from ._routes import on
from ._shop import Order

pytestmark = on(but=["connection"])  # These methods take no connection.


def test_get_describes_a_job_that_has_not_started(route):
    id = route.price.options(delay=3600, priority=3).enqueue(Order("tea"), factor=5)
    info = route.price.get(id)
    assert (info.id, info.name, info.state, info.priority) == (id, "price", "scheduled", 3)
    assert (info.arguments, info.attempts, info.finished_at) == ({"order": Order("tea"), "factor": 5}, (), None)
    assert info.enqueued_at.tzinfo == UTC
    assert info == route.shop.price.get_sync(id)


def test_a_result_is_typed_and_keeps_the_arguments(route):
    route.finish("price", id := route.price.enqueue(Order("tea", 2)))
    assert route.price.result(id) == route.price.result(id, timeout=0) == Order("tea", 4)
    info = route.price.get(id)
    assert (info.state, info.arguments) == ("succeeded", {"order": Order("tea", 2)})
    assert [each.error for each in info.attempts] == [None]


def test_the_result_of_a_failed_job_is_an_error_with_its_attempts(route):
    route.finish("price", id := route.price.enqueue(Order("tea", -1)))
    with pytest.raises(JobFailed, match=f"price {id} has failed: ValueError: negative") as failure:
        route.price.result(id)
    info = failure.value.info
    (attempt,) = info.attempts
    assert (info.state, info.arguments) == ("failed", {"order": Order("tea", -1)})
    assert attempt.error_type == "builtins.ValueError"
    assert 'raise ValueError("negative")' in attempt.traceback


def test_without_keep_result_only_the_end_can_be_awaited(route):
    route.finish("work", id := route.work.enqueue("a"))
    assert (route.work.result(id), route.work.get(id).arguments) == (None, {})
    with pytest.raises(InvalidSetting, match="keeps no result"):
        route.count.result(id)


def test_a_timeout_leaves_the_job_alone(route):
    with route.paused("price"):
        id = route.price.enqueue(Order("tea"))
        with pytest.raises(trio.TooSlowError, match=r"after 0\.01 s: (it is waiting|the store does not respond)"):
            route.price.result(id, timeout=timedelta(milliseconds=10))
    route.finish("price", id)
    assert route.price.result(id, timeout=None) == Order("tea", 2)


def test_an_unknown_id_is_not_found(route):
    of_another_job = route.idle.enqueue("a")
    for id in of_another_job, "\0\ud800", "":
        assert (route.work.get(id), route.work.cancel(id), route.work.retry(id)) == (None, False, False)
    with pytest.raises(LookupError, match="unknown or has expired"):
        route.work.result("0" * 24)


def test_an_id_may_have_spaces_and_upper_case(route):
    pasted = f" {route.idle.enqueue('a').upper()}\n"
    assert route.idle.cancel(pasted)
    assert route.idle.get(pasted).state == "cancelled"


def test_invalid_arguments_say_what_to_pass(route):
    for options in {"state": "done"}, {"limit": 0}, {"limit": 10_001}, {"after": "id"}:
        with pytest.raises(InvalidSetting, match=f"{next(iter(options))} must be"):
            route.idle.list(**options)
    with pytest.raises(TypeError, match="is the str that enqueue returns"):
        route.idle.cancel(7)
    with pytest.raises(InvalidSetting, match="timeout must be"):
        route.idle.result("a", timeout=-1)


def test_a_list_is_filtered_and_paged_newest_first(route):
    ids = [route.idle.enqueue(label) for label in "abc"]
    later = route.idle.options(delay=3600).enqueue("later")
    first = route.idle.list("waiting", 2)
    assert [each.id for each in first + route.idle.list("waiting", after=first[-1])] == ids[::-1]
    assert [each.id for each in route.idle.list(limit=4)] == [later, *ids[::-1]]
    assert ([each.id for each in route.idle.list("scheduled")], route.idle.list("failed")) == ([later], [])


def test_a_cancelled_job_never_starts_and_frees_its_lock(route):
    with route.paused("work"):
        unwanted, behind = (route.work.options(lock="key").enqueue(label) for label in ("unwanted", "behind"))
        assert [route.work.cancel(unwanted), route.work.cancel(unwanted)] == [True, False]
    route.finish("work", behind)
    with pytest.raises(JobFailed, match="was cancelled"):
        route.work.result(unwanted)
    assert (route.runs, route.work.cancel(behind)) == ({behind: "behind"}, False)


@pytest.mark.system  # A worker looks for cancellations twice a second.
def test_a_running_job_learns_of_its_cancellation(route):
    route.wait_until_started(id := route.hold.enqueue("a"))
    assert route.hold.get(id).state == "running"
    assert route.hold.cancel(id)
    info = route.finish("hold", id)
    assert (info.state, [each.error for each in info.attempts]) == ("cancelled", ["InterruptedError: it saw the flag"])


def test_only_a_failed_job_can_be_retried_and_it_keeps_its_attempts(route):
    route.finish("price", id := route.price.options(priority=3).enqueue(Order("tea", -1)))
    with route.paused("price"):
        assert [route.price.retry(id), route.price.retry(id)] == [True, False]
        info = route.price.get(id)
        assert (info.state, info.priority, len(info.attempts)) == ("waiting", 0, 1)
    assert len(route.finish("price", id).attempts) == 2


def test_a_pause_stops_only_its_job_until_it_is_resumed(route):
    assert [route.work.pause(), route.work.pause()] == [None, None]
    id = route.work.enqueue("a")
    route.finish("price", route.price.enqueue(Order("tea")))
    assert (route.work.get(id).state, route.runs) == ("waiting", {})
    assert [route.work.resume(), route.work.resume()] == [None, None]
    assert route.finish("work", id).state == "succeeded"
