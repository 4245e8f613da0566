"""Job ordering, states, reservations and timeouts."""

from ._harness import MemoryJournal, StoreHarness

INSERTED = [b"INSERTED %d\r\n" % number for number in range(20)]


def reserved(number: int, body: bytes = b"") -> bytes:
    return b"RESERVED %d %d\r\n%b\r\n" % (number, len(body), body)


def found(number: int, body: bytes = b"") -> bytes:
    return b"FOUND %d %d\r\n%b\r\n" % (number, len(body), body)


def put(harness: StoreHarness, *jobs: bytes) -> None:
    """Put jobs, each specified by its priority, delay and TTR."""
    for numbers in jobs:
        reply = harness.say("producer", b"put " + numbers, b"")
        assert reply is not None
        assert reply.startswith(b"INSERTED")


def figure(harness: StoreHarness, what: bytes, key: str) -> str:
    """Return one field of `stats-job` or `stats-tube`."""
    reply = harness.say("producer", b"stats-" + what)
    assert reply is not None
    lines = dict(line.split(": ", 1) for line in reply.decode().split("\n") if ": " in line)
    return lines[key]


# -- the order


def test_jobs_are_ordered_by_priority_then_id_across_tubes(harness: StoreHarness) -> None:
    order = [(b"a", 5), (b"b", 1), (b"default", 5), (b"a", 1), (b"unseen", 0), (b"b", 0), (b"default", 2**32 - 1)]
    for tube, priority in order:
        harness.say("producer", b"use " + tube)
        put(harness, b"%d 0 9" % priority)
    harness.say("worker", b"watch a")
    harness.say("worker", b"watch b")
    replies = [harness.say("worker", b"reserve-with-timeout 0") for _ in range(7)]
    assert replies == [*map(reserved, (6, 2, 4, 1, 3, 7)), b"TIMED_OUT\r\n"]


def test_requeued_job_keeps_its_position(harness: StoreHarness) -> None:
    put(harness, b"1 0 3", b"1 0 3", b"1 0 3", b"1 1 3")
    harness.say("worker", b"reserve")
    harness.say("worker", b"release 1 1 0")
    assert harness.say("producer", b"peek-ready") == found(1)
    harness.say("worker", b"reserve")
    harness.say("worker", b"bury 1 1")
    assert harness.say("producer", b"peek-ready") == found(2)
    harness.say("producer", b"kick 1")
    assert harness.say("producer", b"peek-ready") == found(1)
    harness.say("worker", b"reserve")
    harness.pass_time(3)
    assert harness.say("producer", b"peek-ready") == found(1)
    put(harness, b"1 0 3")
    order = [harness.say("worker", b"reserve-with-timeout 0") for _ in range(5)]
    assert order == list(map(reserved, (1, 2, 3, 4, 5)))  # 4 was delayed, and overtakes 5


def test_delayed_jobs_are_ready_one_by_one_and_priority_counts_from_then(harness: StoreHarness) -> None:
    assert harness.say("worker", b"reserve") is None
    put(harness, b"20 1 9")
    harness.pass_time(0.25)
    put(harness, b"10 1 9")
    harness.pass_time(2)
    assert harness.told() == [("worker", 1)]  # a waiter gets the first job that is ready
    put(harness, b"20 1 9")
    harness.pass_time(0.25)
    put(harness, b"10 1 9")
    harness.pass_time(2)
    assert [harness.say("other", b"reserve") for _ in range(3)] == [reserved(2), reserved(4), reserved(3)]


def test_waiters_are_served_in_fifo_order(harness: StoreHarness) -> None:
    assert harness.say("worker", b"reserve") is None
    assert harness.say("other", b"reserve-with-timeout 100") is None
    put(harness, b"9 0 9", b"0 0 9")
    assert harness.told() == [("worker", 1), ("other", 2)]


