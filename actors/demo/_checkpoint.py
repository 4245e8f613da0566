"""Load and save checkpoints.

A checkpoint is two lines of JSON: a header with the format version and the body's length and CRC-32, then a body with
each file's size, modification time and counts. The file is replaced atomically.
"""

import json
import os
import stat
import zlib
from pathlib import Path
from typing import Any, BinaryIO

import attrs

from lifecycle import LocalFiles, PersistFailed, persist

from ._counts import Counts
from ._errors import DemoError, checkpoint_refused, checkpoint_unwritable
from ._files import File, reason_of
from ._messages import Counted

FORMAT = 1
"""The format version that is written, and the newest that can be read."""

_NAME = "tenure-demo-checkpoint"
_MAX_HEADER_BYTES = 1000


@attrs.frozen
class Checkpoint:
    """A snapshot of a run's progress."""

    root: str
    """The input directory."""
    finished: bool = False
    """Whether every file was either counted or reported as failed."""
    counted: dict[str, Counted] = attrs.field(factory=dict[str, Counted])
    """Results keyed by path, which makes recording idempotent."""
    failed: dict[str, str] = attrs.field(factory=dict[str, str])
    """Failure reasons by path. The next run retries these files."""


def load(path: Path) -> Checkpoint | None:
    """Read the checkpoint at `path`, or return None if it does not exist. Blocks.

    Raises `DemoError` if the file is unreadable, corrupt, in a newer format or not a checkpoint.
    """
    try:
        return _read(path)
    except FileNotFoundError:
        return None
    except OSError as error:
        raise checkpoint_refused(path, f"cannot be read ({reason_of(error)}): name another file") from error


def save(path: Path, checkpoint: Checkpoint) -> None:
    """Write the checkpoint atomically and fsync it. Blocks. Raises `DemoError`."""
    body = json.dumps(_to_data(checkpoint), separators=(",", ":")).encode() + b"\n"
    head = json.dumps({"name": _NAME, "format": FORMAT, "length": len(body), "crc32": zlib.crc32(body)}).encode()
    try:
        os.stat(path.parent)  # persist() would create a missing directory and hide a mistyped --checkpoint
        persist(LocalFiles(), path, head + b"\n" + body)
    except (PersistFailed, OSError) as error:
        cause = error.__cause__ or error
        raise checkpoint_unwritable(path, reason_of(cause) if isinstance(cause, OSError) else str(error)) from error


def _read(path: Path) -> Checkpoint | None:
    if not stat.S_ISREG(os.stat(path).st_mode):
        raise checkpoint_refused(path, "is not a regular file: name another file")
    with open(path, "rb") as file:
        return _parse(path, file)


def _parse(path: Path, file: BinaryIO) -> Checkpoint:
    """Check the header before reading on, because another file may be larger than the memory."""
    try:
        about: dict[str, Any] = json.loads(file.readline(_MAX_HEADER_BYTES))
        if about["name"] != _NAME:
            raise _corrupt_error(path)
        if about["format"] > FORMAT:
            raise checkpoint_refused(
                path,
                f"has format {about['format']}, and this version reads up to {FORMAT}: use the newer version, or name "
                "another file",
            )
        if about["format"] != FORMAT or about["length"] != os.fstat(file.fileno()).st_size - file.tell():
            raise _corrupt_error(path)
        if about["crc32"] != zlib.crc32(body := file.read()):
            raise _corrupt_error(path)
        return _from_data(json.loads(body))
    except (ValueError, TypeError, KeyError, RecursionError) as error:
        raise _corrupt_error(path) from error


def _corrupt_error(path: Path) -> DemoError:
    return checkpoint_refused(path, "is corrupt or not a checkpoint: delete it to start over, or name another file")


def _to_data(checkpoint: Checkpoint) -> dict[str, Any]:
    return {
        "root": checkpoint.root,
        "finished": checkpoint.finished,
        "counted": [
            [*attrs.astuple(counted.file), counted.kind, *attrs.astuple(counted.counts, recurse=False)]
            for counted in checkpoint.counted.values()
        ],
        "failed": checkpoint.failed,
    }


def _from_data(data: dict[str, Any]) -> Checkpoint:
    counted = [
        Counted(File(path, size, mtime_ns), kind, Counts(lines, words, functions, tokens))
        for path, size, mtime_ns, kind, lines, words, functions, tokens in data["counted"]
    ]
    return Checkpoint(data["root"], data["finished"], {each.file.path: each for each in counted}, data["failed"])
