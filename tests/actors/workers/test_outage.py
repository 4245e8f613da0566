"""The rules of `pause_on`, on a model of a worker and its queue with random settings."""

import heapq
from dataclasses import dataclass, field
from itertools import count
from math import inf
from random import Random

import pytest

from actors._workers._outage import MAX_REMEMBERED, Outage
from actors.tubes._worker import MAX_COUNTED, OwnFailures

SEEDS = range(25)


@dataclass(eq=False)
class Job:
    arrives: float = 0.0
    is_bad: bool = False
    priority: int = 0
    failures: int = 0
    done_at: float = inf


@dataclass
class Model:
    """With `keeps_place`, a job returns to its old place, as in a tube. Otherwise it goes behind the others."""

    concurrency: int
    keeps_place: bool
    time_to_fail: float
    time_to_succeed: float
    start_gap: float
    failing_calls: list[float] = field(default_factory=list)
    deferrals: int = 0

    @classmethod
    def draw(cls, random, **fixed):
        concurrency = random.choice([1, 2, 8, 30, 100])
        settings = {
            "concurrency": concurrency,
            "keeps_place": random.random() < 0.5,
            "time_to_fail": random.choice([0, 0.01, 0.5, min(3 * concurrency, 30)]),
            "time_to_succeed": random.choice([0, 0.01, 0.2]),
            "start_gap": random.choice([0, 0, 0.1, 1]),
        }
        return cls(**settings | fixed)

    def run(self, jobs, outages=(), until=inf, attempts=10):
        outage, order, ready, now, next_start = Outage(self.start_gap), count(), [], 0.0, 0.0
        later = sorted((job.arrives, next(order), job) for job in jobs)
        running = []
        while (later or ready or running) and now <= until:
            while later and later[0][0] <= now:
                _, place, job = heapq.heappop(later)
                heapq.heappush(ready, (-job.priority, place if self.keeps_place else next(order), job))
            may_take_at = max(next_start, outage.take_at) if ready and len(running) < self.concurrency else inf
            if may_take_at <= now:
                _, place, job = heapq.heappop(ready)
                if (delay := outage.admit(str(id(job)), now)) is not None:
                    assert delay >= 1
                    self.deferrals += 1
                    heapq.heappush(later, (now + delay, place, job))
                    continue
                fails = job.is_bad or any(start <= now < end for start, end in outages)
                self.failing_calls += [now] * fails
                end = now + (self.time_to_fail if fails else self.time_to_succeed)
                heapq.heappush(running, (end, outage.begin(), place, job, fails))
                next_start = now + self.start_gap
            elif running and running[0][0] <= now:
                _, number, place, job, fails = heapq.heappop(running)
                if not fails:
                    outage.succeeded(str(id(job)), number)
                    job.done_at = now
                    continue
                if (delay := outage.failed(str(id(job)), number, now)) is None:
                    job.failures, delay = job.failures + 1, 2.0**job.failures
                if job.failures < attempts:
                    heapq.heappush(later, (now + delay, place, job))
            else:
                now = min(may_take_at, *(events[0][0] if events else inf for events in (later, running)))


def traffic(random, until):
    backlog = [0.0] * random.choice([1, 4, 60, 400, 3000])
    arrivals = [random.uniform(0, until) for _ in range(random.choice([0, 10, 100, 1000]))]
    return [Job(at, priority=random.choice([0, 0, 1, 2])) for at in backlog + arrivals]


@pytest.mark.parametrize("seed", SEEDS)
def test_an_outage_uses_no_attempt_and_costs_at_most_200_calls_in_any_15_minutes(seed):
    random = Random(seed)
    model, length = Model.draw(random), random.choice([900, 900, 3600])
    jobs = traffic(random, length)
    model.run(jobs, [(0, length)], attempts=1)
    calls = model.failing_calls
    assert all(later - earlier >= 900 for earlier, later in zip(calls, calls[200:], strict=False))
    assert not any(job.failures for job in jobs)
    work = len(jobs) * max(model.start_gap, model.time_to_succeed / model.concurrency)
    assert max(job.done_at for job in jobs) <= length + 90 + work
    assert model.deferrals <= 20 * length


