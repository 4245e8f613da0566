"""`Retry`: a job chooses the time of its next attempt, with or without using one."""

import copy
import logging
import pickle
from datetime import UTC, datetime, timedelta

import pytest
import trio

from actors import Backoff, DoNotRetry, InvalidSetting
from actors.app import App, JobAttempt, Retry, current_job
from tests.actors.app._support import SIMULATED, failed_jobs

pytestmark = pytest.mark.tenure_simulation(seeds=1, time_limit=86_400)


@pytest.fixture(params=[SIMULATED, "etcd://store:2379"], ids=["table", "channels"])
def store(request):
    return request.param


@pytest.fixture
def caplog(caplog, monkeypatch):
    """A simulation keeps the records of Tenure from the root logger."""
    for name in ("tenure.app", "tenure.actors", "tenure.mq"):
        monkeypatch.setattr(logging.getLogger(name), "handlers", [caplog.handler])
    return caplog


def errors(caplog):
    return [each for each in caplog.records if each.levelno >= logging.ERROR or each.exc_info]


@pytest.mark.actor_system(unread_failures=Retry)
async def test_retry_replaces_the_backoff_and_only_the_last_attempt_is_logged_as_an_error(simulation, store, caplog):
    app, attempts, times = App("shop", store), [], []
    caplog.clear()  # The simulation runs the test twice.

    @app.job(retries=3, backoff=Backoff(7))
    async def work():
        attempts.append(current_job())
        times.append(trio.current_time())
        raise [Retry(after=60), Retry(after=timedelta(minutes=2)), Retry(), Retry(after=5)][len(attempts) - 1]

    async with app.open():
        job_id = await work.enqueue()
        await trio.sleep(300)
    assert [(each.attempt, each.is_last) for each in attempts] == [(1, False), (2, False), (3, False), (4, True)]
    assert {(each.id, each.scheduled_at) for each in attempts} == {(job_id, attempts[0].scheduled_at)}
    assert [times[n + 1] - times[n] for n in range(3)] == pytest.approx([60, 120, 28], abs=1.5)
    (failed,) = await failed_jobs(store, "work")
    assert failed.fate.error == "Retry: the job asked to be retried after 5 s"
    (record,) = errors(caplog)
    assert "attempt 4 of 4; final" in record.getMessage()


async def test_snoozes_use_no_attempt_and_are_no_failures(simulation, store, caplog):
    app, attempts = App("shop", store), []

    @app.job(retries=1)
    def work():
        attempts.append(current_job())
        if len(attempts) == 3:
            raise Retry(after=1)
        if len(attempts) < 30:
            raise Retry(after=10, counts=False)

    async with app.open():
        await work.enqueue()
        await trio.sleep(100)
        assert 9 <= len(attempts) <= 12
        await trio.sleep(300)
    assert [each.attempt for each in attempts] == [1] * 3 + [2] * 27
    assert len({(each.id, each.scheduled_at) for each in attempts}) == 1
    assert not await failed_jobs(store, "work")
    assert [each.getMessage() for each in caplog.records if each.levelno >= logging.WARNING] == []


async def test_a_snooze_without_a_delay_neither_spins_nor_holds_up_its_queue(simulation, store):
    app, runs = App("shop", store), []

    @app.job(concurrency=1)
    async def work(number: int):
        runs.append(number)
        if number == 0:
            raise Retry(after=0, counts=False)

    async with app.open():
        await work.options(priority=5).enqueue(0)
        for number in range(1, 6):
            await work.enqueue(number)
        await trio.sleep(5)
    assert sorted(filter(None, runs)) == [1, 2, 3, 4, 5]
    assert 3 <= runs.count(0) <= 60


@pytest.mark.actor_system(unread_failures=Retry)
@pytest.mark.parametrize(
    ("members", "expected"),
    [
        ([Retry(10, counts=False), Retry(30, counts=False)], (1, 30)),
        ([Retry(30, counts=False), Retry(10)], (2, 30)),
        ([Retry(30, counts=False), ValueError()], (2, 30)),
        ([Retry(1), ValueError()], (2, 20)),
        ([Retry(1, counts=False), DoNotRetry()], None),
    ],
)
async def test_a_group_waits_for_its_longest_delay_and_counts_if_a_member_does(simulation, store, members, expected):
    app, runs = App("shop", store), []

    @app.job(backoff=Backoff(20))
    async def work():
        runs.append((current_job().attempt, trio.current_time()))
        if len(runs) == 1:
            raise ExceptionGroup("outer", [ExceptionGroup("inner", members)])

    async with app.open():
        await work.enqueue()
        await trio.sleep(100)
    again = [(attempt, pytest.approx(at - runs[0][1], abs=1.5)) for attempt, at in runs[1:]]
    assert again == ([expected] if expected else [])


@pytest.mark.actor_system(unread_failures=Retry)
async def test_a_tick_can_snooze_although_it_has_no_retries(simulation, store):
    app, attempts = App("shop", store), []

    @app.cron("2 * * * *")
    async def report():
        attempts.append(current_job())
        raise Retry(after=30, counts=len(attempts) == 3)

    async with app.open():
        await trio.sleep(330)
    assert attempts == [attempts[0]] * 3
    assert attempts[0].is_last
    assert len(await failed_jobs(store, "cron:report")) == 1


def test_a_direct_call_raises_it_and_is_a_last_attempt():
    app = App("shop", "embedded:")

    @app.job
    def work():
        assert current_job().is_last
        raise Retry(after=5)

    with pytest.raises(Retry, match="retried after 5 s"):
        work()


@pytest.mark.parametrize("duplicate", [copy.copy, lambda error: pickle.loads(pickle.dumps(error))])
def test_it_survives_pickling(duplicate):
    error = duplicate(Retry(after=timedelta(seconds=90), counts=False))
    assert (type(error), error.after, error.counts) == (Retry, 90, False)
    assert duplicate(Retry()).after is None


@pytest.mark.parametrize("after", [-1, float("nan"), float("inf"), "60", True, datetime(2030, 1, 1, tzinfo=UTC)])
def test_an_invalid_delay_is_refused(after):
    with pytest.raises(InvalidSetting, match="after of Retry must be a timedelta or seconds"):
        Retry(after=after)


def test_the_released_constructor_of_job_attempt_still_gives_an_equal_value():
    fields = "id", "work", 1, datetime(2030, 1, 1, tzinfo=UTC)
    assert {JobAttempt(*fields)} == {JobAttempt(*fields, is_last=True)}
    assert not JobAttempt(*fields).is_last
