"""Make a call for a forked child that cannot open the file, because its parent had it open; see `sqlite._fork`."""

import pickle
import subprocess
import sys
import time
from contextlib import closing
from typing import Final

from leases import LeasesError, OutcomeUnknown, StoreUnavailable
lazy from leases._sql.sqlite._url import SqliteUrl

lazy from ._blocking import BlockingSqlite

_PROGRAM: Final = f"import pickle, sys; sys.path[:] = pickle.load(sys.stdin.buffer); import {__name__} as m; m.main()"
_START_TIME: Final = 10.0
"""Seconds that the process gets beyond the deadline."""


def call_in_subprocess(url: SqliteUrl, app: str, operation: str, call: object, deadline: float) -> object:
    """Do what `BlockingSqlite.run` does, in a new interpreter."""
    uid, seconds = f"sqlite:{url.path}", deadline - time.monotonic()
    request = pickle.dumps(sys.path) + pickle.dumps((url, app, call, seconds))
    command, timeout = [sys.executable, "-I", "-c", _PROGRAM], seconds + _START_TIME
    try:
        ended = subprocess.run(command, input=request, capture_output=True, timeout=timeout, check=False)
    except subprocess.TimeoutExpired:
        raise OutcomeUnknown(uid, operation, "the subprocess that opens the file did not end") from None
    except OSError as error:
        if error.errno is None:  # such as the TimeoutError of a signal handler
            raise
        raise StoreUnavailable(uid, operation, f"cannot start a subprocess to open the file: {error}") from error
    if ended.returncode or not ended.stdout:
        last_line = ended.stderr.decode(errors="replace").strip().rpartition("\n")[2]
        raise OutcomeUnknown(uid, operation, f"the subprocess ended with status {ended.returncode}: {last_line}")
    result: object = pickle.loads(ended.stdout)
    if isinstance(result, LeasesError):
        raise result
    return result


def main() -> None:
    """The program of the subprocess."""
    url, app, call, seconds = pickle.load(sys.stdin.buffer)
    result: object
    with closing(BlockingSqlite(url, app)) as store:
        try:
            result = store.run(call, time.monotonic() + seconds)
        except LeasesError as error:
            result = error
    pickle.dump(result, sys.stdout.buffer)