@pytest.mark.parametrize("seed", SEEDS)
def test_100_bad_jobs_at_the_head_delay_the_healthy_ones_by_at_most_ten_minutes_and_others_in_proportion(seed):
    random = Random(seed)
    model, size, priority = Model.draw(random), random.choice([100, 100, 100, 20, 130, 400]), random.choice([0, 5])
    bad = [Job(is_bad=True, priority=priority) for _ in range(size)]
    healthy = [Job() for _ in range(random.choice([1, 3, 50]))]
    more_bad = [Job(random.uniform(1, 600), is_bad=True) for _ in range(random.choice([0, 200]))]
    delay = 600 if size == 100 else size * (6 + 2 * model.start_gap)  # Urgent retries use starts too.
    limit = delay + len(healthy) * max(model.start_gap, model.time_to_succeed)
    model.run(bad + healthy + more_bad, until=limit)
    assert max(job.done_at for job in healthy) <= limit


@pytest.mark.parametrize("start_gap", [2, 3, 4.5])
def test_a_rate_limit_does_not_slow_the_probes_unless_its_starts_are_scarce(start_gap):
    healthy = [Job() for _ in range(10)]
    Model(8, False, 0.01, 0.01, start_gap).run([*(Job(is_bad=True) for _ in range(100)), *healthy], until=600)
    assert all(job.done_at <= 600 for job in healthy)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_second_outage_uses_no_attempt_however_soon_it_follows(seed):
    random = Random(seed)
    model, jobs, gap = Model.draw(random), traffic(random, 600), random.choice([1, 10, 35, 70])
    model.run(jobs, [(0, 300), (300 + gap, 700)], attempts=1)
    assert all(job.done_at < inf for job in jobs)


@pytest.mark.parametrize("seed", SEEDS)
def test_bad_jobs_end_while_others_succeed(seed):
    random = Random(seed)
    model = Model.draw(random)
    bad = [
        Job(random.uniform(0, 5), is_bad=True, priority=random.choice([0, 1])) for _ in range(random.choice([1, 30]))
    ]
    healthy = [Job(at) for at in range(60, 3600, 45)]
    model.run(bad + healthy, until=3700, attempts=5)
    assert {job.failures for job in bad} == {5}
    assert max(job.done_at - job.arrives for job in healthy) <= 180


@pytest.mark.parametrize("seed", SEEDS)
def test_urgent_bad_jobs_do_not_take_every_probe_from_a_job_that_an_outage_has_failed(seed):
    random = Random(seed)
    model, size = Model.draw(random, start_gap=random.choice([0, 10])), random.choice([1, 2, 10])
    healthy = Job()
    model.run([*(Job(is_bad=True, priority=1) for _ in range(size)), healthy], [(0, 600)], until=3000)
    assert healthy.done_at <= 600 + 2 * 35 * (size + 1)


def test_a_stream_of_new_bad_jobs_does_not_take_every_probe():
    healthy = Job()
    jobs = [healthy, *(Job(at, is_bad=True) for at in range(10, 1000, 10))]
    Model(1, False, 0, 0, 0).run(jobs, [(0, 9)], until=1000)
    assert healthy.done_at <= 400


def test_the_success_of_a_job_from_before_the_first_error_ends_no_pause():
    outage = Outage()
    slow = outage.begin()
    for job in "abcde":
        assert not outage.is_paused
        outage.failed(job, outage.begin(), 0)
    outage.succeeded("slow", slow)
    assert outage.is_paused
    assert (outage.admit("f", 0.5), outage.admit("f", 1)) == (0, None)
    outage.succeeded("f", outage.begin())
    assert not outage.is_paused


@pytest.mark.parametrize(("others", "delay"), [(MAX_REMEMBERED - 1, None), (MAX_REMEMBERED, 1)])
def test_the_oldest_failed_job_is_forgotten(others, delay):
    outage = Outage()
    for job in ["bad", "bad", *map(str, range(others))]:
        outage.failed(job, outage.begin(), 0)
        outage.succeeded("healthy", outage.begin())
    assert outage.failed("bad", outage.begin(), 0) == delay


def test_a_tube_worker_that_cannot_count_all_failures_goes_by_the_server():
    failures = OwnFailures(keep=100)
    assert {failures.add(job, delivery=7, now=0) for job in range(MAX_COUNTED)} == {1}
    assert failures.add(MAX_COUNTED, delivery=7, now=1) == 7
    assert failures.add(5, delivery=8, now=1) == 2
    assert failures.add(MAX_COUNTED, delivery=8, now=100) == 1
