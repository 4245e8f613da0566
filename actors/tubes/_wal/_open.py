"""Log recovery: replay the segments and prepare them for appending.

Recovery has two phases. `read_log` validates and replays every segment without writing. Only if that succeeds does
`_prepare_for_append` change the files.

Invariants:
    - A log that fails validation is refused unchanged, so the offline tools can still inspect and salvage it.
    - Every job that is returned is on stable storage, whatever the fsync policy. Otherwise a client could be given a
      job that a later power loss takes back.
    - Only zeros follow the last valid record, so new records never join the remains of a torn write.
    - Recovery can be interrupted at any point and run again.

Design: An invalid record is either a torn write, which is normal after a power loss, or corruption of committed data.
Its bytes do not tell which. So the writer adds `MARK` records that state how far the file had been fsynced, and
`SegmentReader` searches for one behind the invalid record. If a mark covers that record, the log is corrupt. If none
does, the tail is discarded with a warning.

On shared storage, the previous holder of the claim may be paused inside a write. No check in that process can stop
the write, so recovery replaces each writable segment with a copy, and the late write goes to an unlinked file.

Rejected:
    - Truncating at the first invalid record. One flipped bit would silently discard all committed jobs behind it.
    - Skipping invalid records. A lost deletion would bring back a finished job. Only the offline tools do this.
    - An fsync without rewriting the tail. After a failed fsync, the page cache can hold records that the kernel no
      longer considers dirty. Replay reads them, but a second fsync does not write them.
"""

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

from actors.tubes._datadir._fence import FencedFiles
from actors.tubes._errors import LogFailed
from actors.tubes._job_store._saved_job import SavedJob, in_order
from lifecycle._files._persist import create_temporary
from lifecycle._util._logs import get_logger
lazy from lifecycle import FileLayer, OpenFile

from ._files import LogDirectory, LogFile
from ._log import SlotLog
from ._reader import CHUNK_SIZE
from ._records import LogHeader
from ._replay import RecoveredLog, Replay, read_log
lazy from ._settings import LogLabel, LogSettings

_log: Final = get_logger("tenure.tubes")


def open_log(
    files: FileLayer,
    directory: Path,
    label: LogLabel,
    settings: LogSettings,
    *,
    now: float,
    wall: float,
    owns: Callable[[bytes], bool] = lambda name: True,
) -> tuple[SlotLog, list[SavedJob]]:
    """Open the log in an existing directory, and return it with its jobs, ordered for `TubeStore.restore`.

    An empty directory is an empty log. `now` and `wall` are the same instant on the owner's clock and in Unix time. The
    returned jobs are fsynced under every policy. A torn final write is discarded with a warning.

    This call blocks. The caller must hold the directory's lock, and finish with `SlotLog.close` or `SlotLog.abort`.
    Raises `LogDamaged`, or `TubesError` for a missing, foreign or newer file, without changing anything, and
    `LogFailed` on an I/O error.
    """
    replay = Replay(owns, wall - now)
    log_dir = LogDirectory(files, directory, label, fills=settings.sync == "always")
    try:
        found = read_log(log_dir, replay, write=True)
        try:
            _prepare_for_append(log_dir, found)
            if found.last is None:
                first = log_dir.create_segment(1, settings.file_size)
                if first is not None:
                    found.ahead.append(first)
        except BaseException:
            found.close()
            raise
    except OSError as error:
        raise LogFailed(directory) from error
    jobs = replay.jobs
    by_number = {one.number: one for one in found.used}
    for job in jobs.values():  # Compaction finds the live jobs of a segment through `ids`.
        by_number[job.file].ids.append(job.id)
    return SlotLog(log_dir, settings, found, wall - now), in_order(jobs.values())


def _prepare_for_append(log_dir: LogDirectory, found: RecoveredLog) -> None:
    """Make all replayed records durable, and ensure that only zeros follow the last one.

    The tail is rewritten first: after a failed fsync, another fsync can succeed without writing the data.
    """
    if found.incomplete is not None:
        text = "Removing %s, which is empty or has no header. If a crash did not cause that, restore it from a backup."
        _log.warning(text, log_dir.file_path(found.incomplete))
        log_dir.remove(found.incomplete)
    torn = found.torn
    if torn is not None:
        cut = _clear(torn.file, torn.used)
        _log.warning("Discarded a torn write at the end of %s: %d bytes at offset %d.", torn.file.path, cut, torn.used)
    for log in _each_open(found.ahead):  # The header of an unused segment may also be only in the page cache.
        log.file.write(LogHeader(log_dir.label, log.number, log.seed).pack(), 0)
        log.file.sync()
    if found.used:
        last = found.used[-1]
        if last.is_sealed:
            with log_dir.files.open(last.file.path, write=True) as file:
                _rewrite_tail(file, last)
        else:
            _rewrite_tail(last.file, last)
    log_dir.files.sync_directory(log_dir.path)
    # Only now is the `FLOOR` record certain to be durable, and with it the jobs that were moved out of these segments.
    while found.used and found.used[0].number < found.replay.floor:
        log_dir.remove(found.used.pop(0).number)
    if isinstance(log_dir.files, FencedFiles):
        for log in _each_open([*found.used[-1:], *found.ahead]):
            if not log.is_sealed:
                _replace_with_copy(log_dir, log)


def _each_open(logs: list[LogFile]) -> Iterator[LogFile]:
    """Yield each file open, and close it again if it was closed before."""
    for log in logs:
        layer = log.reopen
        log.open()
        yield log
        if layer is not None:
            log.file.close()
            log.reopen = layer


def _rewrite_tail(file: OpenFile, log: LogFile) -> None:
    """Rewrite and fsync the part of a segment that is not known to be durable."""
    for start in range(log.synced, log.used, CHUNK_SIZE):
        file.write(file.read(min(CHUNK_SIZE, log.used - start), start), start)
    file.sync()
    log.synced = log.used


def _replace_with_copy(log_dir: LogDirectory, log: LogFile) -> None:
    """Replace a writable segment with a copy.

    A late write by the previous claim holder then goes to the unlinked file and cannot corrupt the log.
    """
    path = log_dir.file_path(log.number)
    with create_temporary(log_dir.files, path, 0o600) as copy:
        try:
            copy.preallocate(log.size)
            for start in range(0, log.used, CHUNK_SIZE):
                copy.write(log.file.read(min(CHUNK_SIZE, log.used - start), start), start)
            copy.sync()
            log_dir.files.rename(copy.path, path)
        except BaseException:
            log_dir.files.remove(copy.path)
            raise
    log_dir.files.sync_directory(log_dir.path)
    log.file.close()
    log.file = log_dir.files.open(path, write=True)


def _clear(file: OpenFile, start: int) -> int:
    """Zero the file from `start`, and return the length of the discarded data."""
    first, last = start, start
    while piece := file.read(CHUNK_SIZE, start):
        if used := len(piece.rstrip(b"\0")):
            last = start + used
            file.write(bytes(used), start)
        start += len(piece)
    return last - first
