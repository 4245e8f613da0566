"""Conformance rows A117 and A118 at full size, on real etcd and Redis. The test suite runs smaller versions."""

from benchmarks._common._harness import interleave
from benchmarks.channels._cases import fleet, large_cases, sizes_of
from benchmarks.channels._servers import servers
from benchmarks.channels._tables import flow_lines, flows
from benchmarks.channels._traffic import WorkerPool


def soak_full_size(say):
    """Raise AssertionError if a message is missing or repeated, a call fails, or a member of A117 makes no progress."""
    with servers() as running, WorkerPool() as crew:
        (sample,) = _run([fleet(running, crew, producers=160, seconds=30)]).samples["fleet"]
        assert sample.extra["silent"] == 0, f"{sample.extra['silent']} members made no progress"
        say(f"A117 passed: 160 producers and 8 consumers moved {sample.n} messages")
        results = _run(large_cases(running, crew, quick=False))
        say("\n".join(flow_lines(flows(results, sizes_of(list(results.samples))))))
        say("A118 passed")


def _run(cases):
    results = interleave(cases, 1)
    assert not results.failed, results.failed
    for name, (sample,) in results.samples.items():
        assert sample.extra["failed"] == sample.extra["twice"] == 0, (name, sample.extra)
    return results
