"""The workloads on which libraries are compared."""

from contextlib import suppress
from pathlib import Path

import attrs

from benchmarks._common._harness import CaseFailed, Sample
from benchmarks.jobs._deployment import ACK_TIME, Library, deploy


@attrs.frozen
class Stream:
    """Each of `processes` has `tasks` producers, which await each enqueue. Their jobs are `pause` seconds apart."""

    tasks: int = 1
    processes: int = 1
    pause: float = 0.0
    types: int = 1
    role: str = "producer"

    def __call__(self, library: Library, jobs: int) -> Sample:
        """Measure about `jobs` jobs while the worker runs."""
        with deploy(library, [self.role] * self.processes, self.types) as deployment:
            deployment.start(20 * self.tasks * self.processes * self.types, self.tasks)
            sample = deployment.measure(jobs, self.tasks, self.pause)
            latency = deployment.check(sample.n)
        return attrs.evolve(sample, extra={"latency_ms": latency * 1e3} if self.pause else {})


def of_kind(kind: str, library: Library, jobs: int) -> Sample:
    """Measure one producer's jobs of a `TENURE_BENCH_KIND`. The worker's children count once they have started."""
    with deploy(library.of_kind(kind)) as deployment:
        deployment.start(64, 16)
        worker, producer = deployment.watch.others
        for _ in range(5):
            family = _family(worker)
            deployment.watch.others = [*family, producer]
            sample = deployment.measure(jobs)
            if _family(worker) == family:
                deployment.check()
                return sample
    raise CaseFailed("the worker started or ended a child process during each measurement")


def bulk(kind: str, library: Library, jobs: int) -> Sample:
    """Measure one producer that enqueues jobs of a bulk `TENURE_BENCH_KIND`. No worker runs."""
    with deploy(library.of_kind(kind), ["sync"]) as deployment:
        deployment.ask_worker("install")
        deployment.watch.others = [each["pid"] for each in deployment.ask_producers("ready")]
        total = deployment.enqueue(20)
        with deployment.watch as watch:
            total += deployment.enqueue(jobs)
        if (stored := deployment.stored_jobs()) != total:
            raise CaseFailed(f"expected {total} jobs (got {stored})")
    return Sample(jobs, watch.wall, watch.cpu)


def _family(pid: int) -> set[int]:
    """Return a process and its descendants."""
    parents: dict[int, int] = {}
    for entry in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # It has exited.
            parents[int(entry.name)] = int((entry / "stat").read_bytes().rpartition(b")")[2].split()[1])
    family = {pid}
    while children := {child for child, parent in parents.items() if parent in family} - family:
        family |= children
    return family


@attrs.frozen
class Backlog:
    """The worker starts after `tasks` producers have enqueued everything, and only its work is measured."""

    tasks: int

    def __call__(self, library: Library, jobs: int) -> Sample:
        """Measure about `jobs` jobs."""
        with deploy(library) as deployment:
            deployment.watch.others = [deployment.ask_worker("install")["pid"]]
            jobs = deployment.enqueue(jobs, self.tasks)
            deployment.analyze()
            deployment.producers[0].close()
            with deployment.watch as watch:
                deployment.ask_worker("start")
                deployment.wait()
            deployment.check()
        return Sample(jobs, watch.wall - ACK_TIME, watch.cpu)
