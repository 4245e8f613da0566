"""Tube creation, removal, pauses and statistics."""

from collections.abc import Callable

import pytest

from actors.tubes._job_store._job_queues import RUN, SHARDS

from ._harness import StoreHarness
from .test_jobs import figure, put, reserved

NOT_FOUND = b"NOT_FOUND\r\n"


# -- tube lifetime


def _put(harness: StoreHarness, numbers: bytes) -> None:
    harness.say("producer", b"use t")
    put(harness, numbers)
    harness.say("producer", b"use default")


def _reserve(harness: StoreHarness) -> None:
    _put(harness, b"0 0 9")
    harness.say("worker", b"reserve-job 1")


def _bury(harness: StoreHarness) -> None:
    _reserve(harness)
    harness.say("worker", b"bury 1 0")


def _wait(harness: StoreHarness) -> None:
    harness.say("worker", b"watch t")
    assert harness.say("worker", b"reserve") is None


# Each case creates a reference to a tube and then removes it.
REASONS: dict[str, tuple[Callable[[StoreHarness], object], Callable[[StoreHarness], object]]] = {
    "a ready job": (lambda harness: _put(harness, b"0 0 9"), lambda harness: harness.say("other", b"delete 1")),
    "a delayed job": (lambda harness: _put(harness, b"0 9 9"), lambda harness: harness.say("other", b"delete 1")),
    "a reserved job": (_reserve, lambda harness: harness.say("worker", b"delete 1")),
    "a buried job": (_bury, lambda harness: harness.say("other", b"delete 1")),
    "who uses it": (
        lambda harness: harness.say("worker", b"use t"),
        lambda harness: harness.say("worker", b"use default"),
    ),
    "who used it": (lambda harness: harness.say("worker", b"use t"), lambda harness: harness.leave("worker")),
    "who watches it": (
        lambda harness: harness.say("worker", b"watch t"),
        lambda harness: harness.say("worker", b"ignore t"),
    ),
    "who watched it": (lambda harness: harness.say("worker", b"watch t"), lambda harness: harness.leave("worker")),
    "who waits at it": (_wait, lambda harness: harness.leave("worker")),
}


@pytest.mark.row("tubes:T5")
@pytest.mark.parametrize(("keep", "let_go"), REASONS.values(), ids=REASONS)
def test_tube_exists_while_it_has_jobs_or_clients(
    harness: StoreHarness, keep: Callable[[StoreHarness], object], let_go: Callable[[StoreHarness], object]
) -> None:
    assert harness.say("other", b"stats-tube t") == NOT_FOUND
    keep(harness)
    assert figure(harness, b"tube t", "name") == '"t"'
    let_go(harness)
    assert harness.say("other", b"stats-tube t") == NOT_FOUND
    assert list(harness.store.tubes) == [b"default"]


@pytest.mark.row("tubes:A4")
def test_a_reserved_job_keeps_its_tube_when_everybody_else_has_gone(harness: StoreHarness) -> None:
    harness.say("producer", b"use t")
    put(harness, b"0 0 9")
    harness.say("worker", b"watch t")
    harness.say("worker", b"reserve")
    harness.say("worker", b"ignore t")
    harness.leave("producer")
    harness.arrive("producer")
    figures = [
        figure(harness, b"tube t", key) for key in ("current-jobs-reserved", "current-using", "current-watching")
    ]
    assert figures == ["1", "0", "0"]
    harness.say("worker", b"delete 1")
    assert harness.say("other", b"stats-tube t") == NOT_FOUND


