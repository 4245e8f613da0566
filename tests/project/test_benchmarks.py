"""The benchmark harness, and the output keys of each benchmark command. No speed is asserted."""

from __future__ import annotations

import gc
import json
import shutil
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, NoReturn

import pytest
import trio

from benchmarks import _environments, postgres, start
from benchmarks._common._harness import Case, CaseFailed, Results, Sample, Stopwatch, interleave, trio_case
from benchmarks._common._processes import Worker, run_once
from benchmarks._common._results import FIGURES
from benchmarks._environments import PEERS, Peer
from benchmarks._peers._flow import FlowStats, Job
from benchmarks._peers._worker import Stopwatch as PeerStopwatch
from benchmarks.actors.__main__ import main
from benchmarks.channels import __main__ as channels
from benchmarks.channels._tables import AbsoluteRate
from benchmarks.entities import __main__ as entities
from benchmarks.jobs import __main__ as jobs
from benchmarks.leases import __main__ as leases, _loss
from benchmarks.leases._distribution import Distribution
from benchmarks.lifecycle.__main__ import FIGURES as RUNTIME_FIGURES, main as runtime_main
from benchmarks.links import __main__ as links, _cases
from benchmarks.metrics import __main__ as metrics
from benchmarks.page import __main__ as page
from benchmarks.savina import __main__ as savina
from benchmarks.tubes import __main__ as tubes, _cases as _tubes_cases
from benchmarks.tubes._clients import Client, cycles
from benchmarks.tubes._server import ServerProcess
from tests._missing import skip_or_fail
from tests._subprocess import ROOT, Child

FIGURE_KEYS = {
    "tell_vs_channel",
    "tell_built_vs_channel",
    "ask_inline_vs_channels",
    "ask_queued_vs_channels",
    "spawn_stop_vs_task",
    "bytes_per_idle_actor",
    "stop_10000_vs_tasks",
    "ask_inline_vs_beam",
    "ask_timeout_vs_beam",
    "ask_async_timeout_vs_beam",
    "ask_fail_after_vs_beam",
    "tell_vs_beam",
    "spawn_stop_vs_beam",
    "tell_vs_batched_channel",
    "aio_vs_plain_endpoint",
}


@pytest.fixture(autouse=True)
def frozen() -> Iterator[None]:
    """Refreeze the garbage collector, because the benchmark commands undo the freeze from conftest.py."""
    yield
    gc.freeze()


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

    def test_missing_interpreter_error_names_the_version(self) -> None:
        with pytest.raises(CaseFailed, match=r"3\.90"):
            _environments.interpreter((3, 90))