def test_waiter_on_several_tubes_gets_one_job(harness: StoreHarness) -> None:
    harness.say("worker", b"watch a")
    assert harness.say("worker", b"reserve") is None
    assert figure(harness, b"tube a", "current-waiting") == figure(harness, b"tube default", "current-waiting") == "1"
    put(harness, b"0 0 9", b"0 0 9")
    assert harness.told() == [("worker", 1)]
    assert figure(harness, b"tube a", "current-waiting") == figure(harness, b"tube default", "current-waiting") == "0"
    assert figure(harness, b"job 2", "state") == "ready"


# -- time to run


def test_reservation_expires_after_ttr(harness: StoreHarness) -> None:
    put(harness, b"7 0 2")
    harness.say("worker", b"reserve")
    assert harness.say("other", b"reserve") is None
    harness.pass_time(1.99)
    assert harness.told() == []
    harness.pass_time(0.02)
    assert harness.told() == [("other", 1)]
    assert (figure(harness, b"job 1", "timeouts"), figure(harness, b"job 1", "pri")) == ("1", "7")
    for line in (b"touch 1", b"release 1 0 0", b"bury 1 0", b"delete 1"):
        assert harness.say("worker", line) == b"NOT_FOUND\r\n"


def test_expired_job_can_be_deleted_until_reserved_again(harness: StoreHarness) -> None:
    put(harness, b"0 0 1")
    harness.say("worker", b"reserve")
    harness.pass_time(5)
    assert harness.say("worker", b"touch 1") == b"NOT_FOUND\r\n"
    assert harness.say("worker", b"delete 1") == b"DELETED\r\n"


def test_waiter_gets_deadline_soon_one_second_before_expiry(harness: StoreHarness) -> None:
    put(harness, b"0 0 3")
    harness.say("worker", b"reserve")
    assert harness.say("worker", b"reserve") is None
    harness.pass_time(1.9)
    assert harness.told() == []
    harness.pass_time(0.1)
    assert harness.told() == [("worker", None)]
    # DEADLINE_SOON repeats, and takes precedence over TIMED_OUT.
    assert [harness.say("worker", b"reserve-with-timeout 0") for _ in range(3)] == [b"DEADLINE_SOON\r\n"] * 3
    assert harness.say("other", b"reserve-with-timeout 0") == b"TIMED_OUT\r\n"
    # Touching ends it.
    assert harness.say("worker", b"touch 1") == b"TOUCHED\r\n"
    assert harness.say("worker", b"reserve-with-timeout 0") == b"TIMED_OUT\r\n"


def test_touch_postpones_deadline_soon(harness: StoreHarness) -> None:
    put(harness, b"0 0 4")
    harness.say("worker", b"reserve")
    harness.pass_time(2)
    harness.say("worker", b"touch 1")
    assert harness.say("worker", b"reserve") is None
    harness.pass_time(2.9)  # past the original deadline
    assert harness.told() == []
    harness.pass_time(0.1)
    assert harness.told() == [("worker", None)]


def test_a_ready_job_comes_before_deadline_soon(harness: StoreHarness) -> None:
    put(harness, b"0 0 2", b"0 0 2")
    harness.say("worker", b"reserve")
    harness.pass_time(1.3)
    assert harness.say("worker", b"reserve") == reserved(2)


def test_one_second_ttr_always_gives_deadline_soon(harness: StoreHarness) -> None:
    put(harness, b"0 0 0")  # 0 means 1
    assert figure(harness, b"job 1", "ttr") == "1"
    harness.say("worker", b"reserve")
    assert harness.say("worker", b"reserve") == b"DEADLINE_SOON\r\n"
    harness.pass_time(1)
    assert harness.say("worker", b"reserve") == reserved(1)
    assert figure(harness, b"job 1", "timeouts") == "1"


def test_a_deadline_soon_disregards_that_a_tube_is_paused(harness: StoreHarness) -> None:
    put(harness, b"0 0 2", b"0 0 2")
    harness.say("worker", b"reserve")
    harness.say("producer", b"pause-tube default 100")
    harness.pass_time(1.5)
    assert harness.say("worker", b"reserve") == b"DEADLINE_SOON\r\n"


