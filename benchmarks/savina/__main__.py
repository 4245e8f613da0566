"""`python -m benchmarks.savina [--quick] [--json FILE]`: actor workloads against queues, Pykka and Erlang.

Every figure is a ratio of cases that ran interleaved, the median over at least five rounds. See `README.md`.
"""

import sys
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from functools import partial
from importlib.util import find_spec
from typing import Final

from benchmarks._common import _command
from benchmarks._common._harness import Case, CaseFailed, Sample, Stopwatch
from benchmarks._common._results import Figure, Mean
from benchmarks._environments import PEERS, ensure_environment
from benchmarks.actors import _beam
from benchmarks.savina import _runtimes
from benchmarks.savina._kinds import as_function, with_async_handlers
from benchmarks.savina._workloads import ONE_SENDER, WORKLOADS, Workload

SPAWNING: Final = ("fork_join_create", "skynet", "binary_tree")
NOT_IN_MEAN: Final = ("ask_def",)
"""An inline ask has no counterpart in the peers, and would raise the mean by a tenth."""
MESSAGING: Final = tuple(name for name in WORKLOADS if name not in (*SPAWNING, *NOT_IN_MEAN))
ON_ERLANG: Final = {"ping_pong": 1_000_000, "thread_ring": 1_000_000, "skynet": 111_100}
"""The workloads of `beam.erl`, with their operations."""
KINDS: Final = {"": None, "_async": with_async_handlers, "_function": as_function}
"""The conversion for each kind of actor, by the suffix of its figures. The workloads mostly have `def` handlers."""
RUNTIMES: Final = {
    **{f"tenure{kind}": partial(_runtimes.on_tenure, convert=convert) for kind, convert in KINDS.items()},
    **{name: getattr(_runtimes, f"on_{name}") for name in ("trio", "asyncio", "uvloop", "pykka")},
}
TARGETS: Final = {"messaging": 1.1, "spawning": 0.22, "ping_pong": 2, "thread_ring": 2, "many_to_one": 0.6}
"""Against asyncio."""


def _figures(peer: str) -> list[Figure]:
    def target(name: str) -> float | None:
        return TARGETS.get(name) if peer == "asyncio" else None

    def mean(name: str, kind: str, workloads: Sequence[str]) -> Figure:
        text = f"geometric mean of {len(workloads)}"
        return Mean(f"{name}{kind}_vs_{peer}", text, f"tenure{kind}", peer, target(name + kind), workloads=workloads)

    def single(name: str, kind: str = "") -> Figure:
        return Figure(f"{name}{kind}_vs_{peer}", "", f"tenure{kind}.{name}", f"{peer}.{name}", target(name + kind))

    if peer == "erlang":
        return [single(name) for name in ON_ERLANG]
    return [
        *(mean("messaging", kind, MESSAGING) for kind in KINDS),
        # A class actor is spawned in the same way, whatever its handlers are.
        *(mean("spawning", kind, SPAWNING) for kind in ("", "_function")),
        *(single(name) for name in WORKLOADS),
        *(single("many_to_one", kind) for kind in ("_async", "_function")),
    ]


FIGURES: Final = (
    *(each for peer in ("asyncio", "uvloop", "trio", "pykka", "erlang") for each in _figures(peer)),
    *(
        Figure(
            f"many_to_one{kind}_cost",
            "a message from 50 senders / from one",
            f"tenure{kind}.many_to_one",
            f"tenure{kind}.one_to_one",
            2,
            "cost",
        )
        for kind in KINDS
    ),
)


def _sample(runtime: Callable[[Workload, int], int], run: Workload, size: int) -> Sample:
    with Stopwatch() as watch:
        operations = runtime(run, max(size, 10))  # `bank` needs several accounts.
    return Sample(operations, watch.wall, watch.cpu)


def _cases(stack: ExitStack, runtime: str, *, quick: bool) -> list[Case]:
    """Raises `CaseFailed` if the peer is not installed."""
    if runtime == "erlang":
        node = stack.enter_context(_beam.running())
        return [Case(f"erlang.{name}", name, n, partial(node.run, name)) for name, n in ON_ERLANG.items()]
    if runtime == "pykka":  # It is pure Python, so this interpreter can import it from its environment.
        peer = next(each for each in PEERS if each.name == runtime)
        if not quick:
            ensure_environment(peer)
        sys.path += map(str, peer.folder.glob("lib/*/site-packages"))
    if not runtime.startswith("tenure") and find_spec(runtime) is None:
        raise CaseFailed("it is not installed")
    return [
        Case(f"{runtime}.{name}", name, size, partial(_sample, RUNTIMES[runtime], run))
        for name, (run, size) in (WORKLOADS | ONE_SENDER).items()
    ]


def main(argv: Sequence[str] | None = None) -> int:
    """Run the benchmark and report the results. Returns 0 even if a target is missed."""
    parser = _command.parser("savina", "Measure actor workloads.", "smaller cases, and no peer is installed")
    options, figures = _command.parse_figures(parser, argv, FIGURES)
    wanted = {
        f"{runtime}.{name}" if name else runtime
        for each in figures
        for runtime in (each.ours, each.theirs)
        for name in (each.workloads if isinstance(each, Mean) else [""])
    }
    with ExitStack() as stack:
        cases: list[Case] = []
        for runtime in sorted({name.partition(".")[0] for name in wanted}):
            try:
                cases += [case for case in _cases(stack, runtime, quick=options.quick) if case.name in wanted]
            except CaseFailed as failure:
                _command.progress(f"skipped: {runtime}: {failure}")
        return _command.measure(options, cases, figures)


if __name__ == "__main__":
    sys.exit(main())
