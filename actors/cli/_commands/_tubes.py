"""`tenure tubes`: parse the options, open the socket and start the server.

The socket listens before Trio is imported, so early clients wait in the backlog until recovery finishes. The data
directory is validated first, so a server that cannot start never accepts connections.
"""

from __future__ import annotations

import os
import signal
import sys
from typing import TYPE_CHECKING, Any, NoReturn

from actors.cli._help import fail
from actors.cli._parser import Parser, integer

if TYPE_CHECKING:
    import argparse
    import socket

    from actors.tubes import TubeSettings
    from actors.tubes._listen import Arrivals

DESCRIPTION = """\
The single-letter options are the same as beanstalkd's."""

EPILOG = """\
SIGTERM or Ctrl-C flushes acknowledged changes and stops the server. SIGUSR1 enters drain mode, which rejects new jobs.
Socket activation is supported through LISTEN_FDS.

Exit status: 0 clean shutdown; 1 failure; 2 invalid arguments or data directory; 70 shutdown timeout; 111 cannot listen
on the address."""

OFFLINE = {
    "show": "Show the hash, partition and slot of tubes.",
    "check": "Check a data directory for corruption.",
    "export": "Write the jobs of a data directory into a file.",
    "import": "Create a data directory from an export or a beanstalkd binlog.",
}
"""Subcommands that need no running server."""

MIN_FILE_SIZE, MAX_FILE_SIZE, MAX_JOB_SIZE = 2**16, 2**31, 2**30

CANNOT_LISTEN = 111
"""The exit status that beanstalkd uses for this error."""


def run(arguments: list[str]) -> int:
    """Run `tenure tubes` and return its exit status."""
    if arguments and arguments[0] in OFFLINE:
        from ._tubes_offline import run as run_offline

        return run_offline(arguments)
    command = parser()
    options = command.parse(arguments)
    if options.claim_in is not None and options.directory is None:
        command.error("--claim-in requires -b DIR")
    _clamp_options(options)
    if options.directory is not None:
        status = _check_directory(options)
        if status:
            return status
    from actors.tubes._listen import BACKLOG, Arrivals, close, inherited, listen

    try:
        backlog = BACKLOG if options.claim_in is None else None  # a standby must not accept connections
        listeners = inherited() or [listen(options.host, options.port, backlog=backlog)]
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
    import logging

    from ._tubes_server import serve

    verbose: int = options.verbose
    levels = (logging.WARNING, logging.INFO, logging.DEBUG)
    logging.basicConfig(level=levels[min(verbose, 2)], format="%(asctime)s %(levelname)s %(message)s")
    claim = None if options.claim_in is None else (options.claim_in, options.claim_ttl)
    status = serve(_settings(options), listeners, arrivals, options.processes, claim)
    # Shutdown is complete. Skip interpreter teardown, which takes longer than starting the next server.
    logging.shutdown()
    sys.stdout.flush()
    os._exit(status)


def _check_directory(options: argparse.Namespace) -> int:
    """Validate the data directory without modifying its data. Return an exit status."""
    from pathlib import Path

    from actors.tubes import TubesError
    from actors.tubes._datadir._directory import look, try_directory
    from lifecycle import LocalFiles

    try:  # no trial lock for a standby, which waits, or before -u, where root would own the lock file
        check = try_directory if options.claim_in is None and options.user is None else look
        check(LocalFiles(), Path(options.directory), options.slots)
    except TubesError as error:
        return fail("tubes", str(error), 2)
    return 0


def _settings(options: argparse.Namespace) -> TubeSettings:
    from pathlib import Path

    from actors.tubes import TubeSettings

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
    import pwd
    from importlib.util import find_spec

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


def parser() -> Parser:
    """Build the argument parser."""
    parser = Parser("tubes", DESCRIPTION, EPILOG, OFFLINE)
    parser.allow_abbrev = True
    add: Any = parser.add_argument
    add(
        "-l",
        dest="host",
        default="0.0.0.0",
        metavar="ADDR",
        help="Listen on this address, or on unix:PATH (default: %(default)s).",
    )
    add(
        "-p",
        dest="port",
        type=integer(0, 65535),
        default=11300,
        metavar="PORT",
        help="Listen on this port (default: %(default)s).",
    )
    add("-b", dest="directory", metavar="DIR", help="Persist jobs in a write-ahead log in this directory.")
    add(
        "-f",
        dest="sync",
        type=integer(0, 2**31),
        default=50,
        metavar="MS",
        help="Fsync within this many milliseconds of a write; 0: before every reply (default: %(default)s).",
    )
    add(
        "-F",
        dest="sync",
        action="store_const",
        const=None,
        help="Never fsync. A power loss can lose recent jobs. The last of -f and -F wins.",
    )
    add(
        "-s",
        dest="file_size",
        type=integer(0, 2**63),
        default=10 * 2**20,
        metavar="BYTES",
        help="Size of each log file (default: %(default)s).",
    )
    add(
        "-z",
        dest="max_job_size",
        type=integer(0, 2**63),
        default=65535,
        metavar="BYTES",
        help="Maximum job size (default: %(default)s).",
    )
    add("-u", dest="user", metavar="USER", help="Switch to this user after opening the socket.")
    add("-V", dest="verbose", action="count", default=0, help="Log connections; twice: also commands.")
    add("-c", "-n", dest="obsolete", action="store_true", help="Ignored, as in beanstalkd.")
    add("-v", action="version", version="tenure tubes, as beanstalkd 1.13", help="Show the version and exit.")
    add(
        "--slots",
        type=integer(1, 4096),
        default=1,
        metavar="N",
        help="Number of shards for tubes; fixed when the data directory is created (default: %(default)s).",
    )
    add(
        "--processes",
        type=integer(1, 64),
        nargs="?",
        const=1,
        metavar="N",
        help="Run one process per slot, plus N for client connections (default of N: %(const)s).",
    )
    add(
        "--connections",
        type=integer(1, 2**31),
        default=10_000,
        metavar="N",
        help="Maximum open connections, lowered to fit ulimit -n; further clients wait (default: %(default)s).",
    )
    add(
        "--max-memory",
        type=integer(1, 2**62),
        metavar="BYTES",
        help="Answer put with OUT_OF_MEMORY when jobs use this much memory (default: no limit).",
    )
    add(
        "--max-reserves",
        type=integer(1, 2**31),
        metavar="N",
        help="Bury a job that comes back after N reserves (default: no limit).",
    )
    add(
        "--stall",
        type=integer(1, 2**31),
        default=60,
        metavar="SECONDS",
        help="Disconnect a client that stalls for this long while sending a job (default: %(default)s).",
    )
    add(
        "--claim-in",
        metavar="URL",
        help="Lock the data directory in this store (etcd://HOST:PORT or sqlite:PATH), or wait as a standby.",
    )
    add(
        "--claim-ttl",
        type=integer(1, 2**31),
        default=15,
        metavar="SECONDS",
        help="Failover delay before a standby takes over from a dead server (default: %(default)s).",
    )
    return parser
