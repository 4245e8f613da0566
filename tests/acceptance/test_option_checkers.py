"""The checkers of the option mixture detect their faults, and excuse no more than the manual does."""

import pytest
from attrs import evolve

from tests.acceptance._events import ASYNC_JOB, LIMITED_JOB, Claimed, Completed, Controlled, Deadlock, Read, Stall, Work
from tests.acceptance._server_log import deadlocks
from tests.acceptance._story import Story

pytestmark = pytest.mark.system  # They run with the mixture, because `make test` is at its time limit.

JOB = Work("job", "job", ASYNC_JOB)
UNIQUE = Work("first", "job", ASYNC_JOB, unique="key")
DUPLICATE = evolve(UNIQUE, id="second", transaction="other")
ENQUEUE, SURVEY = "SELECT tenure_job_enqueue_1($1)", "CALL tenure_job_survey_1($1)"


@pytest.fixture
def app():
    return Story("postgresql", is_app=True, has_database=True)


def judge(story, is_wrong, checker, text):
    story.violates(checker, text) if is_wrong else story.passes()


# -- times, limits, cancels and pauses


@pytest.mark.parametrize("starts", [(10.1, 10.2), (10.2, 10.1)])
def test_jobs_with_one_time_get_a_lock_key_in_the_order_of_their_enqueues(app, starts):
    for number, start in enumerate(starts):
        work = evolve(JOB, id=f"job-{number}", lock="key", at=10 + number * 1e-6)
        app.call(work, 1 + number, reply=work.id)
        app.run(work, start)
    judge(app, starts[0] > starts[1], "options", "job-1 got the lock key before job-0")


@pytest.mark.parametrize("starts", [(3.1, 3.2), (3.2, 3.1)])
def test_the_jobs_of_a_transaction_get_a_lock_key_in_its_order(app, starts):
    for number, start in enumerate(starts):
        work = evolve(JOB, id=f"job-{number}", lock="key", transaction="one")
        app.call_in_transaction(work, 1 + number, 1.1 + number, 3)
        app.run(work, start)
    judge(app, starts[0] > starts[1], "options", "job-1 got the lock key before job-0")


@pytest.mark.parametrize(("limit", "stopped"), [(None, 8), (None, 30), (1, 4), (1, 30)])
def test_another_limit_applies_only_while_its_worker_lives(app, limit, stopped):
    app.launch(1, "canary", global_concurrency=limit)
    app.stop(stopped, "canary")
    for number in range(4):
        start = 10.1 if limit is None else 10.1 + 3 * number
        app.job(Work(f"job-{number}", "job", LIMITED_JOB), 10, start, start + 2.9, process="ab"[number % 2])
    judge(app, stopped < 10, *(("options", "the limit of renders") if limit is None else ("delay", "waited")))


@pytest.mark.parametrize("third", [10.99, 11.0])
def test_no_second_has_more_claims_than_the_rate_limit(app, third):
    app.launch(1, "limited", starts_per_second=2)
    app.add(12, "", Claimed, [10.0, 10.5, third])
    judge(app, third < 11, "options", "3 claims within 0.99")


def test_a_lower_limit_may_not_outlast_its_worker(app):
    app.launch(1, "last")
    app.launch(2, "canary", global_concurrency=1)
    app.stop(3, "canary")
    for number in range(2):
        app.job(Work(f"job-{number}", "job", LIMITED_JOB), 10, 10.1 + 3 * number, 13 + 3 * number)
    app.violates("delay", "job-1 waited")


@pytest.mark.parametrize(("reply", "start"), [(True, None), (False, None), (True, 5.1)])
def test_only_a_cancelled_job_does_not_run(app, reply, start):
    app.call(work := evolve(JOB, after=4), 1, reply="job")
    app.add(2, "a", Controlled, "cancel", 1.9, ASYNC_JOB, "job", reply)
    if start:
        app.run(work, start)
    judge(app, start or not reply, *(("options", "after it was cancelled") if start else ("safety", "neither")))


@pytest.mark.parametrize(
    ("start", "violation"), [(2.1, ("options", "after it was paused")), (9.1, None), (12, ("delay", "waited"))]
)
def test_a_paused_job_starts_at_its_resume(app, start, violation):
    app.add(1, "a", Controlled, "pause", 0.9, ASYNC_JOB)
    app.add(9, "a", Controlled, "resume", 8.9, ASYNC_JOB)
    app.job(JOB, 2, start)
    app.violates(*violation) if violation else app.passes()


@pytest.mark.parametrize("outcome", ["Retry", "PlannedFailure"])
@pytest.mark.parametrize("start", [2.5, 6])
def test_the_next_attempt_starts_promptly(app, outcome, start):
    app.job(work := evolve(JOB, action="raise"), 1, 1.1, outcome=outcome)
    app.run(work, start)
    judge(app, start == 6, "delay", "for its next attempt")


# -- transactions


@pytest.mark.parametrize("rows", [[], ["second"]])
def test_a_run_sees_the_rows_of_each_caller_that_got_its_id(app, rows):
    app.job(UNIQUE, 1, 1.6)
    app.call_in_transaction(DUPLICATE, 1.1, 1.2, 1.5, "first")
    app.add(1.601, "a", Read, "first", rows)
    judge(app, not rows, "transactions", "without the row of its caller second")


