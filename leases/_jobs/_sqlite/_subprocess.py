"""Insert a job for a forked child that cannot open the file, because its parent had it open; see `sqlite._fork`."""

from __future__ import annotations

import pickle
import subprocess
import sys
import time
from contextlib import closing
from typing import TYPE_CHECKING, Final

from leases._errors import LeasesError, OutcomeUnknown, StoreUnavailable

if TYPE_CHECKING:
    from collections.abc import Sequence

    from leases._jobs._values import Inserted, NewJob
    from leases.sqlite._url import SqliteUrl

_PROGRAM: Final = f"import pickle, sys; sys.path[:] = pickle.load(sys.stdin.buffer); import {__name__} as m; m.main()"
_START_TIME: Final = 10.0
"""Seconds that the process gets beyond the deadline."""


def insert_in_subprocess(url: SqliteUrl, app: str, jobs: Sequence[NewJob], deadline: float) -> Inserted:
    """Do what `BlockingStore.insert_all` does, in a new interpreter."""
    uid, seconds = f"sqlite:{url.path}", deadline - time.monotonic()
    request = pickle.dumps(sys.path) + pickle.dumps((url, app, [*jobs], seconds))
    command, timeout = [sys.executable, "-I", "-c", _PROGRAM], seconds + _START_TIME
    try:
        ended = subprocess.run(command, input=request, capture_output=True, timeout=timeout, check=False)
    except subprocess.TimeoutExpired:
        raise OutcomeUnknown(uid, "enqueue", "the subprocess that stores the job did not end") from None
    except OSError as error:
        if error.errno is None:  # such as the TimeoutError of a signal handler
            raise
        raise StoreUnavailable(uid, "enqueue", f"cannot start a subprocess to store the job: {error}") from error
    if ended.returncode or not ended.stdout:
        last_line = ended.stderr.decode(errors="replace").strip().rpartition("\n")[2]
        raise OutcomeUnknown(uid, "enqueue", f"the subprocess ended with status {ended.returncode}: {last_line}")
    result: Inserted | LeasesError = pickle.loads(ended.stdout)
    if isinstance(result, LeasesError):
        raise result
    return result


def main() -> None:
    """The program of the subprocess."""
    from ._blocking import BlockingSqlite

    url, app, jobs, seconds = pickle.load(sys.stdin.buffer)
    result: Inserted | LeasesError
    with closing(BlockingSqlite(url, app)) as store:
        try:
            result = store.insert_all(jobs, time.monotonic() + seconds)
        except LeasesError as error:
            result = error
    pickle.dump(result, sys.stdout.buffer)
