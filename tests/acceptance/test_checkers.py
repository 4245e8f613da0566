"""Each checker accepts a good history and rejects each kind of bad one."""

import attrs
import pytest

from tests.acceptance._checkers import CHECKERS, Violation, check, once
from tests.acceptance._events import (
    ASYNC_JOB,
    CRON_JOB,
    CRON_PERIOD,
    DEF_JOB,
    LIMITED_JOB,
    Config,
    DeadLetter,
    Exited,
    Fault,
    Invoked,
    Launched,
    Logged,
    Measured,
    Stall,
    Terminated,
    Work,
)
from tests.acceptance._expected_failures import EXPECTED_FAILURES, RULES, ExpectedFailure, judge
from tests.acceptance._history import History
from tests.acceptance._runner import SHORT_SCENARIOS
from tests.acceptance._story import END, Story

JOB = Work("job", "job", "images")
APP_JOB = Work("job", "job", ASYNC_JOB)
TRANSFER = Work("transfer", "transfer", "Account", "alice", to="alice")
READ = Work("read", "read", "Account", "alice")
REMINDER = Work("reminder", "remind", "Timer", "timer", after=1)


@pytest.fixture
def story():
    return Story()


def like(work, **changes):
    return attrs.evolve(work, **changes)


# -- safety


def test_ordinary_work_passes_every_checker(story):
    story.job(JOB, 1, 1.1)
    story.remind(REMINDER, 2.1)
    story.call(TRANSFER, 3, reply=[1, "transfer"])
    story.call(READ, 4, reply=[1, "transfer"])
    story.transfers("transfer")
    story.add(5, "a", Measured, "idle CPU", 0.01)
    story.passes()


def test_a_history_without_an_audit_is_unsafe():
    assert check(History()) == [Violation("safety", "the stores were never audited")]


def test_stores_that_cannot_be_read_are_unsafe(story):
    story.call(READ, 1, reply=[0, ""])
    story.audit = {"error": "InvalidState"}
    story.violates("safety", "cannot be read")


def test_an_accepted_job_must_not_vanish(story):
    story.call(JOB, 1)
    story.violates("safety", "neither completed nor a dead letter")


def test_no_job_may_remain_stored(story):
    story.audit["stored_jobs"] = 1
    story.violates("safety", "still stored")


def test_a_handler_must_receive_what_was_sent(story):
    story.call(like(JOB, size=8000), 1)
    story.run(like(JOB, size=-1), 1.1)
    story.violates("safety", "other contents")


def test_a_rejected_reminder_must_not_run(story):
    story.add(1.5, "", Fault, "crash", 0.5, "postgresql")
    story.call(REMINDER, 1, outcome="fail")
    story.run(REMINDER, 2)
    story.violates("safety", "although it was rejected")


@pytest.mark.parametrize("times", [0, 2])
def test_a_reminder_takes_effect_once(story, times):
    story.remind(REMINDER, 2.1)
    story.audit["fired"] *= times
    story.violates("safety", f"took effect {times} times")


@pytest.mark.parametrize(
    ("debits", "credits", "problem"),
    [
        ([], [], "acknowledged state was lost"),
        (["transfer"] * 2, None, "applied twice"),
        (["transfer"], [], "credits were lost"),
    ],
)
def test_the_bank_must_match_its_replies(story, debits, credits, problem):
    story.call(TRANSFER, 1, reply=[1, "transfer"])
    story.transfers(*debits, credits=credits)
    story.violates("safety", problem)


def test_money_is_conserved(story):
    story.call(READ, 1, reply=[0, ""])
    story.audit["accounts"] = {"alice": {"balance": 993}}
    story.violates("safety", "the total changed")


def test_a_database_that_loses_commits_may_lose_whole_turns(story):
    story.call(TRANSFER, 2, reply=[1, "transfer"])
    story.add(3, "", Fault, "lost commits", 1, "postgresql")
    story.passes()
    story.transfers("transfer", credits=[])
    story.violates("safety", "credits were lost")


