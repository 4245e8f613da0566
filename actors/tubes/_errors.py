"""Errors of the tube server. All derive from `TubesError` and carry their details as fields."""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING

import attrs

if TYPE_CHECKING:
    from pathlib import Path


class TubesError(Exception):
    """The base class of tube server and client errors."""


# ---------------------------------------------------------------- the server


@attrs.define(eq=False)
class TubeSettingsInvalid(TubesError, ValueError):
    """Invalid settings for a tube server or worker. `mistakes` has one message per invalid field."""

    mistakes: tuple[str, ...]

    def __str__(self) -> str:
        return "Invalid tube settings: " + "; ".join(self.mistakes)


@attrs.define(eq=False)
class AnswerLost(TubesError):
    """An owner process exited with a request in flight, so the outcome is unknown."""

    slot: int

    def __str__(self) -> str:
        return f"the process of owner {self.slot} has ended before it answered"


# ---------------------------------------------------------------- the topology


@attrs.define(eq=False)
class TopologyRefused(TubesError, ValueError):
    """An invalid topology."""

    problem: str

    def __str__(self) -> str:
        return f"this topology is refused: {self.problem}"


@attrs.define(eq=False)
class TopologyMissing(TubesError):
    """The directory contains data but no `topology.json`. Nothing was changed."""

    file: Path
    evidence: Path
    """A path that shows that the directory has been used."""

    def __str__(self) -> str:
        return (
            f"{str(self.file)!r} is missing, and {str(self.evidence)!r} is there: without it nobody knows where the "
            "stored jobs belong; put it back from a copy, nothing was changed"
        )


@attrs.define(eq=False)
class TopologyDamaged(TubesError):
    """The topology file is corrupt or truncated. Nothing was changed."""

    file: Path
    problem: str

    def __str__(self) -> str:
        return f"{str(self.file)!r} is damaged, {self.problem}: put it back from a copy, nothing was changed"


@attrs.define(eq=False)
class TopologyTooNew(TubesError):
    """The file has format version `found`, which is newer than `supported`. Nothing was changed."""

    file: Path
    found: int
    supported: int

    def __str__(self) -> str:
        return (
            f"{str(self.file)!r} has format {self.found} and this version reads up to {self.supported}: "
            "use the version that wrote it, or a later one"
        )


@attrs.define(eq=False)
class TopologyDiffers(TubesError):
    """The stored topology does not match the expected one, for example in its slot count. Nothing was changed."""

    file: Path
    what: str
    """The field that differs."""
    found: object
    wanted: object

    def __str__(self) -> str:
        text = f"{str(self.file)!r} has {self.what} {self.found} (expected {self.wanted}); nothing was changed"
        if self.what != "slots":
            return text
        directory = shlex.quote(str(self.file.parent))
        return (
            f"{text}. Start with --slots {self.found}, or change the count with `tenure tubes export {directory} "
            f"jobs.jsonl`, then `tenure tubes import jobs.jsonl -b NEW --slots {self.wanted}`"
        )


@attrs.define(eq=False)
class HashBroken(TubesError):
    """The hash function failed the test vector `name`, and would assign tubes to the wrong slots."""

    name: bytes
    found: int
    expected: int

    def __str__(self) -> str:
        return (
            f"the hash of {self.name!r} is {self.found:016x} and must be {self.expected:016x}: "
            "the installed xxhash cannot be used, install another one"
        )


# ---------------------------------------------------------------- the data directory


@attrs.define(eq=False)
class DirectoryRefused(TubesError):
    """The path is not a data directory and cannot be initialized as one. Nothing was changed."""

    path: Path
    problem: str

    def __str__(self) -> str:
        return f"{str(self.path)!r} cannot be used for tubes: {self.problem}"


@attrs.define(eq=False)
class DirectoryOfBeanstalkd(TubesError):
    """The directory contains a beanstalkd binlog, which must be imported first. Nothing was changed."""

    file: Path

    def __str__(self) -> str:
        return (
            f"{str(self.file)!r} is a log of beanstalkd, which cannot be served as it is: "
            f"`tenure tubes import {self.file.parent} -b NEW` takes the jobs over into another, empty directory"
        )


