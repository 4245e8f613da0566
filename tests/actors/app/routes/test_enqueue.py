"""`enqueue` with each option, and `enqueue_many`."""

import time
from concurrent.futures import wait
from datetime import UTC, datetime, timedelta, timezone
from enum import Enum
from uuid import UUID

import pytest
import trio

from actors import InvalidSetting

from ._differences import BATCH, DUE_JOB, FULL_QUEUE, LARGE_ARGUMENTS, ROLLBACK, UNIQUE
from ._routes import on
from ._shop import CAPACITY, Order, Transaction

TEXT = "tab\t line\n nul\0 quote' %s :a $1 \\ é 😀"
ROUNDING = timedelta(milliseconds=12)
"""Stores round times, and `app.testing()` starts a job up to 10 ms early."""
MOMENT = 0.02
"""Seconds for which a test watches for something that must not happen."""


class Plan(str, Enum):  # noqa: UP042
    PRO = "pro"


def test_a_job_is_stored_as_it_was_enqueued(route):
    before = datetime.now(UTC)
    id = route.idle.enqueue(TEXT)
    (info,) = route.stored("idle")
    assert (info.id, info.state, info.arguments, info.priority) == (id, "waiting", {"label": TEXT}, 0)
    assert before - ROUNDING <= info.scheduled_at <= datetime.now(UTC) + ROUNDING


def test_a_due_job_runs_once_with_its_id_and_arguments(route):
    id = route.work.enqueue(label=TEXT)
    if route.expected(DUE_JOB) == "It waits for `run`":
        with pytest.raises(trio.TooSlowError, match="it is waiting"):
            route.shop.work.result_sync(id, timeout=MOMENT)
    assert [each.error for each in route.finish("work", id).attempts] == [None]
    assert route.runs == {id: TEXT}


def test_a_delay_counts_from_the_call(route):
    before, hour = datetime.now(UTC), timedelta(hours=1)
    route.work.options(delay=hour).enqueue("later")
    (info,) = route.stored("work")
    assert info.state == "scheduled"
    assert before - ROUNDING <= info.scheduled_at - hour <= datetime.now(UTC) + ROUNDING


def test_a_delayed_job_starts_when_it_is_due(route):
    info = route.finish("work", route.work.options(delay=0.05).enqueue("later"))
    assert info.attempts[0].started_at >= info.scheduled_at - ROUNDING


def test_a_time_is_kept_and_a_past_time_means_now(route):
    now = datetime.now(timezone(timedelta(hours=-7)))
    tomorrow = now.replace(microsecond=0) + timedelta(days=1)
    ids = [route.idle.options(at=at).enqueue("") for at in (tomorrow, now - timedelta(days=9))]
    future, past = map(route.shop.idle.get_sync, ids)
    assert (future.state, future.scheduled_at, past.state) == ("scheduled", tomorrow, "waiting")
    assert past.scheduled_at >= now - ROUNDING


@pytest.mark.system
def test_jobs_with_one_time_and_one_lock_run_in_the_order_of_their_enqueues(route):
    job = route.work.options(at=datetime.now(UTC) + timedelta(seconds=0.3), lock="key")
    ids = [job.enqueue(str(number)) for number in range(8)]
    route.finish("work", ids[-1])
    assert [*route.runs] == ids


def test_the_highest_priority_starts_first_and_then_the_oldest(route):
    with route.paused("work"):
        calls = ("low", -1000), ("first", 0), ("high", 1000), ("second", 0)
        ids = [route.work.options(priority=priority).enqueue(label) for label, priority in calls]
    assert route.finish("work", ids[0]).priority == -1000
    assert [*route.runs.values()] == ["high", "first", "second", "low"]


def test_a_duplicate_returns_the_waiting_job_and_changes_nothing(route):
    with route.expecting(UNIQUE):
        first = route.idle.options(unique=TEXT).enqueue("first")
        assert route.idle.options(unique=TEXT, priority=5, delay=60).enqueue("second") == first
        assert route.shop.idle.options(unique=TEXT).enqueue_sync("by another route") == first
        (info,) = route.stored("idle")
        assert (info.arguments, info.priority, info.state) == ({"label": "first"}, 0, "waiting")
        assert route.small.options(unique=TEXT).enqueue("another job") != first


def test_a_unique_key_lasts_until_the_job_starts(route):
    with route.expecting(UNIQUE):
        route.wait_until_started(first := route.hold.options(unique="key").enqueue("first"))
        second = route.hold.options(unique="key").enqueue("second")
        route.release.set()
        assert route.finish("hold", second).state == "succeeded"
        assert route.runs == {first: "first", second: "second"}


def test_keys_are_compared_as_text(route):
    uuid, long = UUID(int=7), "é" * 5000
    same = [(7, "7"), (uuid, str(uuid)), (Plan.PRO, "pro"), *((k, k) for k in (long, long + "x", "\ud800", "\0'"))]
    with route.expecting(UNIQUE):
        ids = [route.idle.options(unique=key).enqueue("") for key, _ in same]
        again = [route.shop.idle.options(unique=key).prepare("") for _, key in same]
        assert route.shop.app.enqueue_many_sync(again) == ids
        assert len({*ids}) == len(same)