def test_turns_of_one_key_must_not_overlap_in_a_process(story):
    story.run(TRANSFER, 1, 3)
    story.run(READ, 2, process="b")
    story.passes()
    story.run(like(READ, id="second"), 2)
    story.violates("safety", "overlapped")


def test_requests_of_one_process_apply_in_order(story):
    story.call(TRANSFER, 1, 2, reply=[2, "transfer"])
    story.call(like(TRANSFER, id="later"), 1.5, reply=[1, "later"])
    story.transfers("later", "transfer")
    story.violates("safety", "overtook")


def test_reads_of_the_same_state_agree(story):
    for time, reply in enumerate([[1, "20:00"], [1, "20:00"], [2, "01:00"]]):
        story.call(Work(f"show-{time}", "show", "Timer", "note"), time + 1, reply=reply)
    story.passes()
    story.call(Work("show", "show", "Timer", "note"), 9, reply=[2, "20:00"])
    story.violates("safety", "an earlier read")


def test_no_write_is_acknowledged_without_its_standby(story):
    story.call(TRANSFER, 2, reply=[1, "transfer"])
    story.transfers("transfer")
    story.add(3, "", Fault, "no standby", 1, "postgresql")
    story.violates("safety", "no synchronous standby")


# -- once, attempts and isolation


@pytest.mark.parametrize(("outcome", "problem"), [("ok", "ran again"), ("Cancelled", "was aborted")])
@pytest.mark.parametrize(
    ("fault", "is_excuse"),
    [
        (("a", "pause", 2, ""), True),
        (("", "crash", 2, "etcd"), True),
        (("b", "pause", 2, ""), False),
        (("", "crash", 2, "postgresql"), False),
        (("a", "pause", 20, ""), False),
    ],
)
def test_only_a_fault_of_its_process_or_store_excuses_a_repeat(story, outcome, problem, fault, is_excuse):
    process, kind, since, store = fault
    story.job(JOB, 1, 1.1, 3, outcome)
    story.run(JOB, 4)
    story.add(since + 0.5, process, Fault, kind, since, store)
    story.passes() if is_excuse else story.violates("once", problem)


@pytest.mark.parametrize("outcome", ["ok", "Cancelled"])
@pytest.mark.parametrize(("start", "is_excused"), [(9.999, True), (10.001, True), (10.5, False)])
def test_a_paused_host_may_start_a_turn_that_was_taken_over_only_as_it_continues(story, start, outcome, is_excused):
    story.add(10, "a", Fault, "pause", 2)
    story.run(TRANSFER, 7, process="b")
    story.run(TRANSFER, start, outcome=outcome)
    story.passes() if is_excused else story.violates("once", "ran again after it succeeded in b")


@pytest.mark.parametrize("before", ["another turn", "a warning"])
def test_a_paused_host_that_has_run_again_may_not_start_a_turn_that_was_taken_over(story, before):
    story.add(10, "a", Fault, "pause", 2)
    story.run(TRANSFER, 7, process="b")
    if before == "another turn":
        story.run(like(READ, key="bob"), 10.001, 10.1)
    else:
        story.add(10.001, "a", Logged, "WARNING", "Disconnected")
    story.run(TRANSFER, 10.002)
    story.violates("once", "ran again after it succeeded in b")


def test_a_pause_may_delay_the_record_of_a_start(story):
    story.add(10, "a", Fault, "pause", 2)
    story.run(TRANSFER, 7, process="b")
    story.run(TRANSFER, 2.001, 10.001, "Cancelled")
    assert list(once(History(story.events))) == []  # The events are in the order in which they were written.


def test_a_blocking_job_excuses_no_repeat(story):
    work = like(JOB, action="block", seconds=1)
    story.job(work, 1, 1.1, 2.1)
    story.run(work, 3, 4, process="b")
    story.violates("once", "ran again")