@attrs.define(eq=False)
class DirectoryDamaged(TubesError):
    """A required part of the data directory is missing or corrupt. Nothing was changed."""

    file: Path
    problem: str

    def __str__(self) -> str:
        return f"{str(self.file)!r} {self.problem}: put it back from a copy, nothing was changed"


@attrs.define(eq=False)
class DirectoryFailed(TubesError):
    """An I/O error in the data directory. `__cause__` is the OSError or file layer error."""

    path: Path

    def __str__(self) -> str:
        return f"the data directory {str(self.path)!r} could not be used: {self.__cause__}"


@attrs.define(eq=False)
class DirectoryTaken(TubesError):
    """The data directory, or its slot `slot`, is already locked. `holder` is the locking process ID, if known."""

    path: Path
    slot: int | None = None
    holder: int | None = None

    def __str__(self) -> str:
        what = "the data directory" if self.slot is None else f"owner slot {self.slot}"
        who = "somebody else" if self.holder is None else f"process {self.holder}"
        return f"{what} {str(self.path)!r} is in use by {who}: end that first, or use another directory"


@attrs.define(eq=False)
class DirectoryLost(TubesError, OSError):
    """The claim on the data directory may have expired, so a change to `path` was rejected.

    Another server may have taken over; this one no longer writes or replies.
    """

    path: Path

    def __str__(self) -> str:
        return (
            f"{str(self.path)!r} is left as it is: the claim on the data directory is lost, and another server may "
            "have it; claim it anew"
        )


@attrs.define(eq=False)
class ImportRefused(TubesError):
    """The import source is invalid or unavailable. Nothing was written."""

    file: Path
    problem: str

    def __str__(self) -> str:
        return f"{str(self.file)!r} cannot be imported: {self.problem}; nothing was written"


@attrs.define(eq=False)
class ImportStopped(TubesError):
    """The disk filled up during an import. `job` is the first ID that was not written."""

    job: int

    def __str__(self) -> str:
        return (
            f"the disk has no room for job {self.job} and those after it: make room, empty the new directory, which no "
            "server takes as it is, and import again"
        )


@attrs.define(eq=False)
class NumbersExhausted(TubesError):
    """A job ID was requested beyond `last`, the highest one that is durably reserved."""

    last: int

    def __str__(self) -> str:
        return f"ids after {self.last} are not reserved yet: await make() before a job is taken"


# ---------------------------------------------------------------- the log


@attrs.define(eq=False)
class LogDamaged(TubesError):
    """A log file is corrupt, other than by a torn final write. Nothing was changed."""

    file: Path
    offset: int
    """The byte offset at which the corruption starts."""
    problem: str

    def __str__(self) -> str:
        return (
            f"{str(self.file)!r} is damaged at byte {self.offset}, {self.problem}: put it back from a copy, or save "
            "what can be read with `tenure tubes export`; nothing was changed"
        )


@attrs.define(eq=False)
class LogFileMissing(TubesError):
    """A required segment of the write-ahead log is missing. Nothing was changed."""

    file: Path

    def __str__(self) -> str:
        return f"{str(self.file)!r} is missing, and jobs are in it: put it back from a copy, nothing was changed"


@attrs.define(eq=False)
class LogForeign(TubesError):
    """A log file belongs to another slot or topology. Nothing was changed."""

    file: Path
    offset: int
    what: str
    """The field that differs."""
    found: object
    expected: object

    def __str__(self) -> str:
        return (
            f"{str(self.file)!r} has {self.what} {self.found} at byte {self.offset}, and {self.expected} is expected: "
            "it belongs to another slot, or to another server; nothing was changed"
        )


@attrs.define(eq=False)
class LogTooNew(TubesError):
    """The file has format version `found`, which is newer than `supported`. Nothing was changed."""

    file: Path
    found: int
    supported: int

    def __str__(self) -> str:
        return (
            f"{str(self.file)!r} has format {self.found} and this version reads up to {self.supported}: "
            "use the version that wrote it, or a later one"
        )


@attrs.define(eq=False)
class LogFailed(TubesError):
    """An I/O error in the write-ahead log; see `__cause__`.

    Acknowledged changes are as durable as the fsync policy guarantees, and the restarted owner recovers from the files.
    """

    directory: Path

    def __str__(self) -> str:
        return f"the log in {str(self.directory)!r} could not be used: {self.__cause__}"
