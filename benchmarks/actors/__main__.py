"""`python -m benchmarks.actors [--quick] [--json FILE]`: the actor model against raw Trio, its peers and the BEAM.

Every figure is a ratio of two cases that ran interleaved, the median over at least five rounds. See `README.md`.
"""

import contextlib
import sys
from collections.abc import Sequence

from benchmarks._common import _command, _idle, _trio_baseline
from benchmarks._common._harness import Case, CaseFailed, interleave
from benchmarks._common._results import FIGURES, document, table
from benchmarks._environments import PEERS
from benchmarks.actors import _aio, _beam, _cases, _fan_out, _per_key
from benchmarks.actors._peer_cases import benches

_PARTS = ("raw", "tenure", "keys", "churn", "peers", "beam", "aio")


def main(argv: Sequence[str] | None = None) -> int:
    """Run the benchmark and report the results. Returns 0 even if a target is missed."""
    parser = _command.parser(
        "actors", "Measure the actor model.", "smaller cases, and only the peers that have an environment"
    )
    parser.add_argument("--only", metavar="PARTS", help=f"comma-separated: {', '.join(_PARTS)} or peer names")
    options = parser.parse_args(argv)
    rounds, scale = _command.size(options)
    parts = set(options.only.split(",")) if options.only else {*_PARTS}
    wanted = {peer.name for peer in PEERS if "peers" in parts or peer.name in parts}
    left_out: dict[str, str] = {}

    with contextlib.ExitStack() as stack:
        cases: list[Case] = []
        if "raw" in parts:
            cases += _trio_baseline.cases()
        if "tenure" in parts:
            cases += _cases.cases() + _fan_out.cases()
        if parts >= {"raw", "tenure"}:
            cases += _idle.cases(_command.idle_count(options))
        if "keys" in parts:
            cases += stack.enter_context(_per_key.ask_cases(scale))
        if "churn" in parts:
            cases.append(_per_key.churn_case(scale))
        if "aio" in parts:
            cases += stack.enter_context(_aio.cases())
        if "beam" in parts:
            try:
                cases += stack.enter_context(_beam.cases())
            except CaseFailed as failure:
                left_out["beam"] = str(failure)
        peers = stack.enter_context(benches(wanted, quick=options.quick, left_out=left_out, progress=_command.progress))
        for bench in peers:
            cases += bench.cases()
        results = interleave(cases, rounds, scale=scale, progress=_command.progress)

    figures = (*FIGURES, *_per_key.FIGURES)
    print(table(results, peers, left_out, figures))
    if options.json is not None:
        values = document(
            results, peers, quick=options.quick, rounds=rounds, scale=scale, left_out=left_out, figures=figures
        )
        _command.write(values, options.json)
    return 0


if __name__ == "__main__":
    sys.exit(main())