@pytest.mark.parametrize(("cancelled", "is_excused"), [(7, False), (31, True)])
def test_a_shutdown_may_abort_a_handler_only_at_its_deadline(story, cancelled, is_excused):
    story.run(JOB, 1, cancelled, "Cancelled")
    story.add(2, "a", Terminated)
    story.exit(cancelled + 0.5, "a", 0)
    story.passes() if is_excused else story.violates("once", "was aborted")


@pytest.mark.parametrize("starts", [2, 3])
def test_failures_count_as_attempts(starts):
    story, work = Story(channel_settings={"max_deliveries": 2}), like(JOB, action="raise")
    story.call(work, 1)
    for time in range(starts):
        story.run(work, time + 1.1, outcome="PlannedFailure")
    story.add(9, "a", DeadLetter, "job", "PlannedFailure: job")
    story.passes() if starts == 2 else story.violates("attempts", "started 3 times")


@pytest.mark.parametrize("starts", [3, 4])
def test_process_deaths_count_as_attempts(story, starts):
    work = like(REMINDER, action="kill")
    for time in range(1, starts + 1):
        name = f"host-{time}"
        story.add(time, name, Launched, Config(("host",), entity_settings={"max_attempts": 2}), "sqlite")
        story.run(work, time + 0.1, outcome=None, process=name)
        story.add(time + 0.2, name, Exited, -9)
    story.passes() if starts == 3 else story.violates("attempts", "started 4 times")


def test_a_healthy_job_must_not_become_a_dead_letter(story):
    story.job(JOB, 1, 1.1, outcome=None)
    story.kill(2, "a")
    story.add(3, "b", DeadLetter, "job", "crashed")
    story.violates("isolation", "became a dead letter")


def test_a_healthy_job_must_not_fail(story):
    story.run(JOB, 1, outcome="PlannedFailure")
    story.violates("isolation", "failed with")


# -- delay


def test_ready_work_starts_within_two_seconds_plus_machine_stalls(story):
    story.job(JOB, 1, 5)
    story.violates("delay", "for its start")
    story.add(3, "", Stall, 1.5)
    story.passes()


def test_no_load_hides_a_long_wait(story):
    story.job(JOB, 1, 16)
    for second in range(2, 17):
        story.add(second, "a", Stall, 1.0)
    story.violates("delay", "for its start")


@pytest.mark.parametrize("busy", ["a", "ab"])
def test_work_may_wait_only_while_every_slot_is_taken(story, busy):
    for process in busy:
        story.run(Work(f"long-{process}", "job", "reports", action="await"), 0.5, 20, process=process)
    story.job(like(JOB, target="reports"), 1, 20.1)
    story.passes() if busy == "ab" else story.violates("delay", "for its start")


@pytest.mark.parametrize(("put", "start", "is_excused"), [(10.5, 101, True), (10.5, 110, False), (15, 101, False)])
def test_only_jobs_that_a_dead_worker_may_hold_wait_for_its_lease(story, put, start, is_excused):
    story.kill(10, "b")
    story.job(JOB, put, start)
    story.passes() if is_excused else story.violates("delay", "for its start")


def pause_one_worker_and_block_another(seconds):
    """Return a story in which "b" is paused from 10 s to 200 s, and "a" blocks its loop from 30 s on."""
    story = Story("postgresql")
    story.launch(0, "web", roles=("web",))
    story.add(200, "b", Fault, "pause", 10)
    story.run(like(JOB, id="blocking", action="block", seconds=seconds), 30, 30 + seconds)
    story.add(30.1 + seconds, "a", Logged, "WARNING", f"QueueService.handle_job took {seconds} s")
    return story