@pytest.fixture
def figures(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Callable[..., tuple[dict[str, object], str]]:
    def run(*options: str) -> tuple[dict[str, object], str]:
        target = tmp_path / "figures.json"
        assert main(["--quick", "--rounds", "1", "--scale", "0.005", "--json", str(target), *options]) == 0
        return json.loads(target.read_text()), capsys.readouterr().out

    return run


def test_the_command_gives_every_key(figures: Callable[..., tuple[dict[str, object], str]]) -> None:
    found, output = figures("--only", "raw,tenure,aio")
    assert set(found) == FIGURE_KEYS | {"peers", "environment", "cpu", "wall"}
    assert {figure.name for figure in FIGURES} == FIGURE_KEYS
    assert {key for key in FIGURE_KEYS if found[key] is None} == {key for key in FIGURE_KEYS if key.endswith("_beam")}
    assert found["peers"] == {}
    for name in FIGURE_KEYS:
        assert name in output


def test_only_option_leaves_other_results_empty(figures: Callable[..., tuple[dict[str, object], str]]) -> None:
    found, output = figures("--only", "raw")
    assert {found[key] for key in FIGURE_KEYS} == {None}
    assert "raw.channel_burst" in output


RUNTIME_KEYS = {
    "spawn_vs_nursery",
    "spawn_handle_vs_scope",
    "permit_vs_message",
    "queue_vs_channel",
    "metadata_vs_naive",
    "lane_vs_thread",
    "shutdown_10000_vs_tasks",
}
START_KEYS = {"import_vs_trio", "open_vs_trio", "help_vs_trio", "listen_vs_trio"}


def test_a_figure_for_every_key() -> None:
    assert {figure.name for figure in RUNTIME_FIGURES} == RUNTIME_KEYS
    assert {figure.name for figure in start.FIGURES} == START_KEYS


@pytest.mark.parametrize(
    ("command", "scale", "names"),
    [
        pytest.param(runtime_main, "0.005", RUNTIME_KEYS, id="runtime"),
        pytest.param(start.main, "0.1", START_KEYS, id="start"),
        pytest.param(
            metrics.main, "0.005", {"scrape_10000_vs_100", "page_10000_vs_100", "longest_pause"}, id="metrics"
        ),
    ],
)
def test_each_command_gives_every_key(
    command: Callable[[list[str]], int],
    scale: str,
    names: set[str],
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
) -> None:
    target = tmp_path / "figures.json"
    assert command(["--quick", "--rounds", "1", "--scale", scale, "--json", str(target)]) == 0
    found, output = json.loads(target.read_text()), capsys.readouterr().out
    assert set(found) == names | {"peers", "environment", "cpu", "wall"}
    for name in names:
        assert found[name] > 0
        assert name in output


def test_the_savina_workloads_complete_on_every_python_runtime(tmp_path: Path) -> None:
    target, only = tmp_path / "figures.json", ["*_vs_asyncio", "messaging_vs_trio", "spawning_vs_uvloop"]
    assert savina.main(["--quick", "--rounds", "1", "--scale", "0.02", "--json", str(target), "--only", *only]) == 0
    found = json.loads(target.read_text())
    assert all(found[name] > 0 for name in ("messaging_vs_asyncio", "ask_def_vs_asyncio", *only[1:]))


def test_result_can_be_based_on_wall_time() -> None:
    figure = next(figure for figure in RUNTIME_FIGURES if figure.name == "metadata_vs_naive")
    results = Results()
    results.samples = {figure.ours: [Sample(10, wall=1, cpu=1)], figure.theirs: [Sample(10, wall=30, cpu=2)]}
    assert figure.value(results) == 30
    assert figure.value(results, "cpu") == 2


EMBEDDED_KEYS = {
    "commit_vs_channel",
    "heard_vs_channel",
    "renewals_per_cadence",
    "bytes_per_handle",
    "loss_late_embedded",
    "takeover_embedded",
}
ETCD_KEYS = {"keepalive_vs_stock", "embedded_vs_stock", "loss_late_etcd", "takeover_etcd"}


@pytest.fixture
def lease_figures(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Callable[[], tuple[dict[str, Any], str]]:
    def run() -> tuple[dict[str, Any], str]:
        target = tmp_path / "figures.json"
        assert leases.main(["--quick", "--rounds", "1", "--scale", "0.005", "--json", str(target)]) == 0
        found = json.loads(target.read_text())
        assert set(found) == EMBEDDED_KEYS | ETCD_KEYS | {"peers", "environment", "cpu", "wall", "seconds"}
        return found, capsys.readouterr().out

    return run


@pytest.mark.slow
def test_the_command_for_leases_gives_every_key(lease_figures: Callable[[], tuple[dict[str, Any], str]]) -> None:
    found, output = lease_figures()
    left_out = found["environment"]["left_out"]
    if "etcd" in left_out:
        skip_or_fail(left_out["etcd"])
    assert left_out == {}
    assert [key for key in EMBEDDED_KEYS | ETCD_KEYS if found[key] is None] == []
    assert {"gateway.put", "etcd3py.put", "tenure.keepalive_etcd"} <= set(found["cpu"])
    assert set(found["seconds"]) == {"loss.embedded", "loss.etcd", "takeover.embedded", "takeover.etcd"}
    for name in EMBEDDED_KEYS | ETCD_KEYS | set(found["seconds"]):
        assert name in output


def test_without_an_etcd_its_figures_are_left_out_with_a_reason(
    lease_figures: Callable[[], tuple[dict[str, Any], str]], monkeypatch: pytest.MonkeyPatch
) -> None:
    def missing() -> NoReturn:
        raise CaseFailed("there is none here")

    monkeypatch.setattr(leases, "etcd", missing)
    found, output = lease_figures()
    assert {key for key in EMBEDDED_KEYS | ETCD_KEYS if found[key] is None} == ETCD_KEYS
    assert "skipped: etcd: there is none here" in output


def test_a_loss_that_is_announced_too_late_is_measured(monkeypatch: pytest.MonkeyPatch) -> None:
    assert _loss.embedded(20).late == 0
    monkeypatch.setattr("leases._keepalive._settings.RenewalTiming.margin", lambda pace, ttl: 0.75)
    assert _loss.embedded(20).late == 250


def test_distribution_reports_percentiles() -> None:
    spread = Distribution.of([Distribution(10, tuple(range(1, 51)), 2.0), Distribution(10, tuple(range(51, 101)), 1.0)])
    assert spread.figures() == {"ttl": 10, "count": 100, "p50": 50, "p99": 99, "max": 100, "ttls": 10, "late_ms": 2.0}


ONE_PROCESS_KEYS = {"embedded_1k_vs_channel", "embedded_1k_vs_queue"}
SERVER_KEYS = {
    "streams_batch_10",
    "streams_batch_100",
    "batch_100_vs_10",
    "messages_100b",
    "megabytes_1m",
    "fleet_silent",
    "fleet_failed",
    "handover_killed",
    "handover_closed",
}


@pytest.fixture
def channel_figures(tmp_path, capsys, monkeypatch) -> Callable[[], tuple[dict[str, Any], str]]:
    def require_installed(peer):
        if not peer.ready():
            raise CaseFailed("tests do not install packages")

    monkeypatch.setattr("benchmarks.channels._hiredis.ensure_environment", require_installed)

    def run() -> tuple[dict[str, Any], str]:
        target = tmp_path / "figures.json"
        assert channels.main(["--quick", "--rounds", "1", "--scale", "0.005", "--json", str(target)]) == 0
        found = json.loads(target.read_text())
        others = {"peers", "environment", "cpu", "wall", "seconds", "flows"}
        with_peers = {"sqlite_vs_huey", "sqlite_single_vs_huey", "streams_hiredis_cpu"}
        assert set(found) == ONE_PROCESS_KEYS | SERVER_KEYS | with_peers | others
        return found, capsys.readouterr().out

    return run


@pytest.mark.slow
def test_the_command_for_channels_gives_every_key(channel_figures: Callable[[], tuple[dict[str, Any], str]]) -> None:
    found, output = channel_figures()
    left_out = found["environment"]["left_out"]
    if "servers" in left_out:
        skip_or_fail(left_out["servers"])
    assert set(left_out) <= {"jetstream", "huey", "hiredis"}
    assert "etcd.1K.confirmed" in found["flows"]
    assert "hiredis" in left_out or found["streams_hiredis_cpu"] > 0
    assert [key for key in ONE_PROCESS_KEYS | SERVER_KEYS if found[key] is None] == []
    assert found["fleet_failed"] == 0
    assert {"etcd.1K.b10", "streams.1K.b10", "sqlite.1K.p16", "memory.7M.1.arrays"} <= set(found["flows"])
    assert found["flows"]["etcd.100B.alone"]["p50"] > 0
    for name in ONE_PROCESS_KEYS | SERVER_KEYS | set(found["flows"]) | set(found["seconds"]):
        assert name in output


def test_without_servers_channels_are_measured_in_one_process(
    channel_figures: Callable[[], tuple[dict[str, Any], str]], monkeypatch: pytest.MonkeyPatch
) -> None:
    def missing() -> NoReturn:
        raise CaseFailed("there is none here")

    monkeypatch.setattr(channels, "servers", missing)
    found, output = channel_figures()
    assert {key for key in ONE_PROCESS_KEYS | SERVER_KEYS if found[key] is None} == SERVER_KEYS
    assert "skipped: servers: there is none here" in output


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


TUBE_KEYS = {
    "sequential",
    "sequential_vs_echo",
    "pipelined_16",
    "clients_16x16",
    "four_processes",
    "synced_16",
    "synced_16_vs_disk",
    "bytes_per_job",
    "bytes_after_restart",
    "bytes_per_connection",
    "compaction_stall_ms",
    "clients_16",
    "idle_1000_vs_10",
}


@pytest.fixture
def tube_figures(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Callable[[], tuple[dict[str, Any], str]]:
    def run() -> tuple[dict[str, Any], str]:
        target = tmp_path / "figures.json"
        assert tubes.main(["--quick", "--rounds", "1", "--scale", "0.005", "--json", str(target)]) == 0
        found = json.loads(target.read_text())
        assert set(found) == TUBE_KEYS | {"peers", "environment", "cpu", "wall", "costs", "busy_clients"}
        return found, capsys.readouterr().out

    return run


@pytest.mark.slow
def test_the_command_for_tubes_gives_every_key(tube_figures: Callable[[], tuple[dict[str, Any], str]]) -> None:
    try:
        _tubes_cases.beanstalkd()
    except CaseFailed as missing:
        skip_or_fail(str(missing))
    found, output = tube_figures()
    assert found["environment"]["left_out"] == {}
    assert [key for key in TUBE_KEYS if found[key] is None] == []
    # At this scale, resident memory may not grow at all.
    assert [key for key in TUBE_KEYS if not key.startswith("bytes_") and not found[key] > 0] == []
    assert {"tenure4.watching", "beanstalkd.many_idle", "trio.sequential"} <= set(found["costs"])
    for name in TUBE_KEYS | set(found["costs"]):
        assert name in output


@pytest.mark.slow
def test_tube_benchmarks_run_without_beanstalkd(
    tube_figures: Callable[[], tuple[dict[str, Any], str]], monkeypatch: pytest.MonkeyPatch
) -> None:
    def missing() -> NoReturn:
        raise CaseFailed("there is none here")

    monkeypatch.setattr(_tubes_cases, "beanstalkd", missing)
    found, output = tube_figures()
    others = {"sequential_vs_echo", "four_processes", "synced_16_vs_disk", "idle_1000_vs_10"}
    others |= {"bytes_per_connection", "compaction_stall_ms"}
    assert {key for key in TUBE_KEYS if found[key] is not None} == others, found["environment"]["left_out"]
    assert "skipped: beanstalkd.sequential: there is none here" in output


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


LINK_KEYS = {"ask_1_vs_tcp", "ask_256_vs_tcp", "oneway_vs_plain_websocket", "bulk_p99_ratio", "ask_vs_xoscar"}


def test_the_command_for_links_gives_every_key(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    target = tmp_path / "figures.json"
    assert links.main(["--quick", "--rounds", "1", "--scale", "0.005", "--json", str(target)]) == 0
    found, output = json.loads(target.read_text()), capsys.readouterr().out
    assert set(found) == LINK_KEYS | {"peers", "environment", "cpu", "wall", "costs"}
    left_out = found["environment"]["left_out"]
    assert set(left_out) <= {"xoscar", "grpc"}
    assert {key for key in LINK_KEYS if not found[key]} == {"ask_vs_xoscar"} & {f"ask_vs_{name}" for name in left_out}
    ways = {"tenure", "tcp", "tcp_tasks", "websocket", "xoscar", "grpc"} - set(left_out)
    assert set(found["costs"]) == {f"{way}.{load}" for way in ways for load in _cases.LOADS}
    assert found["costs"]["tenure.ask_beside_1M"]["p99"] > 0
    for name in LINK_KEYS | set(found["costs"]):
        assert name in output


def test_the_command_for_entities_gives_every_key(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    target = tmp_path / "figures.json"
    assert entities.main(["--quick", "--rounds", "1", "--scale", "0.001", "--json", str(target)]) == 0
    found, output = json.loads(target.read_text()), capsys.readouterr().out
    left_out = found["environment"]["left_out"]
    for name in ("sqlite_256", "postgres_256", "hot_key", "single", "sqlite_256_ids", "read_256"):
        assert f"{name}_vs_casty" in output
        if name.partition("_")[0] not in left_out:
            assert found["cpu"][f"tenure.{name}"] > 0
            assert found[f"{name}_vs_casty"] or any(skipped.startswith("casty") for skipped in left_out)
    assert found["memory_10x_keys"] == found["peak_bytes"]["1000"] / found["peak_bytes"]["100"]
    assert 0 <= found["churn_gc_share"] < 1
    assert found["churn_gc_pause"] >= 0


def test_the_command_for_jobs_measures_the_selected_keys(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    target, keys = tmp_path / "figures.json", ["sqlite_latency_vs_huey", "postgres_1_vs_pgqueuer", "backlog_10x_cost"]
    assert jobs.main(["--quick", "--scale", "0.001", "--only", *keys, "--json", str(target)]) == 0
    found, output = json.loads(target.read_text()), capsys.readouterr().out
    left_out = found["environment"]["left_out"]
    assert all(key in output and key in found for key in keys)
    assert "sqlite_16_vs_huey" not in found
    assert found["backlog_10x_cost"] > 0
    assert found["latency_ms"]["sqlite.latency"] > 0
    assert "postgres" in left_out or found["cpu"]["postgres.1"] > 0
    assert found["sqlite_latency_vs_huey"] or any(name.startswith("huey") for name in left_out)


@pytest.mark.system
@pytest.mark.usefixtures("postgres")
def test_the_command_for_jobs_measures_each_driver(tmp_path: Path) -> None:
    arguments = "--quick", "--scale", "0.01", "--only", "connection_*", "--json", tmp_path / "figures.json"
    with Child("-m", "benchmarks.jobs", *arguments) as child:  # It configures Django.
        assert child.finish(300)[0] == 0
    found = json.loads(arguments[-1].read_text())
    assert [value > 0 for key, value in found.items() if key.startswith("connection_")] == [True] * 6


@pytest.mark.system
def test_the_command_for_jobs_measures_operators(tmp_path: Path) -> None:
    target = tmp_path / "figures.json"
    assert jobs.main(["--quick", "--scale", "0.002", "--only", "*_operate_*", "--json", str(target)]) == 0
    found = json.loads(target.read_text())
    figures = {key: value for key, value in found.items() if key.startswith("sqlite_operate_")}
    assert len(figures) > 5
    assert all(value > 0 for value in figures.values())


@pytest.mark.system
@pytest.mark.usefixtures("postgres")
def test_the_command_for_jobs_measures_scale_and_a_baseline(tmp_path: Path) -> None:
    target, baseline, imported = tmp_path / "figures.json", tmp_path / "baseline", tmp_path / "imported"
    shutil.copytree(ROOT / "actors", baseline / "actors", ignore=shutil.ignore_patterns("__pycache__"))
    with (baseline / "actors/app/__init__.py").open("a") as module:
        module.write(f"\nopen({str(imported)!r}, 'w').close()\n")
    keys = ["--only", "postgres_*_cost", "*_million_*", "sqlite_idle_300", "sqlite_sync_vs_baseline", "*_bulk_*"]
    keys += ["--skip", "*10x*", "*_operate_*"]
    assert jobs.main(["--quick", "--scale", "0.001", "--baseline", str(baseline), *keys, "--json", str(target)]) == 0
    found = json.loads(target.read_text())
    assert found["environment"]["left_out"] == {}
    assert imported.exists(), "the baseline's processes ran the code of this checkout"

    # With one round, each figure follows from the rates of its cases, whatever the machine's speed.
    cpu, wall, obstacles = found["cpu"], found["wall"], ("delayed", "unserved", "locked", "snapshot")
    kinds = {"process": "def", "unique": "plain", "lock": "plain", "one_lock": "plain"}
    expected = {
        "sqlite_sync_vs_baseline": cpu["sqlite.sync"] / cpu["baseline_sqlite.sync"],
        "sqlite_idle_300": 100 * wall["sqlite.idle_300"] / cpu["sqlite.idle_300"],
        "postgres_start_300_cost": wall["postgres.start_3"] / wall["postgres.start_300"],
    }
    for name in obstacles:
        expected[f"postgres_{name}_cost"] = cpu["postgres.behind_nothing"] / cpu[f"postgres.behind_{name}"]
    for kind in "one_lock", "limited":
        alone, after = (cpu[f"postgres.{kind}_behind_{name}"] for name in ("nothing", "snapshot"))
        expected[f"postgres_snapshot_{kind}_cost"] = alone / after
    for case in "sqlite.bulk_unique", "postgres.bulk_unique", "postgres.bulk_unique_connection":
        expected[f"{case.replace('.', '_')}_cost_vs_baseline"] = cpu[f"baseline_{case}"] / cpu[case]
    for name, plain in kinds.items():
        expected[f"postgres_{name}_cost"] = cpu[f"postgres.kind_{plain}"] / cpu[f"postgres.kind_{name}"]
    assert {key: found[key] for key in expected} == pytest.approx(expected)

    paced = {f"postgres_{name}_paced_cost" for name in obstacles}
    sizes = {"sqlite_million_megabytes", "postgres_million_megabytes"}
    figures = {key for key in found if key.startswith(jobs.STORES)}
    assert figures == {*expected, *paced, *sizes, "postgres_million_connections"}
    assert all(found[key] > 0 for key in paced)
    assert all(0.1 < found[key] < 100 for key in sizes), "a thousand jobs take a few megabytes"
    assert 1 <= found["postgres_million_connections"] <= 5


def test_the_command_for_the_page_gives_every_key(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    target = tmp_path / "figures.json"
    assert page.main(["--quick", "--rounds", "1", "--scale", "0.02", "--json", str(target)]) == 0
    found, output = json.loads(target.read_text()), capsys.readouterr().out
    keys = {"viewer_vs_nobody", "bytes_per_second"} | {name for _, name, _ in page.EXTRA_FIGURES}
    assert keys <= set(found)
    assert found["viewer_vs_nobody"] > 0
    assert found["bytes_per_second"] is not None
    assert all(name in output for name in keys)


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


def test_the_command_for_postgres_gives_every_key(tmp_path: Path) -> None:
    assert postgres.main(["--scale", "0.004", "--json", str(tmp_path / "postgres.json")]) == 0
    figures = json.loads((tmp_path / "postgres.json").read_text())
    assert figures.keys() == {"growth", "snapshot", "idle", "idle_pooled", "quick"}
    assert len(figures["growth"]["megabytes"]) == len(figures["snapshot"]["cpu_us_per_job"]) == 10
    assert figures["idle_pooled"]["latency_ms"] > 0
