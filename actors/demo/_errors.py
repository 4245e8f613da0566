"""Demo errors. A `DemoError` aborts the run; a `FileError` fails one file, which is listed in the result."""

from pathlib import Path

from lifecycle._util._error_classes import export_errors


class DemoError(Exception):
    """Base class of errors that prevent the demo from starting or finishing."""


def path_unusable(path: Path, why: str) -> DemoError:
    return DemoError(f"{path} {why}: specify a directory with text or log files")


def checkpoint_refused(path: Path, why: str) -> DemoError:
    return DemoError(f"the checkpoint {path} {why}; the file was not modified")


def checkpoint_unwritable(path: Path, why: str) -> DemoError:
    return DemoError(
        f"the checkpoint {path} cannot be written ({why}): free space, or name another file with --checkpoint; the "
        "next run resumes from the last one that was written"
    )


class FileError(Exception):
    """Base class of errors that affect a single input file."""


class FileChanged(FileError):
    def __str__(self) -> str:
        return "changed while it was read"


export_errors("actors.demo", private=(FileError, FileChanged))