@pytest.mark.parametrize(
    ("block", "put", "start", "is_excused"),
    [
        pytest.param(7, 36, 101, True, id="no consumer is ready"),
        pytest.param(7, 36, 110, False, id="longer than the ttl"),
        pytest.param(7, 25, 101, False, id="before the block"),
        pytest.param(7, 32, 101, False, id="before the ready lease expires"),
        pytest.param(7, 39, 101, False, id="after the block"),
        pytest.param(3, 33.5, 101, False, id="the block is too short"),
    ],
)
def test_a_job_may_wait_for_a_paused_worker_only_if_no_consumer_was_ready(block, put, start, is_excused):
    story = pause_one_worker_and_block_another(block)
    story.call(JOB, put, reply=JOB.id, process="web")
    story.run(JOB, start)
    story.passes() if is_excused else story.violates("delay", "for its start")


def test_a_job_may_not_wait_for_a_paused_worker_if_a_third_was_ready():
    story = pause_one_worker_and_block_another(7)
    story.launch(0, "c", roles=("worker",))
    story.call(JOB, 36, reply=JOB.id, process="web")
    story.run(JOB, 101)
    story.violates("delay", "for its start")


@pytest.mark.parametrize(("restart", "is_in_time"), [(101, True), (110, False)])
def test_an_interrupted_job_restarts_after_the_failover(story, restart, is_in_time):
    story.job(JOB, 1, 1.1, outcome=None, process="b")
    story.kill(10, "b")
    story.run(JOB, restart)
    story.passes() if is_in_time else story.violates("delay", "for its restart")


@pytest.mark.parametrize(("deployment", "is_in_time"), [("cluster", True), ("postgresql", True), ("sqlite", False)])
def test_entities_fail_over_within_their_ttl(deployment, is_in_time):
    story = Story(deployment)
    story.kill(10, "b")
    story.call(READ, 11, 26, reply=[0, ""])
    story.passes() if is_in_time else story.violates("delay", "for its reply")


def test_a_request_may_wait_for_the_running_turn_of_its_key(story):
    story.call(READ, 2, 20.1, reply=[0, ""])
    story.violates("delay", "for its reply")
    story.run(TRANSFER, 1, 20)
    story.passes()


@pytest.mark.parametrize("ticks", [(2, 12, 22), (2, 17, 27)])
def test_a_repeating_reminder_keeps_its_schedule(story, ticks):
    story.remind(like(REMINDER, every=10), *ticks)
    story.passes() if ticks[1] == 12 else story.violates("delay", "for its next tick")


@pytest.mark.parametrize("overtakers", [5, 50])
def test_overtaking_is_bounded(story, overtakers):
    story.run(Work("other", "job", "reports", action="await"), 0.5, 100, process="b")
    for time in range(1, overtakers + 1):
        story.job(Work(f"new-{time}", "job", "reports", new_producer=True), time, time + 0.02, time + 1)
    story.job(like(JOB, target="reports"), 0.9, overtakers + 1.1)
    story.passes() if overtakers == 5 else story.violates("delay", "overtaken by 50")


# -- availability, diagnosis and cost


@pytest.mark.parametrize(("process", "is_excused"), [("a", True), ("", True), ("b", False)])
def test_a_host_that_loses_its_store_fails_only_its_own_calls(process, is_excused):
    story = Story("cluster")
    story.call(READ, 11, 41, "unknown")
    story.add(60, process, Fault, "partition", 10, "postgresql")
    story.passes() if is_excused else story.violates("availability", "failed after 30.0 s")


def test_a_call_may_fail_for_its_own_handler(story):
    work = like(TRANSFER, action="raise")
    story.call(work, 1, outcome="fail")
    story.violates("availability", "failed after")
    story.run(work, 1, outcome="PlannedFailure")
    story.passes()


def test_a_call_must_return_unless_its_process_is_killed(story):
    story.add(END - 1, "a", Invoked, 99, READ)
    story.violates("availability", "never returned")
    story.kill(END - 0.5, "a")
    story.passes()