@pytest.mark.row("tubes:A5")
def test_recreated_tube_has_fresh_state(harness: StoreHarness) -> None:
    harness.say("producer", b"use t")
    put(harness, b"0 0 9")
    harness.say("other", b"delete 1")
    harness.say("other", b"pause-tube t 100")
    keys = ("total-jobs", "cmd-delete", "cmd-pause-tube", "pause")
    assert [figure(harness, b"tube t", key) for key in keys] == ["1", "1", "1", "100"]
    harness.say("producer", b"use t")  # the same again loses nothing
    assert [figure(harness, b"tube t", key) for key in keys] == ["1", "1", "1", "100"]
    harness.leave("producer")
    harness.arrive("producer")
    assert harness.say("other", b"stats-tube t") == NOT_FOUND
    harness.say("producer", b"use t")
    assert [figure(harness, b"tube t", key) for key in keys] == ["0", "0", "0", "0"]


@pytest.mark.row("tubes:A3")
@pytest.mark.row("tubes:T2")
def test_querying_an_unknown_tube_does_not_create_it(harness: StoreHarness) -> None:
    for number in range(100):
        assert harness.say("worker", b"stats-tube t%d" % number) == NOT_FOUND
        assert harness.say("worker", b"pause-tube t%d 9" % number) == NOT_FOUND
        assert harness.say("worker", b"ignore t%d" % number) == b"WATCHING 1\r\n"
    harness.say("worker", b"kick 9")
    harness.say("worker", b"peek-ready")
    assert list(harness.store.tubes) == [b"default"]
    assert harness.numbers.tubes == 1


def test_default_tube_always_exists(harness: StoreHarness) -> None:
    for name in ("producer", "worker", "other"):
        harness.leave(name)
    assert list(harness.store.tubes) == [b"default"]
    harness.arrive("producer")
    assert figure(harness, b"tube default", "current-using") == "1"


def test_watching_twice_counts_once(harness: StoreHarness) -> None:
    assert [harness.say("worker", b"watch t") for _ in range(2)] == [b"WATCHING 2\r\n"] * 2
    assert figure(harness, b"tube t", "current-watching") == "1"
    assert [harness.say("worker", b"ignore t") for _ in range(2)] == [b"WATCHING 1\r\n"] * 2


def test_a_job_stays_reserved_when_its_tube_is_ignored(harness: StoreHarness) -> None:
    _put(harness, b"0 0 9")
    harness.say("worker", b"watch t")
    harness.say("worker", b"reserve")
    harness.say("worker", b"ignore t")
    assert harness.say("worker", b"release 1 0 0") == b"RELEASED\r\n"
    assert harness.say("worker", b"reserve-with-timeout 0") == b"TIMED_OUT\r\n"


# -- pauses


def test_pause_affects_only_reserve(harness: StoreHarness) -> None:
    put(harness, b"0 0 9", b"0 0 9", b"0 9 9")
    assert harness.say("other", b"pause-tube default 5") == b"PAUSED\r\n"
    assert harness.say("worker", b"reserve-with-timeout 0") == b"TIMED_OUT\r\n"
    assert harness.say("producer", b"peek-ready") == b"FOUND 1 0\r\n\r\n"
    assert harness.say("worker", b"reserve-job 1") == reserved(1)
    assert harness.say("producer", b"kick 1") == b"KICKED 1\r\n"
    assert harness.say("worker", b"reserve") is None
    harness.pass_time(4.9)
    assert harness.told() == []
    assert figure(harness, b"tube default", "pause") == "5"
    assert figure(harness, b"tube default", "pause-time-left") == "0"
    harness.pass_time(0.1)
    assert harness.told() == [("worker", 2)]
    assert figure(harness, b"tube default", "pause") == "0"


@pytest.mark.parametrize(("second", "after"), [(1, 1.0), (9, 9.0), (0, 0.0)])
def test_a_later_pause_replaces_the_one_before(harness: StoreHarness, second: int, after: float) -> None:
    harness.say("other", b"pause-tube default 4")
    assert harness.say("worker", b"reserve") is None
    put(harness, b"0 0 9")
    harness.say("other", b"pause-tube default %d" % second)
    if after:
        harness.pass_time(after - 0.1)
        assert harness.told() == []
        harness.pass_time(0.1)
    assert harness.told() == [("worker", 1)]


# -- statistics


