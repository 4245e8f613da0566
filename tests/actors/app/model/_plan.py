"""What one seed asks for, and the records of what then happens."""

from math import ceil, inf
from random import Random

import attrs

DURATION = 60.0
"""Seconds of enqueues, deploys and faults."""
SNOOZE = 2.0
MAX_BACKOFF = 2.0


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
    Profile("silence", has_deploys=False, others=("partition", "pause")),
)


@attrs.frozen
class JobType:
    name: str
    retries: int
    is_def: bool
    limit: int | None = None
    """Its `global_concurrency`, except in the canary."""


@attrs.define(eq=False)
class Process:
    """One run of the app on a host. The time of something that did not happen is infinite."""

    name: str
    concurrency: dict[str, int]
    seen: float
    """The last time at which it was alive, to within `_rules.TICK`."""
    limits: dict[str, int | None] = attrs.Factory(dict)
    """The `global_concurrency` that it declares for each type."""
    launched: float = attrs.Factory(lambda self: self.seen, takes_self=True)
    ready: float = inf
    stopping: float = inf
    has_exited: bool = False
    has_died: bool = False
    contacts: list[float] = attrs.field(factory=list, repr=False)
    """When the store answered its probes, which run only if it can be paused or cut off."""


@attrs.define(eq=False)
class Attempt:
    job: Job = attrs.field(repr=False)
    process: Process
    number: int
    job_id: str
    start: float
    end: float = inf
    outcome: str = "interrupted"


@attrs.define(eq=False)
class Control:
    """A call of `cancel`, `pause` or `resume`, which is planned for the time `at`. It ends only if it succeeds."""

    at: float
    start: float = inf
    end: float = inf
    result: bool | None = None


@attrs.frozen
class Pause:
    type: JobType
    pause: Control
    resume: Control


@attrs.frozen
class Canary:
    """A worker that declares other limits, and stops for good."""

    at: float
    seconds: float
    limits: dict[str, int | None]


@attrs.define(eq=False)
class Job:
    number: int
    type: JobType
    at: float
    action: str
    """What follows `seconds` of work: "return", "raise", "exit", "give up", "snooze", or "kill" for a poison job."""
    seconds: float
    failures: float
    """The attempts that take the action. Later ones return."""
    priority: int
    delay: float
    not_before: float | None = None
    """Its `at`, which it has instead of a delay. It may be in the past, and jobs may share it."""
    cancel: Control | None = None
    """Its `at` is the seconds after the enqueue."""
    lock: str = ""
    unique: str = ""
    batch: int | None = None
    """The number of the first job in its call of `enqueue_many`."""

    enqueued: float = inf
    accepted: float = inf
    id: str | None = None
    is_rejected: bool = False
    attempts: list[Attempt] = attrs.Factory(list)
    failure: object = None
    """Its `DeadLetterInfo`, if it is stored as failed."""

    def __str__(self):
        attempts = [f"{a.number} in {a.process.name} {a.start:.2f}-{a.end:.2f} {a.outcome}" for a in self.attempts]
        keys = f"lock={self.lock!r}, unique={self.unique!r}"
        return f"job {self.number} ({self.action}, {self.type}, {keys}, due at {self.due:.2f}, attempts {attempts})"

    @property
    def due(self):
        return max(self.accepted + self.delay, self.not_before or 0)

    @property
    def earliest_due(self):
        return max(self.enqueued + self.delay, self.not_before or 0)


@attrs.frozen
class Plan:
    profile: Profile
    url: str
    hosts: int
    types: list[JobType]
    jobs: list[Job]
    """In the order of their enqueues."""
    pauses: list[Pause] = attrs.Factory(list)
    canary: Canary | None = None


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
    pauses, canary = [], None
    if random.random() < 0.7:
        types = _draw_options(random, types, jobs)
        pauses = [_draw_pause(random, each) for each in types if random.random() < 0.3]
        if url.startswith("postgresql") and random.random() < 0.6:
            limits = {each.name: random.choice([None, 1, 8]) for each in types}
            canary = Canary(random.uniform(0, DURATION / 3), random.uniform(1, 10), limits)
    for job in jobs:
        job.seconds = min(job.seconds, 20 if job.action == "return" else 1)
        if url.startswith("sqlite") and "clock_skew" in profile.outages:
            job.delay, job.not_before = 0, None  # The host's clock is the store's, so its steps move due times.
    if profile.has_poison:
        poison = random.choice(jobs)
        poison.type, poison.action, poison.failures = types[0], "kill", inf
        if types[0].limit == 1:  # It competes for its place with a backlog.
            poison.priority = 1
            for job in jobs:
                if job.type == types[0] and job.action == "return":
                    job.seconds = 20
    return Plan(profile, url, hosts, types, jobs, pauses, canary)


def _draw_pause(random, job_type):
    at = random.uniform(0, DURATION - 20)
    return Pause(job_type, Control(at), Control(at + random.uniform(1, 20)))


def _draw_options(random, types, jobs):
    """Give keys and times to some jobs, cancel some, and join some in batches. Return the types, with their limits."""
    limited = {each: attrs.evolve(each, limit=random.choice([None, None, 1, 3])) for each in types}
    for job in jobs:
        job.type = limited[job.type]
        if random.random() < 0.5:
            job.not_before, job.delay = random.choice([-60, *[ceil(job.at / 10 + 0.3) * 10] * 2]), 0
        if random.random() < 0.1:
            job.cancel = Control(random.choice([0, 0.5, 4]))
        job.lock, job.unique = random.choice(["", "", "a", "b"]), random.choice(["", "", "", "a", "a", "b"])
        if random.random() < 0.1:
            job.action, job.failures = "snooze", random.choice([1, 3])
    for first in random.sample(range(0, len(jobs), 5), 4):
        for job in jobs[first : first + random.randint(1, 5)]:
            job.batch, job.at = first, jobs[first].at
    return list(limited.values())