@pytest.mark.parametrize(("is_terminated", "status"), [(False, 0), (False, 1), (True, 1)])
def test_a_process_exits_only_on_request_and_cleanly(story, is_terminated, status):
    if is_terminated:
        story.add(1, "a", Terminated)
    story.exit(2, "a", status)
    story.violates("availability", f"with status {status}")


def test_a_stalled_call_logs_a_warning():
    story = Story(channel_settings={"capacity": 1})
    story.call(JOB, 1, 60)
    story.run(JOB, 60.1)
    story.violates("diagnosis", "without a warning")
    story.add(31, "a", Logged, "WARNING", "The channel is full")
    story.passes()


def test_a_warning_names_the_handler_that_blocks_the_loop(story):
    story.job(like(JOB, action="block", seconds=7), 1, 1.1, 8.1)
    story.add(8.2, "a", Logged, "WARNING", "A lease was renewed late")
    story.violates("diagnosis", "no warning names its handler")
    story.add(8.2, "a", Logged, "WARNING", "QueueService.handle_job took 7 s")
    story.passes()


@pytest.mark.parametrize("cause", ["1 deliveries have failed", None])
def test_a_dead_letter_leads_to_its_error(story, cause):
    story.job(like(JOB, action="raise"), 1, 1.1, outcome="PlannedFailure")
    story.add(2, "a", DeadLetter, "job", cause)
    story.violates("diagnosis", "does not name its error")
    story.add(1.2, "a", Logged, "ERROR", "job failed: PlannedFailure")
    story.passes() if cause is None else story.violates("diagnosis", "does not name its error")


def test_no_error_is_logged_without_a_failure(story):
    story.add(1, "a", Logged, "ERROR", "TypeError")
    story.violates("diagnosis", "logged an error")


@pytest.mark.parametrize("is_ready", [0.0, 1.0])
def test_a_process_whose_calls_all_fail_is_not_ready(story, is_ready):
    story.call(READ, 2, outcome="fail")
    story.add(3, "a", Measured, "readiness", is_ready)
    story.add(4, "", Fault, "deleted log", 1, "sqlite")
    story.violates("diagnosis", "reports that it is ready") if is_ready else story.passes()


@pytest.mark.parametrize(
    ("channels", "name", "good", "bad"),
    [(0, "idle CPU", 0.04, 0.05), (200, "idle CPU", 0.02, 0.04), (0, "connections", 5.0, 6.0)],
)
def test_cost_is_limited(channels, name, good, bad):
    story = Story(idle_channels=channels)
    story.add(1, "a", Measured, name, good)
    story.passes()
    story.add(2, "a", Measured, name, bad)
    story.violates("cost", "a ")


# -- the application as an App


def tick(number):
    return Work(f"{CRON_JOB}-{number * CRON_PERIOD}", "job", CRON_JOB)


@pytest.mark.parametrize(
    ("outcome", "starts", "violation"),
    [
        ("ok", [1.1], None),
        ("ok", [], ("safety", "neither completed")),
        ("ok", [1.1, 2], ("once", "ran again")),
        ("ok", [9], ("delay", "its start")),
        ("fail", [], None),
        ("fail", [1.1], ("safety", "rolled back")),
    ],
)
def test_job_of_a_turn_runs_once_if_the_turn_commits(story, outcome, starts, violation):
    transfer = like(TRANSFER, enqueues=ASYNC_JOB, action="return" if outcome == "ok" else "raise")
    story.call(transfer, 1, outcome=outcome, reply=[1, "transfer"])
    story.run(transfer, 1, outcome="ok" if outcome == "ok" else "PlannedFailure")
    story.transfers(*["transfer"] * (outcome == "ok"))
    for start in starts:
        story.run(transfer.enqueued, start)
    story.violates(*violation) if violation else story.passes()


@pytest.mark.parametrize(
    ("ticks", "violation"), [([1, 3, 2], None), ([1, 3], ("safety", "never ran")), ([1, 2, 2], ("once", "ran again"))]
)
def test_each_cron_tick_runs_once(story, ticks, violation):
    for start, number in enumerate(ticks, 1):
        story.run(tick(number), start)
    story.violates(*violation) if violation else story.passes()


