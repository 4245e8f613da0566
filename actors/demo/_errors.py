"""Demo errors. A `DemoError` aborts the run; a `FileError` fails one file, which is listed in the result."""

from __future__ import annotations

from typing import TYPE_CHECKING

import attrs

from lifecycle._util._error_classes import export_errors
from lifecycle._util._text import describe_error

if TYPE_CHECKING:
    from pathlib import Path


class DemoError(Exception):
    """Base class of errors that prevent the demo from starting or finishing."""


@attrs.define(eq=False)
class PathUnusable(DemoError):
    """The input path is not a readable directory that contains files."""

    path: Path
    why: str

    def __str__(self) -> str:
        return f"{self.path} {self.why}: specify a directory with text or log files"


@attrs.define(eq=False)
class CheckpointRefused(DemoError):
    """An existing checkpoint cannot be resumed. The file is not modified."""

    path: Path
    why: str

    def __str__(self) -> str:
        return f"the checkpoint {self.path} {self.why}; the file was not modified"


@attrs.define(eq=False)
class CheckpointUnwritable(DemoError):
    """The checkpoint could not be written."""

    path: Path
    why: str

    def __str__(self) -> str:
        return (
            f"the checkpoint {self.path} cannot be written ({self.why}): free space, or name another file "
            "with --checkpoint; the next run resumes from the last one that was written"
        )


class FileError(Exception):
    """Base class of errors that affect a single input file."""


class NotAFile(FileError):
    def __str__(self) -> str:
        return "no longer a regular file"


class FileChanged(FileError):
    def __str__(self) -> str:
        return "changed while it was read"


@attrs.define(eq=False)
class WorkersCrashed(FileError):
    """Every attempt to count one block crashed the worker."""

    tries: int
    cause: BaseException
    """The exception from the last attempt."""

    def __str__(self) -> str:
        return f"crashed its worker {self.tries} times ({describe_error(self.cause)})"


export_errors("actors.demo", private=(FileError, NotAFile, FileChanged, WorkersCrashed))
