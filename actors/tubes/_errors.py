"""Errors of the tube server. All derive from `TubesError` and carry their details as fields."""

from __future__ import annotations

import shlex
lazy from pathlib import Path

import attrs

from lifecycle._util._error_classes import export_errors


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
class TopologyRefused(TubesError):
    """An invalid topology."""

    problem: str

    def __str__(self) -> str:
        return f"Invalid topology: {self.problem}"


def format_too_new(file: Path, found: int, supported: int) -> TubesError:
    return TubesError(
        f"{str(file)!r} has format {found}, but this version reads up to {supported}. Upgrade Tenure to open it."
    )


def topology_differs(file: Path, what: str, found: object, wanted: object) -> TubesError:
    text = f"{str(file)!r} has {what} {found} (expected {wanted}); nothing was changed"
    if what != "slots":
        return TubesError(text)
    directory = shlex.quote(str(file.parent))
    return TubesError(
        f"{text}. Start with --slots {found}, or change the count with `tenure tubes export {directory} jobs.jsonl`, "
        f"then `tenure tubes import jobs.jsonl -b NEW --slots {wanted}`"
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


def directory_damaged(file: Path, problem: str) -> TubesError:
    return TubesError(f"{str(file)!r} {problem}. Restore it from a backup. Nothing was changed.")


@attrs.define(eq=False)
class DirectoryFailed(TubesError):
    """An I/O error in the data directory. `__cause__` is the OSError or file layer error."""

    path: Path

    def __str__(self) -> str:
        return f"Cannot read or write {str(self.path)!r}: {self.__cause__}"


def directory_taken(path: Path, slot: int | None = None, holder: int | None = None) -> TubesError:
    what = "Data directory" if slot is None else f"Slot {slot}"
    who = "another process" if holder is None else f"process {holder}"
    return TubesError(f"{what} {str(path)!r} is in use by {who}. Stop it or use another directory.")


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


def import_refused(file: Path, problem: str) -> TubesError:
    return TubesError(f"Cannot import {str(file)!r}: {problem}. Nothing was written.")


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


def foreign_log(file: Path, offset: int, what: str, found: object, expected: object) -> TubesError:
    return TubesError(
        f"{str(file)!r} has {what} {found} at byte {offset} (expected {expected}). It belongs to another slot or "
        "server. Nothing was changed."
    )


@attrs.define(eq=False)
class LogFailed(TubesError):
    """An I/O error in the write-ahead log; see `__cause__`.

    Acknowledged changes are as durable as the fsync policy guarantees, and the restarted owner recovers from the files.
    """

    directory: Path

    def __str__(self) -> str:
        return f"I/O error in the write-ahead log at {str(self.directory)!r}: {self.__cause__}"


export_errors("actors.tubes", private=(TopologyRefused, DirectoryLost, ImportStopped, JobIdsExhausted))
