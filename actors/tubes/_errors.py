"""Errors of the tube server. All derive from `TubesError` and carry their details as fields."""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING

import attrs

from lifecycle._util._error_classes import export_errors

if TYPE_CHECKING:
    from pathlib import Path


class TubesError(Exception):
    """The base class of tube server and client errors."""


# -- the server


@attrs.define(eq=False)
class TubeSettingsInvalid(TubesError, ValueError):
    """Invalid settings for a tube server or worker. `mistakes` has one message per invalid field."""

    mistakes: tuple[str, ...]

    def __str__(self) -> str:
        return "Invalid tube settings: " + "; ".join(self.mistakes)


# -- the topology


@attrs.define(eq=False)
class TopologyRefused(TubesError, ValueError):
    """An invalid topology."""

    problem: str

    def __str__(self) -> str:
        return f"Invalid topology: {self.problem}"


@attrs.define(eq=False)
class TopologyMissing(TubesError):
    """The directory contains data but no `topology.json`. Nothing was changed."""

    file: Path
    evidence: Path
    """A path that shows that the directory has been used."""

    def __str__(self) -> str:
        return (
            f"{str(self.file)!r} is missing although {str(self.evidence)!r} exists, so stored jobs cannot be "
            "mapped to slots. Restore it from a backup. Nothing was changed."
        )


@attrs.define(eq=False)
class TopologyDamaged(TubesError):
    """The topology file is corrupt or truncated. Nothing was changed."""

    file: Path
    problem: str

    def __str__(self) -> str:
        return f"{str(self.file)!r} is corrupt: {self.problem}. Restore it from a backup. Nothing was changed."


@attrs.define(eq=False)
class TopologyTooNew(TubesError):
    """The file has format version `found`, which is newer than `supported`. Nothing was changed."""

    file: Path
    found: int
    supported: int

    def __str__(self) -> str:
        return (
            f"{str(self.file)!r} has format {self.found}, but this version reads up to {self.supported}. "
            "Upgrade Tenure to open it."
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
            f"The hash of {self.name!r} is {self.found:016x} (expected {self.expected:016x}). "
            "The installed xxhash package is incompatible; install another version."
        )


# -- the data directory


@attrs.define(eq=False)
class DirectoryRefused(TubesError):
    """The path is not a data directory and cannot be initialized as one. Nothing was changed."""

    path: Path
    problem: str

    def __str__(self) -> str:
        return f"Cannot use {str(self.path)!r}: {self.problem}"


@attrs.define(eq=False)
class DirectoryOfBeanstalkd(TubesError):
    """The directory contains a beanstalkd binlog, which must be imported first. Nothing was changed."""

    file: Path

    def __str__(self) -> str:
        return (
            f"{str(self.file)!r} is a beanstalkd binlog and cannot be opened directly. "
            f"Run `tenure tubes import {self.file.parent} -b NEW` to copy its jobs into an empty directory."
        )


@attrs.define(eq=False)
class DirectoryDamaged(TubesError):
    """A required part of the data directory is missing or corrupt. Nothing was changed."""

    file: Path
    problem: str

    def __str__(self) -> str:
        return f"{str(self.file)!r} {self.problem}. Restore it from a backup. Nothing was changed."


@attrs.define(eq=False)
class DirectoryFailed(TubesError):
    """An I/O error in the data directory. `__cause__` is the OSError or file layer error."""

    path: Path

    def __str__(self) -> str:
        return f"Cannot read or write {str(self.path)!r}: {self.__cause__}"


@attrs.define(eq=False)
class DirectoryTaken(TubesError):
    """The data directory, or its slot `slot`, is already locked. `holder` is the locking process ID, if known."""

    path: Path
    slot: int | None = None
    holder: int | None = None

    def __str__(self) -> str:
        what = "Data directory" if self.slot is None else f"Slot {self.slot}"
        who = "another process" if self.holder is None else f"process {self.holder}"
        return f"{what} {str(self.path)!r} is in use by {who}. Stop it or use another directory."


@attrs.define(eq=False)
class DirectoryLost(TubesError, OSError):
    """The claim on the data directory may have expired, so a change to `path` was rejected.

    Another server may have taken over; this one no longer writes or replies.
    """

    path: Path

    def __str__(self) -> str:
        return (
            f"Cannot modify {str(self.path)!r}: the claim on the data directory was lost, and another server may "
            "have taken over. Restart this server to claim it again."
        )


@attrs.define(eq=False)
class ImportRefused(TubesError):
    """The import source is invalid or unavailable. Nothing was written."""

    file: Path
    problem: str

    def __str__(self) -> str:
        return f"Cannot import {str(self.file)!r}: {self.problem}. Nothing was written."


@attrs.define(eq=False)
class ImportStopped(TubesError):
    """The disk filled up during an import. `job` is the first ID that was not written."""

    job: int

    def __str__(self) -> str:
        return (
            f"Import stopped at job {self.job}: the disk is full. The new directory is unusable. "
            "Empty it, free some disk space and import again."
        )


@attrs.define(eq=False)
class JobIdsExhausted(TubesError):
    """A job ID was requested beyond `last`, the highest one that is durably reserved."""

    last: int

    def __str__(self) -> str:
        return f"Job IDs above {self.last} are not reserved yet. Await wait_for_ids() before adding a job."


# -- the log


@attrs.define(eq=False)
class LogDamaged(TubesError):
    """A log file is corrupt, other than by a torn final write. Nothing was changed."""

    file: Path
    offset: int
    """The byte offset at which the corruption starts."""
    problem: str

    def __str__(self) -> str:
        return (
            f"{str(self.file)!r} is corrupt at byte {self.offset}: {self.problem}. Restore it from a backup, or "
            "recover the readable jobs with `tenure tubes export`. Nothing was changed."
        )


@attrs.define(eq=False)
class LogFileMissing(TubesError):
    """A required segment of the write-ahead log is missing. Nothing was changed."""

    file: Path

    def __str__(self) -> str:
        return f"Log file {str(self.file)!r} is missing. Restore it from a backup. Nothing was changed."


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
            f"{str(self.file)!r} has {self.what} {self.found} at byte {self.offset} (expected {self.expected}). "
            "It belongs to another slot or server. Nothing was changed."
        )


@attrs.define(eq=False)
class LogTooNew(TubesError):
    """The file has format version `found`, which is newer than `supported`. Nothing was changed."""

    file: Path
    found: int
    supported: int

    def __str__(self) -> str:
        return (
            f"{str(self.file)!r} has format {self.found}, but this version reads up to {self.supported}. "
            "Upgrade Tenure to open it."
        )


@attrs.define(eq=False)
class LogFailed(TubesError):
    """An I/O error in the write-ahead log; see `__cause__`.

    Acknowledged changes are as durable as the fsync policy guarantees, and the restarted owner recovers from the files.
    """

    directory: Path

    def __str__(self) -> str:
        return f"I/O error in the write-ahead log at {str(self.directory)!r}: {self.__cause__}"


export_errors(
    "actors.tubes", private=(TopologyRefused, HashBroken, DirectoryLost, ImportRefused, ImportStopped, JobIdsExhausted)
)
