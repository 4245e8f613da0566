"""The benchmark harness. No speed is asserted, and `make bench ARGS=--quick` checks the commands."""

import socket
import subprocess
import sys
from pathlib import Path

import pytest
import trio

from benchmarks import _environments
from benchmarks._common._harness import Case, CaseFailed, Results, Sample, Stopwatch, interleave, trio_case
from benchmarks._common._processes import Worker, run_once
from benchmarks._environments import PEERS, Peer
from benchmarks._peers._flow import FlowStats, Job
from benchmarks._peers._worker import Stopwatch as PeerStopwatch
from benchmarks.channels._tables import AbsoluteRate
from benchmarks.leases import _loss
from benchmarks.leases._distribution import Distribution
from benchmarks.lifecycle.__main__ import FIGURES as RUNTIME_FIGURES
from benchmarks.tubes._clients import Client, cycles
from benchmarks.tubes._server import ServerProcess


def logged(log: list[str], name: str, family: str, **options: bool) -> Case:
    def run(n: int) -> Sample:
        log.append(f"{name}:{n}")
        return Sample(n, wall=n * 2.0, cpu=n * 1.0)

    return Case(name, family, 100, run, **options)


class TestInterleaving:
    def test_every_case_runs_once_a_round_next_to_its_family(self) -> None:
        log: list[str] = []
        cases = [logged(log, name, name[0]) for name in ("a1", "b1", "a2", "b2", "a3")]
        results = interleave(cases, 5, seed=1)
        counted = [entry.partition(":")[0] for entry in log[len(cases) :]]
        rounds = [counted[start : start + 5] for start in range(0, len(counted), 5)]
        assert len(rounds) == 5
        for names in rounds:
            assert sorted(names[:3]) == ["a1", "a2", "a3"]
            assert sorted(names[3:]) == ["b1", "b2"]
        assert {len(samples) for samples in results.samples.values()} == {5}

    def test_the_order_is_shuffled_by_the_seed(self) -> None:
        def order(seed: int) -> list[str]:
            log: list[str] = []
            interleave([logged(log, name, "f") for name in "abcde"], 2, seed=seed)
            return log

        first = order(1)
        assert first == order(1)
        assert first != order(2)

    def test_warm_up_is_a_tenth_and_not_counted(self) -> None:
        log: list[str] = []
        results = interleave([logged(log, "a", "f")], 2, scale=0.5)
        assert log == ["a:5", "a:50", "a:50"]
        assert len(results.samples["a"]) == 2

    def test_a_fixed_case_keeps_its_size_and_has_no_warm_up(self) -> None:
        log: list[str] = []
        interleave([logged(log, "a", "f", fixed=True)], 2, scale=0.5)
        assert log == ["a:100", "a:100"]

    def test_an_optional_case_that_fails_is_left_out_of_all_rounds_with_its_reason(self) -> None:
        calls = 0

        def run(n: int) -> Sample:
            nonlocal calls
            calls += 1
            if calls == 3:
                raise CaseFailed("the peer is gone")
            return Sample(n, 1.0, 1.0)

        log: list[str] = []
        results = interleave([Case("p", "f", 1, run, optional=True), logged(log, "a", "f")], 5)
        assert results.failed == {"p": "the peer is gone"}
        assert "p" not in results.samples
        assert calls == 3
        assert len(results.samples["a"]) == 5

    def test_a_case_that_is_not_optional_ends_the_run(self) -> None:
        def run(n: int) -> Sample:
            raise CaseFailed("no")

        with pytest.raises(CaseFailed):
            interleave([Case("a", "f", 1, run)], 1)


