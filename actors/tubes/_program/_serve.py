"""Run the tube server as a standalone process, with signal handling and failover."""

import gc
import logging
import os
import signal
import socket
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import ExitStack
from functools import partial

import trio

from actors import StartFailed, open_system
from actors._command_errors import fail
from actors.tubes._errors import TubesError
from actors.tubes._frontend._frontend import StandaloneFrontend
from actors.tubes._listen import BACKLOG, Arrivals, close, name_of
from actors.tubes._server import Drain, TubeServer
from lifecycle import leaves
from lifecycle._runtime._signals import take_signals
from lifecycle._runtime._watchdog import DeadlineWatchdog
from lifecycle._util._logs import get_logger
lazy from actors.tubes._datadir._claim import claim_slots
lazy from actors.tubes._multiprocess._server import TubeProcesses
lazy from actors.tubes._settings import TubeSettings
lazy from leases import LeasesError, open_leases

type ServerFactory = Callable[[TubeSettings], TubeServer | TubeProcesses]
type Signals = AsyncIterator[int]

_log = get_logger("tenure.tubes")

SHUTDOWN_WITHIN = 10.0
"""Shutdown timeout in seconds, including the final flush."""


def serve(
    settings: TubeSettings,
    listeners: Sequence[socket.socket],
    arrivals: Arrivals,
    frontends: int | None = None,
    claim: tuple[str, int] | None = None,
) -> int:
    """Serve until SIGTERM or SIGINT and return the exit status.

    `frontends` selects multiprocess mode and gives the number of connection processes. `claim` is the store URL and TTL
    of a distributed lock to acquire on the data directory first.
    """
    arrivals.stop()
    gc.freeze()  # full collections block all clients, and need not rescan the imported modules

    def make(settings: TubeSettings) -> TubeServer | TubeProcesses:
        if frontends is not None:
            return TubeProcesses(settings, listeners, frontends=frontends)
        return TubeServer(settings, listeners=listeners, arrivals=arrivals.times, frontend=StandaloneFrontend)

    try:
        status = trio.run(_main, settings, make, listeners, claim)
    except BaseExceptionGroup as group:
        status = 1
        for leaf in leaves(group):
            _fail(leaf, status)
    except Exception as error:
        status = _fail(error, 1)
    for listener in listeners:
        close(listener)
    return status


def _fail(error: BaseException, status: int) -> int:
    return fail("tubes", str(error) if isinstance(error, (TubesError, LeasesError)) else repr(error), status)


async def _main(
    settings: TubeSettings, make: ServerFactory, listeners: Sequence[socket.socket], claim: tuple[str, int] | None
) -> int:
    with ExitStack() as stack:
        signals = take_signals(stack, "tubes", DeadlineWatchdog("tenure tubes", SHUTDOWN_WITHIN), signal.SIGUSR1)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGUSR1})
        if claim is None:
            return await _run(partial(make, settings), listeners, signals)
        where, ttl = claim
        status = 0
        async with trio.open_nursery() as nursery:
            waiting = trio.CancelScope()
            nursery.start_soon(_cancel_on_signal, signals, waiting, nursery.cancel_scope)
            async with open_leases(where) as leases, claim_slots(leases, settings, ttl=ttl) as claimed:
                waiting.cancel()
                for listener in listeners:
                    listener.listen(BACKLOG)
                status = await _run(partial(make, claimed), listeners, signals)
    return status


async def _cancel_on_signal(signals: Signals, waiting: trio.CancelScope, server_scope: trio.CancelScope) -> None:
    """Cancel `server_scope` on SIGTERM or SIGINT while waiting as a standby."""
    with waiting:
        async for number in signals:
            if number != signal.SIGUSR1:
                server_scope.cancel()


async def _run(
    make: Callable[[], TubeServer | TubeProcesses], listeners: Sequence[socket.socket], signals: Signals
) -> int:
    async with open_system(name="tubes", shutdown_within=SHUTDOWN_WITHIN) as system:
        try:
            server = await system.spawn(make, name="tubes")
        except StartFailed as error:
            logging.getLogger("tenure").setLevel(logging.CRITICAL)  # the error is printed below
            system.stop()
            return _fail(error.cause, 2)
        _log.info("Listening on %s (pid %d).", ", ".join(map(name_of, listeners)), os.getpid())
        async for number in signals:
            if number != signal.SIGUSR1:
                break
            await server.ask(Drain())
            _log.info("Drain mode: new jobs are refused.")
        # Release the address now so that a replacement can bind it.
        for listener in listeners:
            close(listener)
        system.stop()
    if system.report is not None and not system.report.is_healthy():
        return fail("tubes", f"unclean shutdown; recent jobs may not be on disk\n{system.report.render()}", 1)
    return 0
