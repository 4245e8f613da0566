"""Tubes: how they come and go, what a pause does, and their figures to the letter."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from ._kit import Room
from .test_jobs import figure, put, reserved

if TYPE_CHECKING:
    from collections.abc import Callable

NOT_FOUND = b"NOT_FOUND\r\n"


@pytest.fixture
def room() -> Room:
    room = Room()
    room.arrive("producer", "worker", "other")
    return room


# ---------------------------------------------------------------- why a tube is there


def _put(room: Room, numbers: bytes) -> None:
    room.say("producer", b"use t")
    put(room, numbers)
    room.say("producer", b"use default")


def _reserve(room: Room) -> None:
    _put(room, b"0 0 9")
    room.say("worker", b"reserve-job 1")


def _bury(room: Room) -> None:
    _reserve(room)
    room.say("worker", b"bury 1 0")


def _wait(room: Room) -> None:
    room.say("worker", b"watch t")
    assert room.say("worker", b"reserve") is None


# What keeps a tube, and what lets it go.
REASONS: dict[str, tuple[Callable[[Room], object], Callable[[Room], object]]] = {
    "a ready job": (lambda room: _put(room, b"0 0 9"), lambda room: room.say("other", b"delete 1")),
    "a delayed job": (lambda room: _put(room, b"0 9 9"), lambda room: room.say("other", b"delete 1")),
    "a reserved job": (_reserve, lambda room: room.say("worker", b"delete 1")),
    "a buried job": (_bury, lambda room: room.say("other", b"delete 1")),
    "who uses it": (lambda room: room.say("worker", b"use t"), lambda room: room.say("worker", b"use default")),
    "who used it": (lambda room: room.say("worker", b"use t"), lambda room: room.leave("worker")),
    "who watches it": (lambda room: room.say("worker", b"watch t"), lambda room: room.say("worker", b"ignore t")),
    "who watched it": (lambda room: room.say("worker", b"watch t"), lambda room: room.leave("worker")),
    "who waits at it": (_wait, lambda room: room.leave("worker")),
}


@pytest.mark.row("tubes:T5")
@pytest.mark.parametrize(("keep", "let_go"), REASONS.values(), ids=REASONS)
def test_a_tube_is_there_as_long_as_there_is_a_reason(
    room: Room, keep: Callable[[Room], object], let_go: Callable[[Room], object]
) -> None:
    assert room.say("other", b"stats-tube t") == NOT_FOUND
    keep(room)
    assert figure(room, b"tube t", "name") == '"t"'
    let_go(room)
    assert room.say("other", b"stats-tube t") == NOT_FOUND
    assert list(room.store.tubes) == [b"default"]


@pytest.mark.row("tubes:A4")
def test_a_reserved_job_keeps_its_tube_when_everybody_else_has_gone(room: Room) -> None:
    room.say("producer", b"use t")
    put(room, b"0 0 9")
    room.say("worker", b"watch t")
    room.say("worker", b"reserve")
    room.say("worker", b"ignore t")
    room.leave("producer")
    room.arrive("producer")
    figures = [figure(room, b"tube t", key) for key in ("current-jobs-reserved", "current-using", "current-watching")]
    assert figures == ["1", "0", "0"]
    room.say("worker", b"delete 1")
    assert room.say("other", b"stats-tube t") == NOT_FOUND


@pytest.mark.row("tubes:A5")
def test_an_empty_tube_goes_with_its_last_client_and_comes_back_without_a_past(room: Room) -> None:
    room.say("producer", b"use t")
    put(room, b"0 0 9")
    room.say("other", b"delete 1")
    room.say("other", b"pause-tube t 100")
    keys = ("total-jobs", "cmd-delete", "cmd-pause-tube", "pause")
    assert [figure(room, b"tube t", key) for key in keys] == ["1", "1", "1", "100"]
    room.say("producer", b"use t")  # the same again loses nothing
    assert [figure(room, b"tube t", key) for key in keys] == ["1", "1", "1", "100"]
    room.leave("producer")
    room.arrive("producer")
    assert room.say("other", b"stats-tube t") == NOT_FOUND
    room.say("producer", b"use t")
    assert [figure(room, b"tube t", key) for key in keys] == ["0", "0", "0", "0"]


@pytest.mark.row("tubes:A3")
@pytest.mark.row("tubes:T2")
def test_asking_for_an_unknown_tube_makes_none(room: Room) -> None:
    for number in range(100):
        assert room.say("worker", b"stats-tube t%d" % number) == NOT_FOUND
        assert room.say("worker", b"pause-tube t%d 9" % number) == NOT_FOUND
        assert room.say("worker", b"ignore t%d" % number) == b"WATCHING 1\r\n"
    room.say("worker", b"kick 9")
    room.say("worker", b"peek-ready")
    assert list(room.store.tubes) == [b"default"]
    assert room.numbers.tubes == 1


def test_default_is_always_there(room: Room) -> None:
    for name in ("producer", "worker", "other"):
        room.leave(name)
    assert list(room.store.tubes) == [b"default"]
    room.arrive("producer")
    assert figure(room, b"tube default", "current-using") == "1"


def test_watching_twice_counts_once(room: Room) -> None:
    assert [room.say("worker", b"watch t") for _ in range(2)] == [b"WATCHING 2\r\n"] * 2
    assert figure(room, b"tube t", "current-watching") == "1"
    assert [room.say("worker", b"ignore t") for _ in range(2)] == [b"WATCHING 1\r\n"] * 2


def test_a_job_stays_reserved_when_its_tube_is_ignored(room: Room) -> None:
    _put(room, b"0 0 9")
    room.say("worker", b"watch t")
    room.say("worker", b"reserve")
    room.say("worker", b"ignore t")
    assert room.say("worker", b"release 1 0 0") == b"RELEASED\r\n"
    assert room.say("worker", b"reserve-with-timeout 0") == b"TIMED_OUT\r\n"


# ---------------------------------------------------------------- pauses


def test_a_pause_holds_jobs_back_from_reserve_alone(room: Room) -> None:
    put(room, b"0 0 9", b"0 0 9", b"0 9 9")
    assert room.say("other", b"pause-tube default 5") == b"PAUSED\r\n"
    assert room.say("worker", b"reserve-with-timeout 0") == b"TIMED_OUT\r\n"
    assert room.say("producer", b"peek-ready") == b"FOUND 1 0\r\n\r\n"
    assert room.say("worker", b"reserve-job 1") == reserved(1)
    assert room.say("producer", b"kick 1") == b"KICKED 1\r\n"
    assert room.say("worker", b"reserve") is None
    room.pass_time(4.9)
    assert room.told() == []
    assert figure(room, b"tube default", "pause") == "5"
    assert figure(room, b"tube default", "pause-time-left") == "0"
    room.pass_time(0.1)
    assert room.told() == [("worker", 2)]
    assert figure(room, b"tube default", "pause") == "0"


@pytest.mark.parametrize(("second", "after"), [(1, 1.0), (9, 9.0), (0, 0.0)])
def test_a_later_pause_replaces_the_one_before(room: Room, second: int, after: float) -> None:
    room.say("other", b"pause-tube default 4")
    assert room.say("worker", b"reserve") is None
    put(room, b"0 0 9")
    room.say("other", b"pause-tube default %d" % second)
    if after:
        room.pass_time(after - 0.1)
        assert room.told() == []
        room.pass_time(0.1)
    assert room.told() == [("worker", 1)]


# ---------------------------------------------------------------- figures


def test_the_figures_of_a_job_to_the_letter(room: Room) -> None:
    room.say("producer", b"use t")
    room.say("producer", b"put 5 3 60", b"body")
    room.pass_time(0.5)
    lines = [
        "---", "id: 1", 'tube: "t"', "state: delayed", "pri: 5", "age: 0", "delay: 3", "ttr: 60", "time-left: 2",
        "file: 0", "reserves: 0", "timeouts: 0", "releases: 0", "buries: 0", "kicks: 0", "",
    ]  # fmt: skip
    body = "\n".join(lines).encode()
    assert room.say("other", b"stats-job 1") == b"OK %d\r\n%b\r\n" % (len(body), body)


def test_the_figures_of_a_tube_to_the_letter(room: Room) -> None:
    room.say("producer", b"use t")
    put(room, b"1023 0 9", b"1024 0 9", b"0 9 9", b"0 0 9", b"0 0 9")
    room.say("worker", b"watch t")
    room.say("worker", b"reserve")
    room.say("worker", b"bury 4 0")
    room.say("worker", b"reserve")
    room.say("worker", b"delete 2")
    room.say("other", b"pause-tube t 8")
    room.pass_time(1.5)
    lines = [
        "---", 'name: "t"', "current-jobs-urgent: 1", "current-jobs-ready: 1", "current-jobs-reserved: 1",
        "current-jobs-delayed: 1", "current-jobs-buried: 1", "total-jobs: 5", "current-using: 1", "current-watching: 1",
        "current-waiting: 0", "cmd-delete: 1", "cmd-pause-tube: 1", "pause: 8", "pause-time-left: 6", "",
    ]  # fmt: skip
    body = "\n".join(lines).encode()
    assert room.say("other", b"stats-tube t") == b"OK %d\r\n%b\r\n" % (len(body), body)


def test_heaps_stay_as_large_as_their_jobs(room: Room) -> None:
    """Jobs that are taken out of the middle leave entries behind, which must not pile up."""
    store = room.store
    worker, tube = room.guests["worker"], store.tubes[b"default"]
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
    room.check()
    assert max(map(len, (tube.ready, tube.delayed, worker.deadlines, store.agenda._entries))) < 200


def test_one_batch_is_carried_out_until_somebody_has_to_wait(room: Room) -> None:
    from transport.beanstalk import CommandParser, Reserve

    stream = b"put 0 0 9 0\r\n\r\nreserve\r\ndelete 1\r\nreserve\r\nwatch t\r\n"
    commands = CommandParser().receive(stream)
    replies = room.desk.answer(room.guests["worker"], commands)
    assert replies == [b"INSERTED 1\r\n", reserved(1), b"DELETED\r\n"]
    assert room.guests["worker"].is_waiting
    assert commands[len(replies)] == Reserve()