@pytest.mark.parametrize("victim", ["a", "b"])
def test_only_the_death_of_its_own_process_may_repeat_a_cron_tick(story, victim):
    story.run(tick(1), 1)
    story.kill(1.5, victim)
    story.run(tick(1), 20, process=story.running[0])
    story.passes() if victim == "a" else story.violates("once", "ran again")


@pytest.mark.parametrize(
    ("deployment", "restart", "is_late"),
    [("postgresql", 39, False), ("postgresql", 45, True), ("sqlite", 12, False), ("sqlite", 16, True)],
)
def test_jobs_of_a_killed_app_run_again_in_time(deployment, restart, is_late):
    story = Story(deployment, is_app=True)
    story.job(APP_JOB, 9, 9.1, outcome=None)
    story.kill(10, "a")
    story.run(APP_JOB, restart, process="b")
    story.violates("delay", "its restart") if is_late else story.passes()


def test_new_jobs_do_not_wait_for_a_killed_app():
    story = Story("postgresql", is_app=True)
    story.kill(10, "b")
    story.job(APP_JOB, 12, 15)
    story.violates("delay", "its start")


@pytest.mark.parametrize("kind", ["restart", "read only", "crash"])
@pytest.mark.parametrize(("end", "violation"), [(20, "ran again"), (90, "second copy")])
def test_a_database_outage_repeats_no_job_of_an_app(kind, end, violation):
    story = Story("postgresql", is_app=True)
    story.job(APP_JOB, 9, 9.1, end)
    story.add(40, "", Fault, kind, 10, "postgresql")
    story.passes()
    story.run(APP_JOB, 45, process="b")
    story.violates("once", violation)


@pytest.mark.parametrize(("death", "is_excused"), [(30, True), (60, False)])
def test_a_result_may_be_lost_with_its_process_during_an_outage(death, is_excused):
    story = Story("postgresql", is_app=True)
    story.job(APP_JOB, 9, 9.1, 12)
    story.add(40, "", Fault, "restart", 10, "postgresql")
    story.kill(death, "a")
    story.run(APP_JOB, 70, process="b")
    story.passes() if is_excused else story.violates("once", "ran again")


@pytest.mark.parametrize("seconds", [10, 20])
def test_only_a_long_pause_may_repeat_a_job_of_an_app(seconds):
    story = Story("postgresql", is_app=True)
    story.job(APP_JOB, 9, 9.1, 50)
    story.add(10 + seconds, "a", Fault, "pause", 10)
    story.run(APP_JOB, 29, process="b")
    story.passes() if seconds == 20 else story.violates("once", "second copy")


@pytest.mark.parametrize(("priority", "is_wrong"), [(1, False), (0, True), (-1, True)])
def test_only_a_more_urgent_job_of_an_app_may_overtake_another(priority, is_wrong):
    story = Story(is_app=True, unserved=(ASYNC_JOB,))  # No wait for a slot is then too long.
    story.job(APP_JOB, 1, 20)
    story.job(like(APP_JOB, id="later", priority=priority), 2, 10, process="b")
    story.job(like(APP_JOB, id="other type", target=DEF_JOB), 5, 5.1)
    story.violates("delay", "job was overtaken by later") if is_wrong else story.passes()


@pytest.mark.parametrize("stored", [["job"], []])
def test_failed_jobs_of_an_app_stay(stored):
    story = Story(is_app=True)
    story.job(like(APP_JOB, action="give up"), 1, 1.1, outcome="DoNotRetry")
    story.add(5, "a", DeadLetter, "job", "DoNotRetry")
    story.audit["failed_jobs"] = stored
    story.passes() if stored else story.violates("safety", "no longer stored")


