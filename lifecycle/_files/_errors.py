"""Errors raised by durable file operations. Messages never include file contents."""

import errno
from pathlib import Path
from typing import Final, Literal

from lifecycle._errors import OperationalError
from lifecycle._util._error_classes import export_errors

PersistStep = Literal[
    "resolve",
    "create_parent",
    "create_temporary",
    "write_temporary",
    "sync_temporary",
    "replace_target",
    "sync_parent",
]
"""The steps of `persist`, in order. The target is unchanged until `replace_target` completes."""

Committed = Literal["no", "unknown"]
"""Whether a write that failed may have changed its target."""

NO_HEADER: Final = "the header is missing"
NO_CONTENT: Final = "it is empty"
"""The problems of an `EnvelopeCorrupt` that suggest that Tenure has never written the file."""


class PersistFailed(OperationalError):
    """Replacing `target` failed at `step`. The underlying `OSError` is the `__cause__`.

    If `committed` is "no", the target is unchanged. If it is "unknown", the target has either the complete old or the
    complete new content, and a power loss may still change which.
    """

    def __init__(self, target: Path, step: PersistStep, committed: Committed) -> None:
        super().__init__(target, step, committed)
        self.target = target
        self.step = step
        self.committed = committed

    def __str__(self) -> str:
        cause = self.__cause__
        why = f" ({cause.strerror})" if isinstance(cause, OSError) and cause.strerror else ""
        if self.step == "replace_target" and isinstance(cause, OSError) and cause.errno == errno.EBUSY:
            return (
                f"File {str(self.target)!r} was not replaced: it is a mount point{why}, such as a single file mounted "
                "by Docker or with a Kubernetes subPath. It is unchanged. Mount its directory instead."
            )
        if self.committed == "no":
            return (
                f"File {str(self.target)!r} was not replaced: step {self.step} failed{why}. "
                "It is unchanged. Fix the cause and write it again."
            )
        return (
            f"The outcome of replacing {str(self.target)!r} is unknown: step {self.step} failed{why}. The file has "
            "either the old or the new version. Write it again, or read it with settle=True."
        )


class EnvelopeMissing(OperationalError):
    """The file `target` does not exist. The `FileNotFoundError` is the `__cause__`."""

    def __init__(self, target: Path) -> None:
        super().__init__(target)
        self.target = target

    def __str__(self) -> str:
        return f"File {str(self.target)!r} does not exist. It was never written, or the path is wrong."


class EnvelopeUnreadable(OperationalError):
    """The file `target` could not be read; its content may be intact. The `OSError` is the `__cause__`."""

    def __init__(self, target: Path) -> None:
        super().__init__(target)
        self.target = target

    def __str__(self) -> str:
        cause = self.__cause__
        why = f" ({cause.strerror})" if isinstance(cause, OSError) and cause.strerror else ""
        return f"File {str(self.target)!r} could not be read{why}"


class EnvelopeCorrupt(OperationalError):
    """The file `target` is corrupt or is not an envelope. `problem` gives the details."""

    def __init__(self, target: Path, problem: str) -> None:
        super().__init__(target, problem)
        self.target = target
        self.problem = problem

    def __str__(self) -> str:
        if self.problem == NO_HEADER:
            return (
                f"File {str(self.target)!r} is not in Tenure's format: {self.problem}. If it is another kind of file, "
                "such as JSON, choose a new path and save the file's values there. Otherwise, restore it from a backup."
            )
        if self.problem == NO_CONTENT:
            return (
                f"File {str(self.target)!r} is not in Tenure's format: {self.problem}. If it was created in advance, "
                "delete it, because the first write creates it. Otherwise, restore it from a backup."
            )
        return (
            f"File {str(self.target)!r} is corrupt: {self.problem}. Restore it from a backup. An interrupted write "
            "cannot cause this, so check the disk, unless the file was edited or copied incompletely."
        )


class DirectoryInUse(OperationalError):
    """Another owner has locked `directory`. `holder` is the process ID in the lock file, or None."""

    def __init__(self, directory: Path, holder: int | None) -> None:
        super().__init__(directory, holder)
        self.directory = directory
        self.holder = holder

    def __str__(self) -> str:
        who = "another owner" if self.holder is None else f"process {self.holder}"
        return f"Directory {str(self.directory)!r} is in use by {who}. Stop it or use another directory."


export_errors("lifecycle")