# -- job ownership


def test_only_the_holder_releases_buries_and_touches(harness: StoreHarness) -> None:
    put(harness, b"0 0 9")
    for name in ("worker", "other"):
        for line in (b"touch 1", b"release 1 0 0", b"bury 1 0"):
            assert harness.say(name, line) == b"NOT_FOUND\r\n"
        harness.say("worker", b"reserve-job 1")
    assert harness.say("other", b"delete 1") == b"NOT_FOUND\r\n"
    assert harness.say("other", b"reserve-job 1") == harness.say("worker", b"reserve-job 1") == b"NOT_FOUND\r\n"
    assert harness.say("other", b"peek 1") == found(1)
    assert harness.say("worker", b"delete 1") == b"DELETED\r\n"


def test_any_client_can_delete_an_unreserved_job(harness: StoreHarness) -> None:
    harness.say("producer", b"use elsewhere")
    put(harness, b"0 0 9", b"0 9 9", b"0 0 9")
    harness.say("worker", b"reserve-job 3")
    harness.say("worker", b"bury 3 0")
    assert [harness.say("other", b"delete %d" % number) for number in (1, 2, 3, 3)] == [
        b"DELETED\r\n", b"DELETED\r\n", b"DELETED\r\n", b"NOT_FOUND\r\n",
    ]  # fmt: skip


def test_job_reserved_by_id_returns_to_the_ready_state(harness: StoreHarness) -> None:
    harness.say("producer", b"use elsewhere")
    put(harness, b"3 50 2", b"4 0 2")
    harness.say("producer", b"pause-tube elsewhere 100")
    harness.say("worker", b"reserve-job 2")
    harness.say("worker", b"bury 2 6")
    assert [harness.say("worker", b"reserve-job %d" % number) for number in (1, 2)] == [reserved(1), reserved(2)]
    harness.pass_time(2)
    assert [figure(harness, b"job %d" % number, "state") for number in (1, 2)] == ["ready", "ready"]
    assert [figure(harness, b"job 1", key) for key in ("pri", "delay", "reserves")] == ["3", "50", "1"]
    assert [figure(harness, b"job 2", key) for key in ("pri", "buries", "kicks")] == ["6", "1", "0"]


def test_disconnect_requeues_jobs_without_changing_counters(harness: StoreHarness) -> None:
    put(harness, b"0 0 3600", b"0 0 3600")
    harness.say("worker", b"reserve")
    harness.leave("worker")
    assert harness.say("producer", b"peek-ready") == found(1)
    assert [figure(harness, b"job 1", key) for key in ("reserves", "timeouts", "releases")] == ["1", "0", "0"]


def test_waiter_gets_the_oldest_reservation_of_a_disconnected_client(harness: StoreHarness) -> None:
    """As in beanstalkd, jobs are requeued one at a time, so priority does not matter here."""
    for priority in (5, 0):
        put(harness, b"%d 0 9" % priority)
        harness.say("worker", b"reserve")
    assert harness.say("other", b"reserve") is None
    harness.leave("worker")
    assert harness.told() == [("other", 1)]


def test_disconnected_waiter_gets_no_job(harness: StoreHarness) -> None:
    assert harness.say("worker", b"reserve") is None
    harness.leave("worker")
    put(harness, b"0 0 9")
    assert harness.told() == []
    assert figure(harness, b"job 1", "reserves") == "0"


# -- buried and delayed