@pytest.mark.parametrize("runs", [2, 3])
def test_a_job_may_run_once_for_each_enqueue(story, runs):
    story.job(JOB, 1, 1.1)
    story.job(JOB, 2, 2.1)
    if runs == 3:
        story.run(JOB, 3)
    story.passes() if runs == 2 else story.violates("once", "ran again")


# -- options

FIRST = Work("first", "job", ASYNC_JOB, lock="key")
SECOND = Work("second", "job", DEF_JOB, lock="key")
UNIQUE = Work("unique", "job", ASYNC_JOB, unique="key")


@pytest.fixture
def app():
    return Story("postgresql", is_app=True)


@pytest.mark.parametrize(("key", "start", "is_wrong"), [("key", 2.5, True), ("key", 3.1, False), ("other", 2.5, False)])
def test_attempts_with_one_lock_key_never_overlap(app, key, start, is_wrong):
    app.job(FIRST, 1, 1.1, 3)
    app.job(like(SECOND, lock=key), 2, start, process="b")
    app.violates("options", "second started beside first") if is_wrong else app.passes()


@pytest.mark.parametrize(
    ("process", "kind", "seconds", "start", "is_excused"),
    [
        ("a", "pause", 20, 29, True),
        ("a", "partition", 20, 29, True),
        ("a", "pause", 20, 20, False),
        ("a", "pause", 10, 29, False),
        ("b", "pause", 10, 29, False),
        ("", "restart", 20, 35, False),
    ],
)
def test_only_a_worker_that_is_taken_for_dead_may_overlap_its_successor(app, process, kind, seconds, start, is_excused):
    app.job(FIRST, 9, 9.1, 50)
    app.add(10 + seconds, process, Fault, kind, 10, "" if kind == "pause" else "postgresql")
    app.job(SECOND, 9.5, start, process="b")
    app.passes() if is_excused else app.violates("options", "second started beside first")


@pytest.mark.parametrize(("after", "put", "is_wrong"), [(0, 1.1, True), (0, 1.005, False), (0.3, 1.1, False)])
def test_jobs_get_a_lock_key_in_the_order_in_which_they_became_due(app, after, put, is_wrong):
    app.job(like(FIRST, after=after), 1, 1.5)
    app.job(like(SECOND, priority=1), put, 1.2)
    app.violates("options", "second got the lock key before first") if is_wrong else app.passes()


@pytest.mark.parametrize("starts", [(1.1, 1.2), (1.2, 1.1)])
def test_a_batch_gets_a_lock_key_in_its_order(app, starts):
    for work, start in zip(like(FIRST, batch=2).members, starts, strict=True):
        app.job(work, 1, start)
    app.passes() if starts[0] < starts[1] else app.violates("options", "first+1 got the lock key before first")


@pytest.mark.parametrize("start", [2, 3.1])
def test_a_retry_keeps_its_lock_key(app, start):
    failing = like(FIRST, action="raise")
    app.job(failing, 1, 1.1, outcome="PlannedFailure")
    app.run(failing, 3, attempt=2)
    app.job(SECOND, 1.5, start)
    app.passes() if start > 3 else app.violates("options", "between two attempts of first")


@pytest.mark.parametrize("start", [11, 13])
def test_a_free_lock_key_is_passed_on_promptly(app, start):
    app.job(FIRST, 1, 1.1, 10)
    app.job(SECOND, 2, start)
    app.passes() if start == 11 else app.violates("delay", "second waited")


@pytest.mark.parametrize(
    ("starts", "violation"),
    [
        ((1.1, 1.1, 1.1, 9.1), None),
        ((1.1, 1.1, 1.1, 5), ("options", "the limit of renders")),
        ((1.1, 1.1, 9.1, 9.1), ("delay", "waited")),
    ],
)
def test_a_global_limit_is_reached_but_not_exceeded(app, starts, violation):
    for number, start in enumerate(starts):
        app.job(Work(f"job-{number}", "job", LIMITED_JOB), 1, start, start + 7.9, process="ab"[number % 2])
    app.violates(*violation) if violation else app.passes()


