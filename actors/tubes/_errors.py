"""What can go wrong with the tube server: one class per mistake, each with the facts as fields. `TubesError` is the
root."""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING

import attrs

if TYPE_CHECKING:
    from pathlib import Path


class TubesError(Exception):
    """The root of every error of the tube server and its client."""


# ---------------------------------------------------------------- the server


@attrs.define(eq=False)
class TubeSettingsInvalid(TubesError, ValueError):
    """Invalid settings for a tube server or worker. `mistakes` has one message per invalid field."""

    mistakes: tuple[str, ...]

    def __str__(self) -> str:
        return "Invalid tube settings: " + "; ".join(self.mistakes)


@attrs.define(eq=False)
class AnswerLost(TubesError):
    """The process of an owner has ended, and nobody knows whether it had done what it was asked."""

    slot: int

    def __str__(self) -> str:
        return f"the process of owner {self.slot} has ended before it answered"


# ---------------------------------------------------------------- the topology


@attrs.define(eq=False)
class TopologyRefused(TubesError, ValueError):
    """A topology that was given cannot be one."""

    problem: str

    def __str__(self) -> str:
        return f"this topology is refused: {self.problem}"


@attrs.define(eq=False)
class TopologyMissing(TubesError):
    """There are data, and not the file that says which owner slot has which tube. Nothing was changed."""

    file: Path
    evidence: Path
    """What shows that there are data."""

    def __str__(self) -> str:
        return (
            f"{str(self.file)!r} is missing, and {str(self.evidence)!r} is there: without it nobody knows where the "
            "stored jobs belong; put it back from a copy, nothing was changed"
        )


@attrs.define(eq=False)
class TopologyDamaged(TubesError):
    """The file is no topology, or not all of one. Nothing was changed."""

    file: Path
    problem: str

    def __str__(self) -> str:
        return f"{str(self.file)!r} is damaged, {self.problem}: put it back from a copy, nothing was changed"


@attrs.define(eq=False)
class TopologyTooNew(TubesError):
    """A later version has written the file. Nothing was changed. `found` and `supported` are format numbers."""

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
    """What is stored belongs to another topology than the one that is wanted. Nothing was changed."""

    file: Path
    what: str
    """In what they differ."""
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
    """The hash function does not give the known value for `name`: no tube would be where it was."""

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
    """A path is no data directory, and cannot become one. Nothing was changed."""

    path: Path
    problem: str

    def __str__(self) -> str:
        return f"{str(self.path)!r} cannot be used for tubes: {self.problem}"


@attrs.define(eq=False)
class DirectoryOfBeanstalkd(TubesError):
    """The directory holds jobs of a real beanstalkd. Nothing was changed."""

    file: Path

    def __str__(self) -> str:
        return (
            f"{str(self.file)!r} is a log of beanstalkd, which cannot be served as it is: "
            f"`tenure tubes import {self.file.parent} -b NEW` takes the jobs over into another, empty directory"
        )


@attrs.define(eq=False)
class DirectoryDamaged(TubesError):
    """Something that belongs to a data directory is missing, or is not what it was. Nothing was changed."""

    file: Path
    problem: str

    def __str__(self) -> str:
        return f"{str(self.file)!r} {self.problem}: put it back from a copy, nothing was changed"


@attrs.define(eq=False)
class DirectoryFailed(TubesError):
    """A data directory could not be read or written. Raised from the OSError, or from what the file layer raised."""

    path: Path

    def __str__(self) -> str:
        return f"the data directory {str(self.path)!r} could not be used: {self.__cause__}"


@attrs.define(eq=False)
class DirectoryTaken(TubesError):
    """Another server has the data directory, or, with a `slot`, another owner has that. `holder` is its process id, if
    that is known."""

    path: Path
    slot: int | None = None
    holder: int | None = None

    def __str__(self) -> str:
        what = "the data directory" if self.slot is None else f"owner slot {self.slot}"
        who = "somebody else" if self.holder is None else f"process {self.holder}"
        return f"{what} {str(self.path)!r} is in use by {who}: end that first, or use another directory"


@attrs.define(eq=False)
class DirectoryLost(TubesError, OSError):
    """The claim under which this server has its data directory is over, or may be. Another server may have it: nothing
    of it is changed here any more, and nobody is told anything. `path` is what was to be changed."""

    path: Path

    def __str__(self) -> str:
        return (
            f"{str(self.path)!r} is left as it is: the claim on the data directory is lost, and another server may "
            "have it; claim it anew"
        )


@attrs.define(eq=False)
class ImportRefused(TubesError):
    """A file cannot be taken for what it is to be. Nothing was written."""

    file: Path
    problem: str

    def __str__(self) -> str:
        return f"{str(self.file)!r} cannot be imported: {self.problem}; nothing was written"


@attrs.define(eq=False)
class ImportStopped(TubesError):
    """The disk is full before all jobs are in the new directory. `job` is the first that is not."""

    job: int

    def __str__(self) -> str:
        return (
            f"the disk has no room for job {self.job} and those after it: make room, empty the new directory, which no "
            "server takes as it is, and import again"
        )


@attrs.define(eq=False)
class NumbersExhausted(TubesError):
    """An id was asked for that could be given again after a crash. `last` is the last one that could be had."""

    last: int

    def __str__(self) -> str:
        return f"ids after {self.last} are not reserved yet: await make() before a job is taken"


# ---------------------------------------------------------------- the log


@attrs.define(eq=False)
class LogDamaged(TubesError):
    """A log file is not as it was written, and not only at its end. Nothing was changed."""

    file: Path
    offset: int
    """Where the damage begins, in bytes."""
    problem: str

    def __str__(self) -> str:
        return (
            f"{str(self.file)!r} is damaged at byte {self.offset}, {self.problem}: put it back from a copy, or save "
            "what can be read with `tenure tubes export`; nothing was changed"
        )


@attrs.define(eq=False)
class LogFileMissing(TubesError):
    """A file of a log is not there, and later ones are. Nothing was changed."""

    file: Path

    def __str__(self) -> str:
        return f"{str(self.file)!r} is missing, and jobs are in it: put it back from a copy, nothing was changed"


@attrs.define(eq=False)
class LogForeign(TubesError):
    """What stands in a log file does not belong to this slot, at least not of this topology. Nothing was changed."""

    file: Path
    offset: int
    what: str
    """In what they differ."""
    found: object
    expected: object

    def __str__(self) -> str:
        return (
            f"{str(self.file)!r} has {self.what} {self.found} at byte {self.offset}, and {self.expected} is expected: "
            "it belongs to another slot, or to another server; nothing was changed"
        )


@attrs.define(eq=False)
class LogTooNew(TubesError):
    """A later version has written the file. Nothing was changed. `found` and `supported` are format numbers."""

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
    """A log could not be read or written. The cause says why. What was told before is safe; a new owner goes on from
    what is in the files."""

    directory: Path

    def __str__(self) -> str:
        return f"the log in {str(self.directory)!r} could not be used: {self.__cause__}"
