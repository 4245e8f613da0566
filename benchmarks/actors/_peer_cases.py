"""Run the actor cases on other frameworks, each in its own process and environment."""

import contextlib
import functools
import os
from collections.abc import Callable, Collection, Generator

import attrs

from benchmarks._common._harness import Case, CaseFailed, Results, TimeSource
from benchmarks._common._processes import Worker
from benchmarks._environments import PEERS, Peer, ensure_environment

#: (result key, Tenure's case, the peer's case)
ROWS = (
    ("tell", "tenure.tell", "tell"),
    ("ask", "tenure.ask_inline", "ask"),
    ("ask_queued", "tenure.ask_queued", "ask"),
    ("spawn_stop", "tenure.spawn_stop", "spawn_stop"),
)
_CASES = ("tell", "ask", "spawn_stop")


@attrs.frozen
class PeerBenchmark:
    """A peer and the worker process that runs its script."""

    peer: Peer
    worker: Worker

    def cases(self) -> list[Case]:
        """Return the peer's cases, in the same families as Tenure's."""
        return [
            Case(f"{self.peer.name}.{name}", name, self.peer.n[name], functools.partial(self.worker.run, name), True)
            for name in _CASES
        ]

    def figures(self, results: Results) -> dict[str, object]:
        """Return Tenure's rate relative to the peer's, by its headline clock, CPU time and wall time.

        Unavailable values, such as the CPU time of a multiprocess peer, are None.
        """
        both: dict[TimeSource, dict[str, float | None]] = {
            "cpu": self._ratios(results, "cpu"),
            "wall": self._ratios(results, "wall"),
        }
        return {**both[self.peer.by], "by": self.peer.by, "cpu": both["cpu"], "wall": both["wall"], **self.worker.about}

    def _ratios(self, results: Results, by: TimeSource) -> dict[str, float | None]:
        return {key: results.ratio(ours, f"{self.peer.name}.{theirs}", by) for key, ours, theirs in ROWS}


@contextlib.contextmanager
def benches(
    wanted: Collection[str], *, quick: bool, left_out: dict[str, str], progress: Callable[[str], None]
) -> Generator[list[PeerBenchmark]]:
    """Yield the selected peers, creating missing environments unless `quick` is set.

    Reasons for skipping a peer go into `left_out`. Workers start on first use and stop when the block exits.
    """
    with contextlib.ExitStack() as stack:
        found: list[PeerBenchmark] = []
        for peer in PEERS:
            if peer.name not in wanted:
                continue
            try:
                _prepare(peer, quick, progress)
            except CaseFailed as failure:
                left_out[peer.name] = str(failure)
                continue
            worker = Worker(peer.command(), env={**os.environ, **peer.variables})
            found.append(PeerBenchmark(peer, stack.enter_context(worker)))
        yield found


def _prepare(peer: Peer, quick: bool, progress: Callable[[str], None]) -> None:
    if quick and peer.costly:
        raise CaseFailed("too slow for --quick: it starts a process for every actor")
    if quick and not peer.ready():
        raise CaseFailed("no environment yet; a run without --quick creates it")
    if not peer.ready():
        progress(f"creating an environment for {peer.name}")
    ensure_environment(peer)
