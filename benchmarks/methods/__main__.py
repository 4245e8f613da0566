"""`python -m benchmarks.methods [--quick] [--json FILE]`: streaming, concurrent and batched methods.

Every figure is a ratio of CPU times of two cases that ran interleaved. See `README.md`.
"""

import sys
from collections.abc import Sequence
from functools import partial
from typing import Final

from benchmarks._common import _command
from benchmarks._common._harness import Case
from benchmarks._common._results import Figure
from benchmarks.actors._peer_cases import benches
from benchmarks.everyday._use import Side, sample
from benchmarks.methods import _plain, _tenure
from benchmarks.methods._tenure import Service

#: The name of each case, with its size and its implementation. The word after the dot is its family.
_CASES: Final[dict[str, tuple[int, Side]]] = {
    "tenure.awaiting": (40_000, _tenure.items(Service.awaiting)),
    "tenure.awaiting_10x": (400_000, _tenure.items(Service.awaiting)),
    "aio.awaiting": (20_000, _tenure.items_on_asyncio(Service.awaiting)),
    "plain.awaiting": (40_000, _plain.items(awaits=True)),
    "tenure.ready": (100_000, _tenure.items(Service.ready)),
    "aio.ready": (50_000, _tenure.items_on_asyncio(Service.ready)),
    "plain.ready": (100_000, _plain.items(awaits=False)),
    "tenure.demand": (40_000, _tenure.items(Service.on_demand)),
    "aio.demand": (20_000, _tenure.items_on_asyncio(Service.on_demand)),
    "ask.demand": (40_000, _tenure.asks(Service.echo)),
    "tenure.child": (20_000, _tenure.items(Service.far_ahead, in_child=True)),
    "demand.child": (2_000, _tenure.items(Service.on_demand, in_child=True)),
    "ask.child": (2_000, _tenure.asks(Service.echo, in_child=True)),
    "tenure.concurrent": (20_000, _tenure.callers(Service.fetch, 100)),
    "tenure.concurrent_10x": (20_000, _tenure.callers(Service.fetch, 1_000)),
    "plain.concurrent": (20_000, _plain.concurrent(100)),
    "tenure.single": (10_000, _tenure.asks(Service.fetch)),
    "plain.single": (10_000, _plain.concurrent(1)),
    "tenure.batched": (40_000, _tenure.callers(Service.embed, 100)),
    "tenure.batched_10x": (40_000, _tenure.callers(Service.embed, 1_000)),
    "plain.batched": (40_000, _plain.batched(100)),
    "tenure.streams": (20_000, _tenure.streams(10)),
    "tenure.streams_10x": (20_000, _tenure.streams(100)),
}
_XOSCAR_CASES: Final = {"ready": 5_000, "child": 1_000}

FIGURES: Final = (
    Figure("item_vs_asyncio", "item, ahead=16, generator awaits / a queue", "tenure.awaiting", "plain.awaiting", 0.6),
    Figure("ready_item_vs_asyncio", "item, ahead=16, always ready / a queue", "tenure.ready", "plain.ready", None),
    Figure("aio_item_vs_asyncio", "the first, read on asyncio", "aio.awaiting", "plain.awaiting", None),
    Figure("aio_ready_item_vs_asyncio", "the second, read on asyncio", "aio.ready", "plain.ready", None),
    Figure("demand_vs_ask", "time of an item on demand / an ask", "tenure.demand", "ask.demand", 1.5, "cost"),
    Figure("aio_demand_vs_ask", "the same, read on asyncio", "aio.demand", "ask.demand", None, "cost"),
    Figure("child_demand_vs_ask", "the same, from a child process", "demand.child", "ask.child", 1.5, "cost"),
    Figure("item_vs_xoscar", "item, ahead=16 / xoscar", "tenure.ready", "xoscar.ready", 3),
    Figure("child_item_vs_xoscar", "item from a child, ahead=64 / xoscar", "tenure.child", "xoscar.child", 10),
    Figure("call_vs_asyncio", "concurrent call, 100 callers / workers", "tenure.concurrent", "plain.concurrent", 0.3),
    Figure("single_call_vs_asyncio", "concurrent call, 1 caller / workers", "tenure.single", "plain.single", None),
    Figure("batched_vs_asyncio", "batched ask, 100 callers / a queue", "tenure.batched", "plain.batched", 0.5),
    *(
        Figure(f"{name}_10x", f"time for each, with ten times the {what}", f"{case}_10x", case, 1.25, "cost")
        for name, what, case in (
            ("items", "items", "tenure.awaiting"),
            ("streams", "open streams", "tenure.streams"),
            ("callers", "concurrent callers", "tenure.concurrent"),
            ("batched", "callers of a batch", "tenure.batched"),
        )
    ),
)


def main(argv: Sequence[str] | None = None) -> int:
    """Run the benchmark and report the results. Returns 0 even if a target is missed."""
    parser = _command.parser("methods", "Measure streaming, concurrent and batched methods.")
    options, figures = _command.parse_figures(parser, argv, FIGURES)
    wanted = {name for figure in figures for name in (figure.ours, figure.theirs)}
    cases = [Case(name, _family(name), size, partial(sample, side)) for name, (size, side) in _CASES.items()]
    peers, left_out = {name.partition(".")[0] for name in wanted}, dict[str, str]()
    with benches(peers, quick=options.quick, left_out=left_out, progress=_command.progress) as found:
        for bench in found:
            for name, size in _XOSCAR_CASES.items():
                cases.append(Case(f"xoscar.{name}", name, size, partial(bench.worker.run, f"stream_{name}"), True))
        for peer, reason in left_out.items():
            _command.progress(f"{peer} is left out: {reason}")
        return _command.measure(options, [case for case in cases if case.name in wanted], figures)


def _family(name: str) -> str:
    return name.partition(".")[2].removesuffix("_10x")


if __name__ == "__main__":
    sys.exit(main())