class TestRatios:
    def results(self, ours: list[float], theirs: list[float]) -> Results:
        results = Results()
        results.samples = {
            "ours": [Sample(10, wall=2 * seconds, cpu=seconds) for seconds in ours],
            "theirs": [Sample(10, wall=seconds, cpu=seconds) for seconds in theirs],
        }
        return results

    def test_the_ratio_is_taken_inside_a_round_before_the_median(self) -> None:
        results = self.results([1, 10, 100], [2, 20, 900])  # a machine that grows slower
        assert results.ratios("ours", "theirs") == [2, 2, 9]
        assert results.ratio("ours", "theirs") == 2

    def test_ratio_can_use_wall_time(self) -> None:
        assert self.results([1, 1, 1], [2, 2, 2]).ratio("ours", "theirs", "wall") == 1

    def test_cost_is_the_inverse_ratio(self) -> None:
        assert self.results([6, 6, 6], [2, 2, 2]).cost("ours", "theirs") == 3

    def test_different_sizes_are_compared_by_rate(self) -> None:
        results = Results()
        results.samples = {"ours": [Sample(100, 1, 1)], "theirs": [Sample(10, 1, 1)]}
        assert results.ratio("ours", "theirs") == 10

    def test_missing_case_has_no_ratio(self) -> None:
        results = self.results([1], [1])
        assert results.ratio("ours", "nobody") is None
        assert results.cost("ours", "nobody") is None
        assert results.rate("nobody", "cpu") is None
        assert results.extra("ours", "bytes_each") is None

    def test_time_over_several_processes_has_no_cpu_ratio(self) -> None:
        results = self.results([1], [1])
        results.samples["theirs"] = [Sample(10, 5, None)]
        assert results.ratio("ours", "theirs", "cpu") is None
        assert results.ratio("ours", "theirs", "wall") == 2.5


class TestCases:
    def test_trio_benchmark_times_only_the_measured_block(self) -> None:
        async def body(watch: Stopwatch, n: int) -> int:
            await trio.sleep(0.02)
            with watch:
                await trio.lowlevel.checkpoint()
            return n + 1

        sample = trio_case("a", "f", 10, body).run(10)
        assert sample.n == 11
        assert 0 < sample.wall < 0.02

    @pytest.mark.parametrize(("by", "rate"), [("cpu", 10.0), ("wall", 5.0)])
    def test_a_rate_is_operations_a_second(self, by: str, rate: float) -> None:
        assert Sample(20, wall=4.0, cpu=2.0).rate("cpu" if by == "cpu" else "wall") == rate


ECHO = """
import json, sys
for line in iter(sys.stdin.readline, ""):
    case, n = line.split()
    if case == "die":
        sys.exit(3)
    if case == "hang":
        import time; time.sleep(60)
    answer = {"error": "unknown"} if case == "bad" else {"n": int(n), "wall": 0.5, "cpu": None, "version": "7"}
    print("no json" if case == "noise" else json.dumps(answer), flush=True)
"""


class TestWorkers:
    def worker(self) -> Worker:
        return Worker([sys.executable, "-c", ECHO])

    def test_one_worker_process_serves_all_cases(self) -> None:
        with self.worker() as worker:
            assert worker.run("tell", 3) == Sample(3, 0.5, None)
            assert worker.run("ask", 4).n == 4
            assert worker.about == {"version": "7"}

    @pytest.mark.parametrize(
        ("case", "within", "description"),
        [("bad", 20, "unknown"), ("die", 20, "ended"), ("noise", 20, "JSON"), ("hang", 0.5, "time limit")],
    )
    def test_worker_failure_fails_the_case_and_replaces_the_process(
        self, case: str, within: float, description: str
    ) -> None:
        with self.worker() as worker:
            with pytest.raises(CaseFailed, match=description):
                worker.run(case, 1, within=within)
            assert worker.run("tell", 1).n == 1

    def test_missing_command_fails_the_case(self) -> None:
        with Worker(["/nonexistent/python"]) as worker, pytest.raises(CaseFailed):
            worker.run("tell", 1)

    def test_failed_run_reports_stderr(self) -> None:
        with pytest.raises(CaseFailed, match="oh dear"):
            run_once([sys.executable, "-c", "raise SystemExit('oh dear')"], within=20)
        assert run_once([sys.executable, "-c", "print('{\"a\": 1}')"], within=20) == {"a": 1}