def test_exact_stats_job_reply(harness: StoreHarness) -> None:
    harness.say("producer", b"use t")
    harness.say("producer", b"put 5 3 60", b"body")
    harness.pass_time(0.5)
    lines = [
        "---", "id: 1", 'tube: "t"', "state: delayed", "pri: 5", "age: 0", "delay: 3", "ttr: 60", "time-left: 2",
        "file: 0", "reserves: 0", "timeouts: 0", "releases: 0", "buries: 0", "kicks: 0", "",
    ]  # fmt: skip
    body = "\n".join(lines).encode()
    assert harness.say("other", b"stats-job 1") == b"OK %d\r\n%b\r\n" % (len(body), body)


def test_exact_stats_tube_reply(harness: StoreHarness) -> None:
    harness.say("producer", b"use t")
    put(harness, b"1023 0 9", b"1024 0 9", b"0 9 9", b"0 0 9", b"0 0 9")
    harness.say("worker", b"watch t")
    harness.say("worker", b"reserve")
    harness.say("worker", b"bury 4 0")
    harness.say("worker", b"reserve")
    harness.say("worker", b"delete 2")
    harness.say("other", b"pause-tube t 8")
    harness.pass_time(1.5)
    lines = [
        "---", 'name: "t"', "current-jobs-urgent: 1", "current-jobs-ready: 1", "current-jobs-reserved: 1",
        "current-jobs-delayed: 1", "current-jobs-buried: 1", "total-jobs: 5", "current-using: 1", "current-watching: 1",
        "current-waiting: 0", "cmd-delete: 1", "cmd-pause-tube: 1", "pause: 8", "pause-time-left: 6", "",
    ]  # fmt: skip
    body = "\n".join(lines).encode()
    assert harness.say("other", b"stats-tube t") == b"OK %d\r\n%b\r\n" % (len(body), body)


def test_jobs_are_found_in_every_shard(harness: StoreHarness) -> None:
    store = harness.store
    worker, tube = harness.guests["worker"], store.tubes[b"default"]
    numbers = []
    for _ in range(4 * SHARDS):
        harness.numbers.jobs += RUN // 2
        numbers.append(store.put(tube, 0, 0, 9, b"").id)
    assert (len(store.jobs), sorted(store.jobs)) == (len(numbers), numbers)
    assert all(store.delete(worker, number) for number in numbers[::2])
    assert not any(store.delete(worker, number) for number in numbers[::2])
    assert [job.id for job in iter(lambda: store.reserve(worker), None)] == numbers[1::2]
    harness.check()


def test_stale_heap_entries_are_bounded(harness: StoreHarness) -> None:
    """Stale entries from lazy deletion must not accumulate."""
    store = harness.store
    worker, tube = harness.guests["worker"], store.tubes[b"default"]
    store.put(tube, 0, 0, 9, b"")  # stays on top
    store.put(tube, 0, 1, 9, b"")
    for _ in range(2000):
        for delay in (0, 1000):
            job = store.put(tube, 5, delay, 9, b"")
            assert job is not None
            store.reserve_job(worker, job.id)
            store.touch(worker, job.id)
            store.release(worker, job.id, 7, delay)
            store.delete(worker, job.id)
    harness.check()
    assert max(map(len, (list(tube.ready), list(tube.delayed), worker.deadlines, store.timers._entries))) < 200


def test_batch_stops_at_a_blocking_reserve(harness: StoreHarness) -> None:
    from transport._beanstalk import CommandParser, Reserve

    stream = b"put 0 0 9 0\r\n\r\nreserve\r\ndelete 1\r\nreserve\r\nwatch t\r\n"
    commands = CommandParser().receive(stream)
    replies = harness.executor.execute(harness.guests["worker"], commands)
    assert replies == [b"INSERTED 1\r\n", reserved(1), b"DELETED\r\n"]
    assert harness.guests["worker"].is_waiting
    assert commands[len(replies)] == Reserve()
