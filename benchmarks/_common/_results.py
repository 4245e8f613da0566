"""Benchmark figures, their targets, and table and JSON output."""

import os
import platform
from collections.abc import Sequence
from importlib.metadata import version
from statistics import geometric_mean
from typing import Final, Literal

import attrs

from benchmarks._common._harness import Results, TimeSource
from benchmarks.actors._peer_cases import PeerBenchmark

Kind = Literal["rate", "cost", "bytes"]


@attrs.frozen
class Figure:
    """A named result, with a target unless it is only reported.

    Kind `rate` is the throughput ratio of `ours` to `theirs`, and `target` is a minimum. Kind `cost` is their time
    ratio and `bytes` is resident memory per item; for these, `target` is a maximum.
    """

    name: str
    description: str
    ours: str
    theirs: str
    target: float | None
    kind: Kind = "rate"
    by: TimeSource = "cpu"
    """The clock that is compared with the target. Use wall time for disk-bound cases."""

    def value(self, results: Results, by: TimeSource | None = None) -> float | None:
        """Return the median over all rounds, or None if either case did not run."""
        if self.kind == "bytes":
            return results.extra(self.ours, "bytes_each")
        taken = results.ratio if self.kind == "rate" else results.cost
        return taken(self.ours, self.theirs, by or self.by)

    def spread(self, results: Results) -> str:
        """Format the range over all rounds. Empty for memory figures."""
        rounds = results.ratios(self.ours, self.theirs, self.by)
        if not rounds or self.kind == "bytes":
            return ""
        ends = sorted(rounds if self.kind == "rate" else (1 / ratio for ratio in rounds))
        return f"{_short(ends[0])}..{_short(ends[-1])}"

    def met(self, value: float) -> bool:
        """Return whether `value` meets the target."""
        if self.target is None:
            return True
        return value >= self.target if self.kind == "rate" else value <= self.target

    @property
    def target_text(self) -> str:
        """The target, formatted for the table."""
        return "-" if self.target is None else f"{'>=' if self.kind == 'rate' else '<='} {self.target:g}"


@attrs.frozen
class Mean(Figure):
    """The geometric mean of the ratios of `workloads`. `ours` and `theirs` name runtimes."""

    workloads: Sequence[str] = ()

    def value(self, results: Results, by: TimeSource | None = None) -> float | None:
        """Return None unless all were measured."""
        pairs = ((f"{self.ours}.{name}", f"{self.theirs}.{name}") for name in self.workloads)
        ratios = [ratio for pair in pairs if (ratio := results.ratio(*pair, by or self.by))]
        return geometric_mean(ratios) if len(ratios) == len(self.workloads) else None


_RULE: Final = "-" * 118

FIGURES: Final = (
    Figure(
        "tell_vs_channel", "tell, messages built beforehand / memory channel", "tenure.tell", "raw.channel_burst", 6
    ),
    Figure(
        "tell_built_vs_channel",
        "tell, a message built for each / memory channel",
        "tenure.tell_built",
        "raw.channel_burst",
        2.5,
    ),
    Figure(
        "ask_inline_vs_channels",
        "ask an idle actor / two memory channels",
        "tenure.ask_inline",
        "raw.channel_pingpong",
        15,
    ),
    Figure(
        "ask_queued_vs_channels",
        "ask through the mailbox / two memory channels",
        "tenure.ask_queued",
        "raw.channel_pingpong",
        1.5,
    ),
    Figure(
        "spawn_stop_vs_task",
        "spawn and stop / a bare task with its scope",
        "tenure.spawn_stop",
        "raw.task_with_scope",
        0.6,
    ),
    Figure(
        "bytes_per_idle_actor",
        "resident memory of an idle actor among 10,000",
        "tenure.stop_idle",
        "",
        6 * 1024,
        "bytes",
    ),
    Figure(
        "stop_10000_vs_tasks",
        "time to stop 10,000 / to cancel 10,000 bare tasks",
        "tenure.stop_idle",
        "raw.cancel_idle",
        4,
        "cost",
    ),
    Figure("pool_300_vs_30", "send to a busy pool of 300 / of 30", "tenure.pool_300", "tenure.pool_30", 0.6),
    Figure("hub_1000_vs_100", "ask a hub that awaits 1,000 replies / 100", "tenure.hub_1000", "tenure.hub_100", 0.6),
    Figure("ask_inline_vs_beam", "ask an idle actor / gen_server:call", "tenure.ask_inline", "beam.call", 1),
    Figure(
        "ask_timeout_vs_beam", "ask with a timeout, def handler / gen_server:call", "tenure.ask_timeout", "beam.call", 1
    ),
    Figure(
        "ask_async_timeout_vs_beam",
        "ask with a timeout, async def handler / gen_server:call",
        "tenure.ask_async_timeout",
        "beam.call",
        0.1,
    ),
    Figure(
        "ask_fail_after_vs_beam",
        "ask under trio.fail_after, def handler / gen_server:call",
        "tenure.ask_fail_after",
        "beam.call",
        None,
    ),
    Figure("tell_vs_beam", "tell / gen_server:cast", "tenure.tell", "beam.cast", None),
    Figure("spawn_stop_vs_beam", "spawn and stop / a BEAM process", "tenure.spawn_stop", "beam.spawn_stop", None),
    Figure(
        "tell_vs_batched_channel", "tell / memory channel read in batches", "tenure.tell", "raw.channel_batched", None
    ),
    Figure("aio_vs_plain_endpoint", "FastAPI endpoint that asks an actor / a plain one", "aio.ask", "aio.plain", 0.8),
)


