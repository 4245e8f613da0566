"""What one seed asks for, and the records of what then happens."""

from __future__ import annotations

from math import inf
from random import Random

import attrs

DURATION = 60.0
"""Seconds of enqueues, deploys and faults."""


@attrs.frozen
class Profile:
    """`deaths` are faults that end a process, and `outages` keep all processes from the store for a while."""

    name: str
    has_deploys: bool = True
    has_poison: bool = False
    deaths: tuple[str, ...] = ()
    outages: tuple[str, ...] = ()
    others: tuple[str, ...] = ()


_DEATHS, _OUTAGES = ("kill", "crash"), ("store_outage", "lost_replies", "latency", "reset", "clock_skew")
PROFILES = (
    Profile("everything", True, True, _DEATHS, _OUTAGES, ("partition", "one_way_partition", "pause")),
    Profile("outages", has_deploys=False, outages=_OUTAGES),
    Profile("poison", has_poison=True),
    Profile("kills", deaths=_DEATHS),
    Profile("deploys"),
)


@attrs.frozen
class JobType:
    name: str
    retries: int
    is_def: bool


@attrs.define(eq=False)
class Process:
    """One run of the app on a host. The time of something that did not happen is infinite."""

    name: str
    concurrency: dict[str, int]
    seen: float
    """The last time at which it was alive, to within `_rules.TICK`."""
    ready: float = inf
    stopping: float = inf
    has_exited: bool = False
    has_died: bool = False


@attrs.define(eq=False)
class Attempt:
    job: Job = attrs.field(repr=False)
    process: Process
    number: int
    start: float
    end: float = inf
    outcome: str = "interrupted"


@attrs.define(eq=False)
class Job:
    number: int
    type: JobType
    at: float
    action: str
    """What follows `seconds` of work: "return", "raise", "exit", "give up", or "kill" for a poison job."""
    seconds: float
    failures: float
    """The attempts that take the action. Later ones return."""
    priority: int
    delay: float

    enqueued: float = inf
    accepted: float = inf
    id: str | None = None
    is_rejected: bool = False
    attempts: list[Attempt] = attrs.Factory(list)
    failure: object = None
    """Its `DeadLetterInfo`, if it is stored as failed."""

    def __str__(self):
        attempts = [f"{a.number} in {a.process.name} {a.start:.2f}-{a.end:.2f} {a.outcome}" for a in self.attempts]
        return f"job {self.number} ({self.action}, {self.type}, due at {self.due:.2f}, attempts {attempts})"

    @property
    def due(self):
        return self.accepted + self.delay


@attrs.frozen
class Plan:
    profile: Profile
    url: str
    hosts: int
    types: list[JobType]
    jobs: list[Job]
    """In the order of their enqueues."""


def draw_plan(seed):
    """Return the plan of a seed. A simulated SQLite file belongs to one host."""
    random, profile = Random(seed), PROFILES[seed % len(PROFILES)]
    url, hosts = random.choice([("sqlite:shop.db", 1), *(("postgresql://store/shop", n) for n in (1, 2, 3, 4))])
    # At most two types need threads, so the limit for those is never reached.
    types = [JobType(f"type_{n}", random.randint(0, 9), n in (1, 2)) for n in range(random.randint(1, 5))]
    bursts = [random.uniform(0, DURATION) for _ in range(3)]
    times = sorted(random.choice([random.uniform(0, DURATION), random.choice(bursts)]) for _ in range(60))
    jobs = [
        Job(
            number,
            random.choice(types),
            at,
            action=random.choice(["return"] * 9 + ["raise", "raise", "exit", "give up"]),
            seconds=random.choice([0, 0, 0, 0.05, 1, 3, 20]),
            failures=random.choice([1, 2, inf]),
            priority=random.choice([0, 0, 0, 1, -1]),
            delay=random.choice([0, 0, 0, 0, 5]),
        )
        for number, at in enumerate(times)
    ]
    for job in jobs:
        job.seconds = min(job.seconds, 20 if job.action == "return" else 1)
    if profile.has_poison:
        poison = random.choice(jobs)
        poison.type, poison.action, poison.failures = types[0], "kill", inf
    return Plan(profile, url, hosts, types, jobs)
