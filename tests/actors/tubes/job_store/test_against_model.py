"""Stateful property tests of the store and executor against the reference model."""

from collections.abc import Callable, Sequence
from inspect import signature
from random import Random

import pytest
from hypothesis import settings, strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, precondition, rule

from actors.tubes._job_store._job import ID_BITS, ID_MASK
from tests._scale import scaled

from ._harness import MemoryJournal, StoreHarness
from ._model import Model

GUESTS = ("ann", "bob", "cyd", "dan")
MOMENT = 2.0**-12
"""Seconds that pass before each step, so that deadlines differ."""

guests = st.sampled_from(GUESTS)
tubes = st.sampled_from([b"default", b"a", b"b"])
priorities = st.sampled_from([0, 1, 1, 1023, 1024, 2**32 - 1])
delays = st.sampled_from([0, 0, 0, 1, 2, 5])
which = st.integers(0, 11)


class Machine(RuleBasedStateMachine):
    def __init__(self) -> None:
        super().__init__()
        self.journal = MemoryJournal()
        self.harness = StoreHarness(self.journal)
        self.model = Model()

    @initialize(jobs=st.lists(st.tuples(tubes, priorities, delays, st.booleans()), min_size=4, max_size=12))
    def begin(self, jobs: list[tuple[bytes, int, int, bool]]) -> None:
        """Create some ready and buried jobs, and clients that watch all tubes."""
        self.everybody_comes()
        for tube, priority, delay, is_buried in jobs:
            self.use("ann", tube)
            self.put("ann", priority, delay, 1, b"")
            if is_buried:
                line = b"reserve-job %d" % self.model.last_id
                self.do("ann", line, lambda: self.model.reserve_job("ann", self.model.last_id))
                line = b"bury %d %d" % (self.model.last_id, priority)
                self.do("ann", line, lambda priority=priority: self.model.bury("ann", self.model.last_id, priority))

    def everybody_comes(self) -> None:
        for name in GUESTS:
            self.harness.arrive(name)
            self.model.arrive(name)
            if name != "dan":
                self.watch(name, b"b")
                self.watch(name, b"a")

    # -- comparing store and model

    def tick(self) -> None:
        self.harness.pass_time(MOMENT)
        self.model.pass_time(self.harness.store.now)
        self.compare()

    def compare(self) -> None:
        """Compare notifications and job states with the model."""
        told = self.harness.told()
        assert told == self.model.told
        assert self.harness.offered() == self.model.offered
        self.model.told.clear()
        self.model.offered.clear()
        for guest, _ in told:
            if self.model.guests[guest].is_elsewhere:  # its session queries all owners again
                self.harness.store.remove_waiter(self.harness.guests[guest])
                self.model.remove_waiter(guest)
        assert set(self.harness.store.tubes) == set(self.model.tubes)
        assert {job.id: job.state for job in self.model.jobs} == {
            number: job.state for number, job in self.harness.store.jobs.items()
        }

    def do(self, guest: str, line: bytes, expected: Callable[[], bytes | None], body: bytes | None = None) -> None:
        """Run one command on the store and the model. Clients that wait or have an offer send nothing."""
        self.tick()
        if guest in self.model.waiting or self.model.offer(guest):
            return
        assert self.harness.say(guest, line, body) == expected()
        self.compare()

    def number(self, which: int, *states: str, guest: str = "") -> int:
        """Choose a job ID: usually a suitable one, sometimes an unsuitable or unknown one."""
        if which == 0:
            return self.model.last_id + 1
        fitting = [job.id for job in self.model.jobs if job.state in states and (not guest or job.guest == guest)]
        known = fitting if which > 2 and fitting else [job.id for job in self.model.jobs]
        return known[which % len(known)] if known else which

    # -- commands

    @rule(guest=guests, priority=priorities, delay=delays, ttr=st.integers(0, 5), body=st.binary(max_size=3))
    def put(self, guest: str, priority: int, delay: int, ttr: int, body: bytes) -> None:
        line = b"put %d %d %d" % (priority, delay, ttr)
        self.do(guest, line, lambda: self.model.put(guest, priority, delay, ttr, body), body)

    @rule(guest=guests, timeout=st.sampled_from([None, 0, 0, 5]))
    def reserve(self, guest: str, timeout: int | None) -> None:
        line = b"reserve" if timeout is None else b"reserve-with-timeout %d" % timeout
        self.do(guest, line, lambda: self.model.reserve(guest, timeout))

    @rule(guest=guests, which=which)
    def reserve_job(self, guest: str, which: int) -> None:
        number = self.number(which, "ready", "offered", "delayed", "buried")
        self.do(guest, b"reserve-job %d" % number, lambda: self.model.reserve_job(guest, number))

    @rule(guest=guests, which=which)
    def delete(self, guest: str, which: int) -> None:
        number = self.number(which, "ready", "offered", "delayed", "buried", "reserved")
        self.do(guest, b"delete %d" % number, lambda: self.model.delete(guest, number))

    @rule(guest=guests)
    def finish_what_is_ready(self, guest: str) -> None:
        """Remove ready jobs so that reserves block."""
        for number in [job.id for job in self.model.jobs if job.state == "ready"]:
            self.do(guest, b"delete %d" % number, lambda number=number: self.model.delete(guest, number))

    @rule(guest=guests, which=which, priority=priorities, delay=delays)
    def release(self, guest: str, which: int, priority: int, delay: int) -> None:
        number = self.number(which, "reserved", guest=guest)
        line = b"release %d %d %d" % (number, priority, delay)
        self.do(guest, line, lambda: self.model.release(guest, number, priority, delay))

    @rule(guest=guests, which=which, priority=priorities)
    def bury(self, guest: str, which: int, priority: int) -> None:
        number = self.number(which, "reserved", guest=guest)
        self.do(guest, b"bury %d %d" % (number, priority), lambda: self.model.bury(guest, number, priority))

    @rule(guest=guests, which=which)
    def touch(self, guest: str, which: int) -> None:
        number = self.number(which, "reserved", guest=guest)
        self.do(guest, b"touch %d" % number, lambda: self.model.touch(guest, number))

    @rule(guest=guests, bound=st.sampled_from([0, 1, 2, 100]))
    def kick(self, guest: str, bound: int) -> None:
        self.do(guest, b"kick %d" % bound, lambda: self.model.kick(guest, bound))

    @rule(guest=guests, which=which)
    def kick_job(self, guest: str, which: int) -> None:
        number = self.number(which, "buried", "delayed")
        self.do(guest, b"kick-job %d" % number, lambda: self.model.kick_job(guest, number))

    @rule(guest=guests, which=which)
    def look_at_a_job(self, guest: str, which: int) -> None:
        number = self.number(which, "ready", "offered", "delayed", "buried", "reserved")
        self.do(guest, b"peek %d" % number, lambda: self.model.peek(guest, number))
        self.do(guest, b"stats-job %d" % number, lambda: self.model.stats_job(guest, number))

    @rule(guest=guests, tube=tubes)
    def look_at_tubes(self, guest: str, tube: bytes) -> None:
        for state in ("ready", "delayed", "buried"):
            self.do(guest, f"peek-{state}".encode(), lambda state=state: self.model.peek_first(guest, state))
        self.do(guest, b"stats-tube " + tube, lambda: self.model.stats_tube(guest, tube))

    @rule(guest=guests, tube=tubes)
    def use(self, guest: str, tube: bytes) -> None:
        self.do(guest, b"use " + tube, lambda: self.model.use(guest, tube))

    @rule(guest=guests, tube=tubes)
    def watch(self, guest: str, tube: bytes) -> None:
        self.do(guest, b"watch " + tube, lambda: self.model.watch(guest, tube))

    @rule(guest=guests, tube=tubes)
    def ignore(self, guest: str, tube: bytes) -> None:
        self.do(guest, b"ignore " + tube, lambda: self.model.ignore(guest, tube))

    @rule(guest=guests, tube=tubes, seconds=st.sampled_from([0, 0, 1, 3, 9]))
    def pause(self, guest: str, tube: bytes, seconds: int) -> None:
        self.do(guest, b"pause-tube %b %d" % (tube, seconds), lambda: self.model.pause(guest, tube, seconds))

    # -- session operations

    @rule(guest=guests)
    def leave_and_come_back(self, guest: str) -> None:
        self.tick()
        self.harness.leave(guest)
        self.model.leave(guest)
        self.compare()
        self.harness.arrive(guest)
        self.model.arrive(guest)
        self.watch(guest, b"a")

    @rule(guest=guests)
    def cancel_wait(self, guest: str) -> None:
        """Cancel a wait, as after a timeout or a job from another owner."""
        self.tick()
        waits = guest in self.model.waiting or self.model.offer(guest) is not None
        assert self.harness.store.remove_waiter(self.harness.guests[guest]) == waits
        self.model.remove_waiter(guest)
        self.harness.check()
        self.compare()

    @rule(guest=guests)
    def add_waiter(self, guest: str) -> None:
        self.cancel_wait(guest)
        if self.model.soonest(guest) - 1 > self.model.now:  # otherwise DEADLINE_SOON is immediate
            self.harness.store.add_waiter(self.harness.guests[guest], 1)
            self.model.add_waiter(guest)
            self.harness.check()
            self.compare()

    @rule(guest=guests, wants_offer=st.booleans(), is_late=st.booleans())
    def claim(self, guest: str, wants_offer: bool, is_late: bool) -> None:
        """Claim the offered job, the best job or a job that is gone."""
        self.tick()
        best = self.harness.store.best(self.harness.guests[guest])
        expected = self.model.best(guest)
        assert best == (None if expected is None else expected.priority << ID_BITS | expected.id)
        offer = self.model.offer(guest)
        if offer is not None and wants_offer:
            best = offer.priority << ID_BITS | offer.id
        if best is None:
            return
        if is_late:
            best += 1
        job = self.harness.store.claim(self.harness.guests[guest], best)
        claimed = self.model.claim(guest, (best >> ID_BITS, best & ID_MASK))
        assert (job and job.id) == (claimed and claimed.id)
        if job is not None:
            self.harness.store.remove_waiter(self.harness.guests[guest])
        self.harness.check()
        self.compare()

    # -- time, and the journal

    @rule(seconds=st.sampled_from([0.5, 1, 2, 10]))
    def sleep(self, seconds: float) -> None:
        """Advance the clock, without waiters if simultaneous events would make the result ambiguous."""
        dues = [when for when, _, _ in self.model.events() if when <= self.model.now + seconds]
        if len(set(dues)) < len(dues):
            self.nobody_waits()
        self.harness.pass_time(seconds)
        self.model.pass_time(self.harness.store.now)
        self.compare()

    @rule(seconds=st.sampled_from([1.5, 4, 60]))
    def oversleep(self, seconds: float) -> None:
        """Fire all overdue timers in one step."""
        self.nobody_waits()
        now = self.harness.store.now + seconds
        self.harness.store.advance(now)
        self.harness.check()
        self.model.pass_time(now)
        self.compare()

    def nobody_waits(self) -> None:
        for guest in list(self.model.waiting):
            self.cancel_wait(guest)

    @rule(is_full=st.booleans())
    def fill(self, is_full: bool) -> None:
        self.journal.is_full = self.model.is_full = is_full

    @precondition(lambda self: self.model.jobs)
    @rule()
    def restart(self) -> None:
        """Restore from the journal, with no clients."""
        self.model.restart(self.harness.store.now + MOMENT)
        self.harness.open(self.model.now)
        for job in self.model.jobs:
            kept = self.harness.store.jobs[job.id]
            assert (job.priority, job.delay, job.ttr, job.body) == (kept.priority, kept.delay, kept.ttr, kept.body)
            assert (job.buries, job.releases, job.kicks, job.created) == (
                kept.buries,
                kept.releases,
                kept.kicks,
                kept.created,
            )
            # These counters are logged only with the next change.
            assert job.reserves >= kept.reserves
            assert job.timeouts >= kept.timeouts
            job.reserves, job.timeouts = kept.reserves, kept.timeouts
        self.compare()
        self.everybody_comes()


