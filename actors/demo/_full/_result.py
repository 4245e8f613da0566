"""The outcome of `tenure demo --full`."""

import json
from itertools import islice

import attrs

from lifecycle._util._text import printable
lazy from lifecycle import ShutdownReport

MAX_LISTED = 10


@attrs.define
class FullResult:
    """The counts of one run, filled in as it progresses."""

    files: int = 0
    recorded: int = 0
    verified: int = 0
    failed: dict[str, str] = attrs.field(factory=dict[str, str])
    """The reason for each path that is unreadable, missing from the manifest or recorded with another checksum."""
    killed: int | None = None
    """The process ID of the killed worker."""
    finished: bool = False

    def exit_status(self, report: ShutdownReport) -> int:
        """Return 0 for success, 130 after an interrupt, or 1."""
        if not self.finished and report.reason == "signal":
            return 130
        return 0 if self.finished and not self.failed and report.is_healthy() else 1

    def to_json(self, report: ShutdownReport) -> str:
        """Return the counts and the shutdown report as JSON."""
        return json.dumps({**attrs.asdict(self), "report": json.loads(report.to_json())})

    def render(self, report: ShutdownReport) -> str:
        """Return a summary, followed by the shutdown report."""
        if not self.finished:
            summary = f"Stopped before verification, with {self.recorded:,} of {self.files:,} files recorded."
        elif self.failed:
            summary = f"{self.verified:,} of {self.files:,} files verified. Failures: {len(self.failed):,}"
        else:
            summary = f"All files accounted for: {self.verified:,} of {self.files:,} checksums verified."
        failures = [printable(f"  {path!r}: {reason}") for path, reason in islice(self.failed.items(), MAX_LISTED)]
        return "\n".join([summary, *failures, "", report.for_console_()])
