"""The result of a run, and its text and JSON output."""

import json
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping
from typing import Any

import attrs

from lifecycle import ShutdownReport
from lifecycle._util._text import printable

from ._checkpoint import Checkpoint
from ._counts import Sum, most_frequent
from ._settings import Settings

SHOWN_TOKENS = 10
SHOWN_FAILURES = 10

COLUMN_WIDTHS = {"files": 10, "bytes": 16, "lines": 12, "words": 14, "functions": 12}


@attrs.frozen
class Repairs:
    """Crash and restart statistics for one run."""

    crashes: int
    """Number of unhandled exceptions in handlers."""
    restarts: Mapping[str, int]
    """Restart count by worker path."""
    dead_letters: int


@attrs.frozen
class Result:
    """The outcome of a run. Counts are read back from the checkpoint, so they match what is on disk."""

    settings: Settings
    checkpoint: Checkpoint
    expected: int
    """Number of input files, or 0 if the run was interrupted before listing them."""
    resumed: int
    """Number of files reused from previous runs."""
    seconds: float
    repairs: Repairs
    report: ShutdownReport

    def exit_status(self) -> int:
        """Return 0 for success, 130 if a signal stopped the run before the work in flight finished, or 1."""
        if self.report.is_healthy():
            return 1 if self.checkpoint.failed else 0
        return 130 if self.report.reason == "signal" else 1

    def kinds(self) -> dict[str, Counter[str]]:
        """Return totals by file category, in descending order of line count."""
        kinds = defaultdict[str, Counter[str]](Counter)
        for each in self.checkpoint.counted.values():
            counts = each.counts
            kinds[each.kind].update(
                files=1, bytes=each.file.size, lines=counts.lines, words=counts.words, functions=counts.functions
            )
        return dict(sorted(kinds.items(), key=lambda item: (-item[1]["lines"], item[0])))

    def tokens(self) -> list[tuple[str, int]]:
        """Return the most frequent tokens, approximated from each file's most frequent tokens."""
        total = Sum()
        for each in self.checkpoint.counted.values():
            total.add(each.counts)
        return most_frequent(total.tokens, SHOWN_TOKENS)

    def to_json(self) -> str:
        """Serialize the result, including the shutdown report, as JSON."""
        data: dict[str, Any] = {
            "path": str(self.settings.path),
            "checkpoint": str(self.settings.checkpoint_path()),
            "finished": self.checkpoint.finished,
            "files": {
                "expected": self.expected,
                "counted": len(self.checkpoint.counted),
                "resumed": self.resumed,
                "failed": self.checkpoint.failed,
            },
            "kinds": self.kinds(),
            "tokens": dict(self.tokens()),
            "repairs": attrs.asdict(self.repairs),
            "seconds": self.seconds,
            "report": json.loads(self.report.to_json()),
        }
        return json.dumps(data)

    def render(self) -> str:
        """Format the result and the shutdown report for a terminal."""
        return "\n".join([*self._lines(), "", self.report.for_console_(max_lines=40)])

    def _lines(self) -> Iterator[str]:
        settings, checkpoint, repairs = self.settings, self.checkpoint, self.repairs
        earlier = f", {self.resumed:,} of them by earlier runs" if self.resumed else ""
        path = printable(str(settings.path))
        yield f"{path}: {len(checkpoint.counted):,} files counted in {self.seconds:.1f} s{earlier}"
        if checkpoint.counted:
            yield ""
            yield from table(self.kinds())
        if tokens := self.tokens():
            yield ""
            yield "most frequent: " + ", ".join(f"{printable(token)} {count:,}" for token, count in tokens)
        yield ""
        yield f"worker crashes: {repairs.crashes} (seed {settings.seed}, {settings.fault_rate:.0%} of attempts)"
        if repairs.crashes:
            restarts = [f"{path} {n}x" for path, n in repairs.restarts.items() if n]
            if (pending := repairs.crashes - sum(repairs.restarts.values())) > 0:
                restarts.append(f"{pending} not needed because the run had ended")
            yield "restarts: " + ", ".join(restarts)
        yield f"dead letters: {repairs.dead_letters}"
        yield from self._failures()
        yield self._checkpoint_status()

    def _failures(self) -> Iterator[str]:
        failed = self.checkpoint.failed
        if failed:
            yield f"NOT counted: {len(failed):,}"
            for path, reason in sorted(failed.items())[:SHOWN_FAILURES]:
                yield printable(f"  {path}: {reason}")
            if len(failed) > SHOWN_FAILURES:
                yield f"  and {len(failed) - SHOWN_FAILURES:,} more (see --json)"

    def _checkpoint_status(self) -> str:
        file = printable(str(self.settings.checkpoint_path()))
        if self.checkpoint.finished:
            return f"checkpoint: finished, so the next run starts over ({file})"
        left = self.expected - len(self.checkpoint.counted)
        open_ = f"{left:,} files are left" if self.expected else "the files were not yet listed"
        return f"checkpoint: {open_}, the next run resumes ({file})"


def table(kinds: Mapping[str, Counter[str]]) -> Iterator[str]:
    """Yield a table of totals by file category."""
    yield f"{'kind':<8}" + "".join(f"{column:>{width}}" for column, width in COLUMN_WIDTHS.items())
    for kind, totals in [*kinds.items(), ("all", sum(kinds.values(), Counter[str]()))]:
        yield f"{kind:<8}" + "".join(f"{totals[column]:>{width},}" for column, width in COLUMN_WIDTHS.items())