class TestEnvironments:
    def test_each_peer_has_its_script_and_sizes(self) -> None:
        for peer in PEERS:
            assert (_environments.SCRIPTS / peer.script).exists()
            assert set(peer.n) == {"tell", "ask", "spawn_stop"}

    def test_environment_is_ready_only_with_the_current_pin(
        self, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        monkeypatch.setattr(_environments, "CACHE", tmp_path)
        peer = Peer("other", "other_peer.py", "other>=1,<2")
        assert not peer.ready()
        peer.python.parent.mkdir(parents=True)
        peer.python.touch()
        assert not peer.ready()
        (peer.folder / "requirement.txt").write_text("other>=0,<1")
        assert not peer.ready()
        (peer.folder / "requirement.txt").write_text("other>=1,<2")
        assert peer.ready()


def test_result_can_be_based_on_wall_time() -> None:
    figure = next(figure for figure in RUNTIME_FIGURES if figure.name == "metadata_vs_naive")
    results = Results()
    results.samples = {figure.ours: [Sample(10, wall=1, cpu=1)], figure.theirs: [Sample(10, wall=30, cpu=2)]}
    assert figure.value(results) == 30
    assert figure.value(results, "cpu") == 2


def test_a_loss_that_is_announced_too_late_is_measured(monkeypatch: pytest.MonkeyPatch) -> None:
    assert _loss.embedded(20).late == 0
    monkeypatch.setattr("leases._keepalive._settings.RenewalTiming.margin", lambda pace, ttl: 0.75)
    assert _loss.embedded(20).late == 250


def test_distribution_reports_percentiles() -> None:
    spread = Distribution.of([Distribution(10, tuple(range(1, 51)), 2.0), Distribution(10, tuple(range(51, 101)), 1.0)])
    assert spread.figures() == {"ttl": 10, "count": 100, "p50": 50, "p99": 99, "max": 100, "ttls": 10, "late_ms": 2.0}


def test_each_member_puts_its_part_of_the_messages() -> None:
    job = Job("producer", "a", size=100, batch=10, members=4)
    assert list(job.batches({"n": 100})) == [10, 10, 5]
    assert [len(body) for body in job.bodies(2)] == [100, 100]


def test_idle_member_is_reported() -> None:
    stats = FlowStats(3)
    stats.put(0, 10, since=stats.first - 1)
    stats.got(2, [b"x"], stamped=False)
    answer = stats.answer()
    assert (answer["n"], answer["silent"], answer["failed"]) == (11, 1, 0)
    assert answer["p99"] >= 1


def test_absolute_rate_is_scaled_by_its_unit() -> None:
    results = Results()
    results.samples = {"a": [Sample(500, wall=2.0, cpu=1.0)]}
    figure = AbsoluteRate("a_rate", "", "a", target=300, unit=0.5)
    assert figure.value(results) == 500
    assert figure.met(500)
    assert not figure.met(299)
    assert figure.value(Results()) is None


def test_server_start_failure_reports_stderr() -> None:
    with pytest.raises(CaseFailed, match="status is 3: oh dear"):
        ServerProcess([sys.executable, "-c", "import sys; print('oh dear', file=sys.stderr); sys.exit(3)"])


def test_unexpected_reply_fails_the_case() -> None:
    ours, theirs = socket.socketpair()
    with ours, theirs:
        client = Client(ours)
        client.begin(cycles(1, 1))
        for answer in (b"INSERTED 7\r\n", b"RESERVED 7 1\r", b"\nx\r\n"):
            theirs.sendall(answer)
            assert client.advance()
        theirs.sendall(b"NOT_FOUND\r\n")
        with pytest.raises(CaseFailed, match="NOT_FOUND"):
            client.advance()
        assert theirs.recv(1000).endswith(b"reserve\r\ndelete 7\r\n")


def test_cpu_time_includes_listed_processes() -> None:
    busy = "import sys, time\nsys.stdin.readline()\nsince = time.process_time()\n"
    busy += "while time.process_time() < since + 0.1: pass\nprint(flush=True)"
    with subprocess.Popen([sys.executable, "-c", busy], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as other:
        assert other.stdin is not None
        assert other.stdout is not None
        watch = PeerStopwatch()
        watch.others = [other.pid]
        with watch:
            other.stdin.write(b"\n")
            other.stdin.flush()
            other.stdout.readline()
    assert watch.cpu >= 0.1