def test_jobs_with_one_lock_run_in_order_and_delay_no_other(route):
    with route.paused("price"):
        route.price.options(lock=TEXT).enqueue(Order("holds the key"))
        route.work.options(lock=TEXT).enqueue("first")
        last = route.work.options(lock=TEXT, priority=9).enqueue("last")
        route.finish("work", route.work.options(lock="other").enqueue("other"))
        assert [*route.runs.values()] == ["other"]
    route.finish("work", last)
    assert [*route.runs.values()] == ["other", "first", "last"]


def test_a_batch_keeps_its_order_and_options(route):
    tomorrow = datetime.now(UTC).replace(microsecond=0) + timedelta(days=1)
    once, twice = route.idle.options(unique="u", priority=-3).prepare("once"), route.idle.prepare("twice")
    calls = [once, twice, twice, once, route.idle.options(at=tomorrow).prepare("at"), route.work.prepare("run")]
    with route.expecting(BATCH):
        *ids, other_job = route.enqueue_many(calls)
        found = [*map(route.shop.idle.get_sync, ids)]
        assert [each.arguments["label"] for each in found] == ["once", "twice", "twice", "once", "at"]
        assert [each.id for each in route.shop.idle.list_sync("waiting")] == ids[2::-1]
        assert (found[0].priority, found[4].state, found[4].scheduled_at) == (-3, "scheduled", tomorrow)
        route.finish("work", other_job)
        assert route.runs == {other_job: "run"}
        assert route.enqueue_many([]) == []


def test_an_invalid_batch_stores_nothing(route):
    valid = route.idle.prepare("valid")
    with route.expecting(BATCH):
        for calls, error, text in [
            (["idle"], TypeError, "takes calls from job.prepare"),
            ([route.idle.prepare(7)], TypeError, "invalid argument 'label'"),
            ([route.small.prepare("")] * (CAPACITY + 1), ValueError, "4 calls of small at once.*capacity is 3"),
        ]:
            with pytest.raises(error, match=text):
                route.enqueue_many([valid, *calls])
    assert route.stored("idle") + route.stored("small") == []


def test_a_job_for_a_full_queue_is_stored_when_there_is_room(route):
    fillers = route.fill()
    call = route.start(route.small.prepare("extra"))
    with route.expecting(FULL_QUEUE):
        if route.expected(FULL_QUEUE) == "Waits for room":
            assert not wait([call], MOMENT).done
            assert "extra" not in route.labels("small")
        else:
            assert route.shop.small.get_sync(call.result()).state == "waiting"
        route.shop.small.cancel_sync(fillers.pop())
        assert route.shop.small.get_sync(call.result()).arguments == {"label": "extra"}
    assert len(route.shop.small.list_sync("waiting")) == CAPACITY


@on(but=["entity"])
def test_a_batch_for_a_full_queue_waits_as_a_whole(route):
    fillers = route.fill()
    call = route.start(route.batch([route.idle.prepare("fits"), route.small.prepare("extra")]))
    with route.expecting(FULL_QUEUE):
        if route.expected(FULL_QUEUE) == "Waits for room":
            assert not wait([call], MOMENT).done
        else:
            call.result()
        assert route.stored("idle") == []
        route.shop.small.cancel_sync(fillers[0])
        call.result()
    assert len(route.stored("idle")) == route.labels("small").count("extra") == (call.exception() is None)


@on("trio", "asyncio", but=["entity", "connection", "testing"])
@pytest.mark.system
def test_a_cancelled_enqueue_stops_waiting_for_room(route):
    fillers = route.fill()
    with pytest.raises(TimeoutError):
        route.call(route.small.prepare("cancelled")._replace(patience=0.2))
    route.idle.enqueue("next")
    time.sleep(0.5)  # A try that has begun may still store the job.
    route.shop.small.cancel_sync(fillers.pop())
    time.sleep(1)  # longer than the delay between tries
    assert (route.labels("idle"), route.labels("small")) == (["next"], ["filler"] * CAPACITY)


def test_a_duplicate_needs_no_room(route):
    with route.expecting(UNIQUE):
        ids = [route.small.options(unique=key).enqueue("") for key in range(CAPACITY)]
        assert route.small.options(unique=0).enqueue("") == ids[0]


def test_invalid_arguments_and_options_store_nothing(route):
    for args, text in ([7], "invalid argument 'label'"), ([], "missing"), (["a", "b"], "too many"):
        with pytest.raises(TypeError, match=text):
            route.idle.enqueue(*args)
    with pytest.raises(InvalidSetting, match="priority must be"):
        route.idle.options(priority=1001).enqueue("")
    assert route.stored("idle") == []


def test_large_arguments_arrive_unchanged(route):
    label = "x" * 1_100_000
    with route.expecting(LARGE_ARGUMENTS):
        route.finish("work", id := route.work.enqueue(label))
        assert route.runs == {id: label}


@on("sync", "asyncio", "entity")  # No database driver runs on Trio.
def test_a_rollback_removes_the_job(route, postgres):
    url = route.deployment.url.partition("?")[0] if route.name.store == "postgresql" else postgres.url()
    with route.expecting(ROLLBACK):
        route.idle.options(connection=Transaction(url, commits=False)).enqueue("rolled back")
    assert len(route.stored("idle")) == (route.expected(ROLLBACK) == "Keeps the job")
