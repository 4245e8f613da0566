"""Validate the options, open the socket and start the server.

The socket listens before Trio is imported, so early clients wait in the backlog until recovery finishes. The data
directory is validated first, so a server that cannot start never accepts connections.

Test suites of clients wait only 0.1 s for the socket, so `test_startup_imports.py` limits what is imported before it.
"""

import os
import signal
import socket
import sys
lazy import argparse
lazy import logging
lazy import pwd
lazy from importlib.util import find_spec
lazy from pathlib import Path
lazy from typing import Any, NoReturn

from actors._command_errors import fail
from actors.tubes._listen import BACKLOG, Arrivals, close, inherited, listen
lazy from actors.tubes._datadir._directory import check_can_open, inspect_directory
lazy from actors.tubes._errors import TubesError
lazy from actors.tubes._settings import TubeSettings
lazy from lifecycle import LocalFiles

lazy from ._serve import serve

MIN_FILE_SIZE, MAX_FILE_SIZE, MAX_JOB_SIZE = 2**16, 2**31, 2**30

CANNOT_LISTEN = 111
"""The exit status that beanstalkd uses for this error."""


def run(options: argparse.Namespace) -> int:
    """Start the server. Return an exit status if it cannot start; otherwise exit the process when it stops."""
    _clamp_options(options)
    if options.directory is not None and not _is_empty_directory(options.directory):
        status = _check_directory(options)
        if status:
            return status
    try:
        backlog = BACKLOG if options.claim_in is None else None  # a standby must not accept connections
        listeners = inherited()
        if not listeners:
            listeners = [listen(options.host, options.port, backlog=backlog)]
        elif options.address_options:
            ignored = " ".join(options.address_options)
            sys.stderr.write(f"tenure tubes: ignoring {ignored}, because it has inherited its socket (LISTEN_FDS)\n")
    except OSError as error:
        problem = error.strerror or error
        return fail("tubes", f"cannot listen on {options.host} port {options.port}: {problem}", CANNOT_LISTEN)
    if options.user is not None and (refusal := _drop_privileges(options.user)):
        for listener in listeners:
            close(listener)
        return fail("tubes", f"cannot run as user {options.user!r}: {refusal}", 2)
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGUSR1})  # fatal until its handler is installed
    return _serve(options, listeners, Arrivals(listeners))


def _clamp_options(options: argparse.Namespace) -> None:
    """Accept, with a warning, the values that beanstalkd accepts and this server cannot use."""
    warnings = ["-c and -n are ignored: the log is always compacted"] if options.obsolete else []
    if options.max_job_size > MAX_JOB_SIZE:
        options.max_job_size = MAX_JOB_SIZE
        warnings.append(f"maximum job size (-z) lowered to {MAX_JOB_SIZE} bytes")
    if not MIN_FILE_SIZE <= options.file_size <= MAX_FILE_SIZE:
        options.file_size = min(max(options.file_size, MIN_FILE_SIZE), MAX_FILE_SIZE)
        warnings.append(f"log file size (-s) set to {options.file_size} bytes")
    for warning in warnings:
        sys.stderr.write(f"tenure tubes: {warning}\n")


def _serve(options: argparse.Namespace, listeners: list[socket.socket], arrivals: Arrivals) -> NoReturn:
    verbose: int = options.verbose
    levels = (logging.WARNING, logging.INFO, logging.DEBUG)
    logging.basicConfig(level=levels[min(verbose, 2)], format="%(asctime)s %(levelname)s %(message)s")
    claim = None if options.claim_in is None else (options.claim_in, options.claim_ttl)
    status = serve(_settings(options), listeners, arrivals, options.processes, claim)
    # Shutdown is complete. Skip interpreter teardown, which takes longer than starting the next server.
    logging.shutdown()
    sys.stdout.flush()
    os._exit(status)


def _is_empty_directory(path: str) -> bool:
    """Return whether there is nothing to validate. The imports of `_check_directory` triple the time to listen."""
    try:
        return not os.listdir(path)
    except OSError:
        return False


def _check_directory(options: argparse.Namespace) -> int:
    """Validate the data directory without modifying its data. Return an exit status."""
    try:  # no trial lock for a standby, which waits, or before -u, where root would own the lock file
        check = check_can_open if options.claim_in is None and options.user is None else inspect_directory
        check(LocalFiles(), Path(options.directory), options.slots)
    except TubesError as error:
        return fail("tubes", str(error), 2)
    return 0


def _settings(options: argparse.Namespace) -> TubeSettings:
    sync: Any = options.sync / 1000 if options.sync else "always"
    return TubeSettings(
        slots=options.slots,
        directory=None if options.directory is None else Path(options.directory),
        sync="never" if options.sync is None else sync,
        file_size=options.file_size,
        max_job_size=options.max_job_size,
        max_connections=options.connections,
        stall_timeout=options.stall,
        max_memory=options.max_memory,
        max_reserves=options.max_reserves,
        verbosity=min(options.verbose, 2),
    )


def _drop_privileges(user: str) -> str | None:
    """Drop privileges to a user and its primary group. Returns the reason if the server cannot run as that user."""
    # Python imports modules on demand, so an unreadable installation would fail at an arbitrary later moment.
    specs = [find_spec(name) for name in ("actors", "leases", "lifecycle", "transport", "trio", "json")]
    try:
        entry = pwd.getpwnam(user)
        if os.geteuid() == 0:
            os.setgroups([])
        os.setgid(entry.pw_gid)
        os.setuid(entry.pw_uid)
    except KeyError:
        return "no such user"
    except OSError as error:
        return f"{error.strerror}; -u requires root"
    for spec in specs:
        if spec is not None and spec.origin is not None and not os.access(spec.origin, os.R_OK):
            return f"it cannot read {spec.origin}; install Python and Tenure where that user can read them"
    return None
