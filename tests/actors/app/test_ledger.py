"""SIGTERM loses and fails nothing that an entered app has confirmed, and the next process finishes the rest."""

import signal
from collections import Counter
from random import Random

import pytest

from tests._polling import wait_for
from tests._scale import scaled
from tests._subprocess import Child

from .ledger_service import Book, Service

OUTSIDE = 1_000_000
"""The first number of the calls that the test makes through the store."""


def started(seed, url, role):
    return Child("-m", "tests.actors.app.ledger_service", str(seed), url, role)


def noted(prefix, *children):
    """Return the words after `prefix` in each line that begins with it."""
    lines = [line for child in children for line in child.lines[:]]
    return [line.removeprefix(prefix).split() for line in lines if line.startswith(prefix)]


def numbers(prefix, *children):
    return Counter(int(words[0]) for words in noted(prefix, *children))


def errors_at_exit(child):
    status, _, errors = child.finish()
    assert status == 0, errors
    return errors


@pytest.mark.parametrize("seed", range(scaled(1, 6, soak=60)))
def test_confirmed_work_is_done_or_stays_stored(url, seed, request):
    service, random = Service(seed, url), Random(seed)
    request.addfinalizer(service.app.disconnect)
    outside = range(OUTSIDE, OUTSIDE + 4)

    def stored(*states):
        calls = [*service.bill.list_sync(limit=10_000), *service.audit.list_sync(limit=10_000)]
        return {call.id for call in calls if call.state in states}

    def entered():
        return Counter(number for _, state in service.app.states_sync(Book) for number in state)

    with started(seed, url, "produce") as first:
        signal_after = random.randrange(5, 60)
        wait_for(lambda: len(first.lines) > signal_after, describe=lambda: "".join(first.errors))
        for number in outside[:2]:
            service.book(number).send_sync(Book.enter(number))
        first.signal(signal.SIGTERM)
        for number in outside[2:]:
            service.book(number).send_sync(Book.enter(number))
        errors = errors_at_exit(first)

    jobs = {int(number): id for number, id in noted("accepted job", first)}
    calls = {*numbers("accepted call", first), *outside}
    unfinished = {jobs[number] for number in jobs.keys() - numbers("done", first).keys()}
    assert not stored("failed", "running"), errors
    assert unfinished, "the shutdown must leave work for the next process"
    assert unfinished <= stored("waiting", "scheduled")

    with started(seed, url, "finish") as second:
        wait_for(
            lambda: noted("ready", second) and jobs.keys() <= numbers("done", first, second).keys(),
            describe=lambda: "".join(second.errors),
        )
        wait_for(lambda: calls <= entered().keys(), describe=lambda: "".join(second.errors))
        second.signal(signal.SIGTERM)
        errors_at_exit(second)

    # An interrupted enqueue or call is not confirmed, but may have taken effect. Nothing takes effect twice.
    assert {*numbers("done", first, second).values(), *entered().values()} == {1}
    assert not stored("failed")