TestAgainstModel = Machine.TestCase
TestAgainstModel.settings = settings(stateful_step_count=40, max_examples=scaled(5, 25))


# -- long random sequences

# Hypothesis generates and shrinks short sequences. Cases with many workers and timeouts need long ones.
OFTEN = {
    "put": 6, "reserve": 12, "delete": 5, "release": 3, "bury": 2, "touch": 4, "kick": 2, "look_at_a_job": 1,
    "look_at_tubes": 1, "use": 1, "watch": 1, "ignore": 1, "pause": 2, "finish_what_is_ready": 2, "cancel_wait": 1,
    "add_waiter": 3,
    "claim": 3, "sleep": 5, "oversleep": 0.2, "leave_and_come_back": 0.5, "reserve_job": 1, "kick_job": 1,
    "restart": 0.2, "fill": 0.3,
}  # fmt: skip
CHOICES: dict[str, Sequence[object]] = {
    "guest": GUESTS, "tube": (b"default", b"a", b"b"), "priority": (0, 1, 1, 1023, 1024), "delay": (0, 0, 0, 1, 2, 5),
    "ttr": range(6), "body": (b"", b"x"), "timeout": (None, None, 0, 5), "which": range(12), "bound": (0, 1, 2, 100),
    "seconds": (0, 0.5, 1, 2, 3), "wants_offer": (True, False), "is_late": (True, False, False),
    "is_full": (True, False, False, False),
}  # fmt: skip


@pytest.mark.parametrize("seed", range(scaled(3, 20)))
def test_long_random_command_sequences(seed: int) -> None:
    random = Random(seed)
    machine = Machine()
    machine.begin([])
    for name in random.choices(list(OFTEN), list(OFTEN.values()), k=500):
        step = getattr(machine, name)
        chosen = {parameter: random.choice(CHOICES[parameter]) for parameter in signature(step).parameters}
        if name == "pause":
            chosen["seconds"] = int(chosen["seconds"])
        step(**chosen)