def test_kick_takes_buried_jobs_in_the_order_of_their_burial_and_else_delayed_ones(harness: StoreHarness) -> None:
    put(harness, b"0 0 9", b"0 0 9", b"0 0 9", b"0 20 9", b"0 10 9")
    for number in (3, 1, 2):
        harness.say("worker", b"reserve-job %d" % number)
        harness.say("worker", b"bury %d %d" % (number, 10 - number))
    assert harness.say("producer", b"peek-buried") == found(3)
    assert harness.say("producer", b"peek-delayed") == found(5)
    assert harness.say("producer", b"kick 2") == b"KICKED 2\r\n"
    assert harness.say("producer", b"peek-buried") == found(2)
    assert harness.say("producer", b"peek-ready") == found(3)  # by the priority that the burial gave it
    assert harness.say("producer", b"kick 5") == b"KICKED 1\r\n"
    assert harness.say("producer", b"kick 1") == b"KICKED 1\r\n"
    assert harness.say("producer", b"peek-delayed") == found(4)
    assert (figure(harness, b"job 5", "kicks"), figure(harness, b"job 5", "delay")) == ("1", "10")
    assert harness.say("other", b"kick-job 4") == b"KICKED\r\n"
    assert harness.say("other", b"kick-job 4") == harness.say("other", b"kick-job 99") == b"NOT_FOUND\r\n"
    assert harness.say("producer", b"kick 9") == b"KICKED 0\r\n"


def test_a_full_disk_refuses_and_changes_nothing() -> None:
    journal = MemoryJournal()
    harness = StoreHarness(journal)
    harness.arrive("producer", "worker")
    put(harness, b"0 0 9", b"0 0 9", b"0 5 9")
    harness.say("worker", b"reserve")
    journal.is_full = True
    before = harness.say("worker", b"stats-job 1")
    for line in (b"release 1 5 0", b"release 1 5 5", b"bury 1 5", b"kick 1", b"kick-job 3", b"reserve-job 3"):
        assert harness.say("worker", line) == b"OUT_OF_MEMORY\r\n"
    assert harness.say("producer", b"put 0 0 1", b"") == b"OUT_OF_MEMORY\r\n"
    assert harness.say("worker", b"stats-job 1") == before
    assert harness.say("worker", b"delete 1") == b"DELETED\r\n"
    assert harness.say("worker", b"reserve-job 2").startswith(b"RESERVED 2 ")  # after a crash it is ready anyway
    journal.is_full = False
    assert harness.say("producer", b"put 0 0 1", b"") == INSERTED[4]


def test_buried_jobs_keep_their_order_over_any_number_of_starts() -> None:
    harness = StoreHarness(MemoryJournal())
    harness.arrive("producer", "worker")
    put(harness, *[b"0 0 9"] * 6)

    def bury(*numbers: int) -> None:
        for number in numbers:
            harness.say("worker", b"reserve-job %d" % number)
            harness.say("worker", b"bury %d 0" % number)

    bury(6, 5, 4, 3)
    harness.say("producer", b"kick 2")
    for more in (2, 1):
        harness.open(harness.store.now + 1)
        harness.arrive("producer", "worker")
        bury(more)
    harness.open(harness.store.now + 1)
    assert list(harness.store.tubes[b"default"].buried) == [4, 3, 2, 1]


# -- multiple owners


def test_offer_becomes_a_reservation_only_when_claimed(harness: StoreHarness) -> None:
    worker, store = harness.guests["worker"], harness.store
    store.add_waiter(worker, 1)
    assert harness.say("other", b"reserve") is None
    put(harness, b"5 0 9")
    assert (harness.offered(), harness.told()) == (["worker"], [])
    assert [figure(harness, b"job 1", key) for key in ("state", "reserves", "time-left")] == ["ready", "0", "0"]
    assert figure(harness, b"tube default", "current-jobs-ready") == "1"
    assert store.remove_waiter(worker)  # another owner was quicker
    assert harness.told() == [("other", 1)]


def test_waiter_resumes_when_its_offered_job_is_removed(harness: StoreHarness) -> None:
    worker, store = harness.guests["worker"], harness.store
    store.add_waiter(worker, 1)
    put(harness, b"5 0 9")
    harness.say("other", b"delete 1")
    assert worker.is_waiting
    put(harness, b"5 0 9")
    assert worker.offer is store.jobs[2]
    harness.say("other", b"reserve-job 2")
    assert worker.is_waiting
    assert store.claim(worker, store.jobs[2].priority << 64 | 2) is None
