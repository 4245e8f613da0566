"""When many overdue timers fire together, the assignment to waiters is unspecified, but no job is lost."""

from collections import Counter
from random import Random

import pytest

from tests._scale import scaled

from ._harness import StoreHarness

GUESTS = ("ann", "bob", "cyd")
TUBES = (b"default", b"a", b"b")


@pytest.mark.parametrize("seed", range(scaled(2, 8)))
def test_invariants_hold_when_timers_fire_late(seed: int) -> None:
    random = Random(seed)
    harness = StoreHarness()
    harness.arrive(*GUESTS)
    served: Counter[str] = Counter()
    for _ in range(400):
        name, number = random.choice(GUESTS), random.randrange(1, harness.numbers.jobs + 2)
        guest, store = harness.guests[name], harness.store
        held = random.choice([number, *guest.reserved])
        if guest.is_waiting or guest.offer is not None:
            if random.random() < 0.2:
                store.remove_waiter(guest)
                harness.check()
        else:
            match random.randrange(12):
                case 0 | 1:
                    harness.say(name, b"put %d %d %d" % tuple(random.randrange(4) for _ in range(3)), b"")
                case 2:
                    for other in list(store.jobs)[::2]:  # few are left, so that some have to wait
                        harness.say(name, b"delete %d" % other)
                case 3 | 4:
                    harness.say(name, b"reserve")
                case 5:
                    store.add_waiter(guest, 1)
                    harness.check()
                case 6:
                    verbs = [b"watch ", b"watch ", b"use ", b"ignore "] if len(guest.watched) > 1 else [b"watch "]
                    harness.say(name, random.choice(verbs) + random.choice(TUBES))
                case 7:
                    harness.say(name, b"release %d %d %d" % (held, random.randrange(4), random.randrange(3)))
                case 8:
                    harness.say(name, random.choice([b"touch %d", b"bury %d 1", b"delete %d"]) % held)
                case 9:
                    harness.say(name, b"kick 2")
                case 10:
                    harness.say(name, b"pause-tube %b %d" % (random.choice(TUBES), random.randrange(4)))
                case _:
                    harness.leave(name)
                    harness.arrive(name)
        if random.random() < 0.3:
            harness.store.advance(harness.store.now + random.choice([0.5, 1, 3, 10]))
            harness.check()
        for told, job in harness.told():
            served["deadline" if job is None else "job"] += 1
            harness.store.remove_waiter(harness.guests[told])
        served["offer"] += len(harness.offered())
    assert min(served["job"], served["offer"]) > 0, served
    # Every job that is not buried or reserved again eventually becomes ready.
    for name in GUESTS:
        harness.leave(name)
    harness.store.advance(harness.store.now + 100)
    harness.check()
    assert {job.state for job in harness.store.jobs.values()} <= {"ready", "buried"}
