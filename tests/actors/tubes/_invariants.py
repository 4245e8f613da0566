"""Invariants that hold for a job store between any two calls."""

from collections.abc import Collection, Sequence
from math import inf

from actors.tubes._job_store._job import URGENT, Job, rank
from actors.tubes._job_store._job_queues import SAFETY_MARGIN, SLACK
from actors.tubes._job_store._store import TubeStore
from actors.tubes._job_store._tube import ClientState, Tube


def check(store: TubeStore, guests: Collection[ClientState]) -> None:
    """Assert all invariants after `store.advance`. `guests` are the connected clients."""
    by_tube: dict[Tube, list[Job]] = {tube: [] for tube in store.tubes.values()}
    for number, job in store.jobs.items():
        assert number == job.id
        assert job.tube in by_tube, f"job {job.id} is in {job.tube!r}, which the store does not have"
        by_tube[job.tube].append(job)
    for name, tube in store.tubes.items():
        assert tube.name == name
        assert tube.is_wanted, f"{tube!r} is there, and nobody wants it"
        _check_jobs(store, tube, by_tube[tube])
        _check_references(tube, guests)
        _check_pause(store, tube)
    for guest in guests:
        _check_client(store, guest)
    _check_reservations(store, guests)
    _check_timers(store, guests)
    assert sum(tube.total for tube in by_tube) <= store.total_jobs


def _check_jobs(store: TubeStore, tube: Tube, jobs: Sequence[Job]) -> None:
    """Check that each job is in exactly the queue for its state, and is counted once."""
    states: dict[str, list[Job]] = {state: [] for state in ("ready", "offered", "reserved", "delayed", "buried")}
    for job in jobs:
        states[job.state].append(job)
        assert job.ttr > 0
    ready, offered, delayed, buried = (states[state] for state in ("ready", "offered", "delayed", "buried"))

    assert list(tube.ready) == sorted(rank(job) for job in ready)
    assert set(tube.offers) == {job.id for job in offered}
    assert list(tube.delayed) == sorted((job.due, job.id) for job in delayed)
    assert list(tube.buried) == [job.id for job in sorted(buried, key=lambda job: job.due)]
    assert all(job.due > store.now for job in delayed), "a delayed job should be ready"

    counted = (tube.jobs, tube.ready_jobs, tube.reserved, tube.delays)
    assert counted == (len(jobs), len(ready) + len(offered), len(states["reserved"]), len(delayed))
    assert tube.urgent == sum(job.priority < URGENT for job in [*ready, *offered])


def _check_references(tube: Tube, guests: Collection[ClientState]) -> None:
    """Check that clients and tubes refer to each other, and that no tube refers to a disconnected client."""
    assert tube.users == {guest for guest in guests if guest.used is tube}
    assert tube.watchers == {guest for guest in guests if tube in guest.watched}
    assert set(tube.waiting) == {guest for guest in tube.watchers if guest.is_waiting}
    for number, guest in tube.offers.items():
        assert guest in guests, f"job {number} is kept for a guest who has left"
        assert guest.offer is not None, f"job {number} is kept for a guest who does not know it"
        assert guest.offer.id == number


def _check_pause(store: TubeStore, tube: Tube) -> None:
    if tube.is_paused:
        assert tube.pause > 0
        assert tube.resumes > store.now, "the pause has ended"
    else:
        assert tube.pause == 0
        assert not (tube.waiting and tube.ready_jobs - len(tube.offers)), (
            f"a client waits although {tube!r} has ready jobs"
        )


def _check_client(store: TubeStore, guest: ClientState) -> None:
    for tube in {guest.used, *guest.watched} - {None}:
        assert tube is not None
        assert store.tubes.get(tube.name) is tube, f"{guest!r} refers to {tube!r}, which is gone"
    if guest.offer is not None:
        assert not guest.is_waiting, "a client with an offer is still waiting"
        assert guest.number
        assert guest.offer.state == "offered"
        assert guest.offer.tube.offers[guest.offer.id] is guest
    for job in guest.reserved.values():
        assert store.jobs.get(job.id) is job
        assert job.state == "reserved"
        assert job.due > store.now, "a job is still reserved after its TTR"
        assert (job.due, job.id) in guest.deadlines
        is_deadline_soon = job.due - SAFETY_MARGIN <= store.now
        assert not (is_deadline_soon and guest.is_waiting) or store.timers.next <= store.now, f"{guest!r} is not warned"
    assert _is_heap(guest.deadlines)
    assert len(guest.deadlines) <= 2 * len(guest.reserved) + SLACK + 1 or not guest.reserved


def _check_reservations(store: TubeStore, guests: Collection[ClientState]) -> None:
    held = [number for guest in guests for number in guest.reserved]
    assert len(held) == len(set(held)), "a job has two holders"
    assert set(held) == {job.id for job in store.jobs.values() if job.state == "reserved"}


def _check_timers(store: TubeStore, guests: Collection[ClientState]) -> None:
    """Check that every deadline has a timer that fires in time."""
    timers = store.timers
    entries = {(when, thing) for when, _, thing in timers._entries}
    needs: list[tuple[float, Tube | ClientState]] = []
    for tube in store.tubes.values():
        dues = [job.due for job in store.jobs.values() if job.tube is tube and job.state == "delayed"]
        needs.append((min(dues, default=inf), tube))
        needs.append((tube.resumes if tube.is_paused else inf, tube))
    for guest in guests:
        due = min((job.due for job in guest.reserved.values()), default=inf)
        needs.append((due - SAFETY_MARGIN if guest.is_waiting else due, guest))
    for when, thing in needs:
        if when < inf:
            assert thing.armed <= when, f"{thing!r} is looked at too late"
            assert (thing.armed, thing) in entries
            assert timers.next <= when


def _is_heap(heap: Sequence[tuple[float, int]]) -> bool:
    return all(heap[(at - 1) // 2] <= heap[at] for at in range(1, len(heap)))