@pytest.mark.parametrize("count", [1, 6])
def test_one_transaction_may_hold_a_job_but_a_chain_of_them_may_not(app, count):
    app.job(UNIQUE, 1, 13.2)
    for number in range(count):
        start = 1.1 + 2 * number
        app.call_in_transaction(evolve(DUPLICATE, id=f"call-{number}"), start, start, start + 12 / count, "first")
    judge(app, count > 1, "delay", "first waited")


def test_a_cancel_may_not_wait_for_a_transaction_that_holds_its_job(app):
    app.job(evolve(UNIQUE, after=8), 1, 9.1)
    app.call_in_transaction(DUPLICATE, 1.1, 1.2, 9, "first")
    app.add(7, "a", Controlled, "cancel", 2, ASYNC_JOB, "first", None, "StoreUnavailable")
    app.violates("availability", "a cancel in a failed")


@pytest.mark.parametrize("replied", [2.3, 8.01])
def test_an_open_key_may_not_stall_a_transaction(app, replied):
    app.call_in_transaction(first := evolve(UNIQUE, transaction="long"), 1, 1.01, 8)
    app.run(first, 8.1)
    app.call_in_transaction(DUPLICATE, 2, replied, replied + 0.01)
    app.run(DUPLICATE, replied + 0.2)
    judge(app, replied > 8, "transactions", "stalled other")


@pytest.mark.parametrize("others", [1, 12])
def test_a_loaded_machine_excuses_a_stall_only_if_other_enqueues_stall_too(app, others):
    app.call_in_transaction(DUPLICATE, 2, 9, 9.01)
    app.run(DUPLICATE, 9.1)
    app.add(9, "a", Stall, 2.5)
    for number in range(others):
        app.job(evolve(JOB, id=f"job-{number}"), 2.5 + number / 2, 2.6 + number / 2)
    judge(app, others > 1, "transactions", "stalled other")


@pytest.mark.parametrize(("committed", "replied"), [(3, 2.3), (3, 2.01), (1.5, 2.3)])
def test_only_a_wait_for_an_uncommitted_call_permits_a_second_job(app, committed, replied):
    first, second = evolve(UNIQUE, transaction="one", after=9), evolve(DUPLICATE, after=9)
    app.call_in_transaction(first, 1, 1.01, committed)
    app.call_in_transaction(second, 2, replied, 3)
    app.run(first, 10.1)
    app.run(second, 11.4)
    judge(app, (committed, replied) != (3, 2.3), "options", "both waited")


def test_a_producer_may_not_miss_an_extra_job(app):
    app.call_in_transaction(evolve(UNIQUE, transaction="one"), 1, 1.01, 3)
    app.run(evolve(UNIQUE, transaction="one"), 3.1)
    app.job(evolve(UNIQUE, id="extra", after=9), 2, 11.1)
    app.call(third := evolve(UNIQUE, id="third", after=9), 4, reply="third", process="b")
    app.run(third, 13.1)
    app.violates("options", "both waited")


@pytest.mark.parametrize("enqueued", [1.3, 2.5])
def test_a_held_job_gives_up_its_key_only_after_a_second(app, enqueued):
    app.job(UNIQUE, 1, 6.1)
    app.call_in_transaction(DUPLICATE, 1.1, 1.11, 6, "first")
    app.job(evolve(UNIQUE, id="third", after=5), enqueued, enqueued + 5.1)
    judge(app, enqueued < 2, "options", "both waited")


@pytest.mark.parametrize(("block", "ended"), [("block", 4.5), ("block", 2.5), ("", 4.5)])
def test_a_merged_call_runs_again_only_if_its_job_started_during_its_django_block(app, block, ended):
    app.job(evolve(UNIQUE, after=3), 1, 4.1)
    app.call(second := evolve(UNIQUE, id="second", after=3, block=block), 2, reply="first")
    app.add(ended, "a", Completed, "block")
    app.run(second, 5.1)
    judge(app, (block, ended) != ("block", 4.5), "options", "second ran as second, but its enqueue returned first")


def test_no_deadlock_is_excused(app):
    app.add(5, "", Deadlock, [("a/application", ENQUEUE), ("b/application", ENQUEUE)])
    app.violates("transactions", "logged a deadlock")


def test_no_transaction_may_be_aborted(app):
    app.add(5, "a", Completed, "request", "DeadlockDetected: deadlock detected")
    app.violates("transactions", "request was aborted")


def test_a_deadlock_in_the_log_names_its_processes():
    log = (
        "1.000 [11] LOG:  connection authorized: user=tenure database=postgres application_name=web-1/application\n"
        "1.000 [12] LOG:  connection authorized: user=tenure database=postgres application_name=worker-2\n"
        "2.000 [11] ERROR:  deadlock detected\n"
        "2.000 [11] DETAIL:  Process 11 waits for ShareLock on transaction 7; blocked by process 12.\n"
        "\tProcess 12 waits for ShareLock on transaction 8; blocked by process 11.\n"
        f"\tProcess 11: {ENQUEUE}\n\tProcess 12: {SURVEY}\n"
    )
    assert [each.sessions for each in deadlocks(log)] == [[("web-1/application", ENQUEUE), ("worker-2", SURVEY)]]