@pytest.mark.parametrize("put", [1.2, 1.6])
def test_a_running_job_does_not_stand_for_a_later_unique_call(app, put):
    app.job(UNIQUE, 1, 1.5, 3)
    app.call(like(UNIQUE, id="again"), put, reply="unique", process="b")
    app.passes() if put < 1.5 else app.violates("options", "started after again was enqueued")


def test_a_unique_call_names_a_job_that_runs(app):
    app.call(UNIQUE, 1, reply="unique")
    app.violates("options", "no attempt of unique")


@pytest.mark.parametrize(("target", "has_crash"), [(ASYNC_JOB, False), (ASYNC_JOB, True), (DEF_JOB, False)])
def test_only_one_job_of_a_name_waits_with_a_unique_key(app, target, has_crash):
    app.job(like(UNIQUE, after=30), 1, 31.1)
    if has_crash:
        app.add(4, "", Fault, "crash", 2, "postgresql")
    app.job(like(UNIQUE, id="again", target=target, after=30), 5, 35.1, process="b")
    app.violates("options", "both waited") if target == ASYNC_JOB else app.passes()


def test_a_call_that_returns_the_id_of_another_job_stores_nothing(app):
    app.job(UNIQUE, 1, 1.5)
    app.call(like(UNIQUE, id="again"), 1.2, reply="unique")
    app.run(like(UNIQUE, id="again"), 1.6)
    app.violates("options", "its enqueue returned unique")


@pytest.mark.parametrize("stored", range(4))
def test_a_batch_is_stored_whole_or_not_at_all_when_its_producer_is_killed(app, stored):
    members = like(APP_JOB, batch=3).members
    for work in members:
        app.add(1, "a", Invoked, next(app.numbers), work)
    app.kill(1.01, "a")
    for work in members[:stored]:
        app.run(work, 1.1, process="b")
    app.passes() if stored in (0, 3) else app.violates("options", "only part of the batch job")


@pytest.mark.parametrize(
    ("start", "violation"), [(10.9, ("options", "before it was due")), (11.1, None), (14, ("delay", "waited"))]
)
def test_a_job_starts_at_its_time(app, start, violation):
    app.job(like(APP_JOB, after=10), 1, start)
    app.violates(*violation) if violation else app.passes()


@pytest.mark.parametrize(
    ("step", "attempt", "text"), [(0.2, 1, ""), (0.2, 2, "used an attempt"), (0.01, 1, "before the `after`")]
)
def test_a_retry_that_does_not_count_uses_no_attempt(app, step, attempt, text):
    work = like(APP_JOB, action="snooze")
    app.call(work, 1)
    for number in range(12):
        app.run(work, 1.1 + number * step, outcome="Retry")
    app.run(work, 1.1 + 12 * step, attempt=attempt)
    app.violates("options", text) if text else app.passes()


# -- expected failures


def test_expected_failures_name_existing_scenarios_rules_and_checkers():
    for name, (rule, patterns) in EXPECTED_FAILURES.items():
        assert name in {each.name for each in SHORT_SCENARIOS}
        assert rule in RULES
        assert patterns.keys() <= {each.__name__ for each in CHECKERS}


@pytest.mark.parametrize(
    ("found", "outcome"),
    [
        ([("once", "ran again"), ("delay", "waited")], ExpectedFailure),
        ([("once", "ran again")], pytest.fail.Exception),
        ([("once", "ran again"), ("delay", "was overtaken")], pytest.fail.Exception),
        ([("once", "ran again"), ("delay", "waited"), ("harness", "waited")], pytest.fail.Exception),
    ],
)
def test_an_expected_failure_must_match_exactly(monkeypatch, found, outcome):
    monkeypatch.setitem(EXPECTED_FAILURES, "example", ("a rule", {"once": "again", "delay": "waited"}))
    with pytest.raises(outcome):
        judge("example", [Violation(*each) for each in found])