def document(
    results: Results,
    peers: Sequence[PeerBenchmark] = (),
    *,
    quick: bool,
    rounds: int,
    scale: float,
    left_out: dict[str, str],
    figures: Sequence[Figure] = FIGURES,
) -> dict[str, object]:
    """Build the JSON result.

    Figures use CPU time unless they specify otherwise. `cpu` and `wall` hold each case's operations per second. A
    skipped case gives None, with the reason under `environment`.
    """
    environment = {
        "python": platform.python_version(),
        "implementation": platform.python_implementation(),
        "trio": version("trio"),
        "platform": platform.platform(),
        "cpus": os.cpu_count(),
        "quick": quick,
        "rounds": rounds,
        "scale": scale,
        "left_out": {**left_out, **results.failed},
    }
    return {
        **{figure.name: figure.value(results) for figure in figures},
        "peers": {bench.peer.name: bench.figures(results) for bench in peers},
        "environment": environment,
        "cpu": {name: results.rate(name, "cpu") for name in results.samples},
        "wall": {name: results.rate(name, "wall") for name in results.samples},
    }


def table(
    results: Results, peers: Sequence[PeerBenchmark], left_out: dict[str, str], figures: Sequence[Figure] = FIGURES
) -> str:
    """Format the results for a terminal."""
    return "\n".join(
        [
            *_figure_lines(results, figures),
            "",
            *_peer_lines(results, peers),
            "",
            *_rate_lines(results),
            *_left_out(results, left_out),
        ]
    )


def _figure_lines(results: Results, figures: Sequence[Figure]) -> list[str]:
    lines = [f"{'figure':<36}{'value':>8}{'rounds':>16}{'by wall':>9}{'target':>9}         description", _RULE]
    for figure in figures:
        value = figure.value(results)
        wall = figure.value(results, "wall") if figure.kind != "bytes" else None
        wall = value if figure.by == "wall" else wall
        verdict = "" if value is None or figure.target is None else "met" if figure.met(value) else "MISSED"
        numbers = f"{_short(value):>8}{figure.spread(results):>16}{_short(wall):>9}{figure.target_text:>9}"
        lines.append(f"{figure.name:<36}{numbers}  {verdict:<7}{figure.description}")
    return lines


def _peer_lines(results: Results, peers: Sequence[PeerBenchmark]) -> list[str]:
    lines = [f"{'ours / theirs':<24}{'tell':>10}{'ask':>10}{'queued':>10}{'spawn':>10}  by", _RULE]
    for bench in peers:
        figures = bench.figures(results)
        row = "".join(f"{_short(figures[key]):>10}" for key in ("tell", "ask", "ask_queued", "spawn_stop"))
        about = f"{bench.worker.about.get('version', '?')} on Python {bench.worker.about.get('python', '?')}"
        lines.append(f"{bench.peer.name:<24}{row}  {bench.peer.by:<5}{about}")
    return lines if peers else []


def _rate_lines(results: Results) -> list[str]:
    lines = [f"{'case':<28}{'per CPU-s':>14}{'per s':>14}", _RULE]
    for name in sorted(results.samples):
        cpu, wall = results.rate(name, "cpu"), results.rate(name, "wall")
        lines.append(f"{name:<28}{_rate(cpu):>14}{_rate(wall):>14}")
    task = results.extra("raw.cancel_idle", "bytes_each")
    return lines + ([f"An idle bare task has {task:,.0f} bytes."] if task is not None else [])


def _left_out(results: Results, left_out: dict[str, str]) -> list[str]:
    return [f"skipped: {name}: {reason}" for name, reason in {**left_out, **results.failed}.items()]


def _short(value: object) -> str:
    if not isinstance(value, (int, float)):
        return "-"
    return f"{value:,.0f}" if value >= 1000 else f"{value:.3g}"


def _rate(value: float | None) -> str:
    return "-" if value is None else f"{value:,.0f}"
