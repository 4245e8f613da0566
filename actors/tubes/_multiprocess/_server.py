"""The main process of the multiprocess server."""

from __future__ import annotations

import logging
import os
import secrets
import shutil
import tempfile
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import trio

from actors._core._handlers import handles
from actors._supervision._backoff import Backoff
from actors._supervision._child import Child
from actors._supervision._policy import one_for_one
from actors.node import in_process
from actors.tubes._datadir._directory import open_directory
from actors.tubes._datadir._fence import files_within
from actors.tubes._datadir._ids import AHEAD, RETRY, keep_last
from actors.tubes._datadir._topology import new_topology
from actors.tubes._datadir._topology_file import encode_topology
from actors.tubes._listen import name_of
from actors.tubes._server import Drain, GetAddresses
from actors.tubes._server_base import ServerBase
from actors.tubes._settings import TubeSettings
from actors.tubes._wal._blocking import run_to_its_end
from lifecycle import LifecycleError
from lifecycle._lanes._draining import DrainingLane

from ._frontend_process import LISTENERS, FrontendProcess, Settle, give_listeners
from ._owner_process import OwnerProcess
from ._shared_memory import DRAINED, DRAINING, END, EVERY, FAILING, NEEDED, NEXT, TUBE, SharedCounters
from ._worker_config import WorkerConfig, frontend_name, owner_name

if TYPE_CHECKING:
    import socket
    from collections.abc import Sequence

    from actors._core._ref import Ref
    from actors._core._reply import Later
    from actors.tubes._datadir._directory import DataDirectory
    from actors.tubes._datadir._ids_file import IdsFile
    from lifecycle import RunBlocking

LAST_CALLS: Final = 2

_log = logging.getLogger("tenure.tubes")


class TubeProcesses(ServerBase[GetAddresses | Drain]):
    """A tube server that supervises one process per slot, and `frontends` processes for clients.

    When an owner dies, its successor recovers the jobs from the log; without a data directory they are lost. Clients
    that had reserved any of them are disconnected, and the others wait. When a frontend dies, its clients are
    disconnected and their reserved jobs are requeued.
    """

    def __init__(self, settings: TubeSettings, listeners: Sequence[socket.socket], *, frontends: int = 1) -> None:
        super().__init__()
        self._settings = settings
        self._listeners = list(listeners)
        self._count = frontends
        self._frontends: list[Ref[Settle]] = []
        self._directory: DataDirectory | None = None
        self._folder: Path | None = None
        self._board: SharedCounters | None = None

    async def _begin(self) -> None:
        context, settings = self.context, self._settings
        self._run = run = DrainingLane(context.service, context.service.lanes.storage_io, LAST_CALLS)
        self._folder = folder = Path(tempfile.mkdtemp(prefix="tenure-tubes-"))
        self._board = board = SharedCounters(folder, self._count, create=True)
        topology = new_topology(settings.slots)
        if settings.directory is not None:
            open_it = partial(open_directory, files_within(settings.fence), settings.directory, settings.slots)
            directory = self._directory = await run_to_its_end(run, open_it)
            topology = directory.topology
        if settings.fence is not None:
            settings.fence.share(board.open_until)
        board.numbers[TUBE] = 1
        board.numbers[NEXT] = 1 if self._directory is None else self._directory.ids.end
        board.numbers[END] = EVERY if self._directory is None else board.numbers[NEXT]
        if self._directory is not None:
            self._helpers.append(context.start_soon(_keep_ids, board, self._directory.ids, run))
        door = trio.socket.socket(trio.socket.AF_UNIX)
        await door.bind(str(folder / LISTENERS))
        door.listen(self._count)
        self._helpers.append(context.start_soon(give_listeners, door, self._listeners))
        plan = WorkerConfig(
            str(folder), encode_topology(topology), self._count,
            None if settings.directory is None else str(settings.directory), settings.sync, settings.file_size,
            settings.max_job_size, settings.max_connections, settings.stall_timeout, id=secrets.token_hex(8),
            token=0 if settings.fence is None else settings.fence.token,
            max_memory=settings.max_memory, max_reserves=settings.max_reserves, verbosity=settings.verbosity,
        )  # fmt: skip
        async with trio.open_nursery() as nursery:
            for number in range(topology.slots):
                nursery.start_soon(self._keep, OwnerProcess, plan, number, owner_name(number))
        async with trio.open_nursery() as nursery:
            for number in range(self._count):
                nursery.start_soon(self._keep, FrontendProcess, plan, number, frontend_name(number))

    async def _keep(self, body: Any, plan: WorkerConfig, number: int, name: str) -> None:
        """Start a supervised child process."""
        strategy = one_for_one(max_restarts=10, within=60, backoff=Backoff(0.05, max=1))
        family = await self.context.supervise(strategy, Child[Any](in_process(body), plan, number, name=name))
        self._families.append(family)
        if body is FrontendProcess:
            self._frontends.append(family.child(name, FrontendProcess))

    async def _end(self) -> None:
        if self._directory is not None and self._board is not None:
            await keep_last(self._directory.ids, self._board.numbers[NEXT], self._run)
            await self._run(self._directory.close)
        if self._board is not None:
            self._board.close()
        if self._folder is not None:
            shutil.rmtree(self._folder, ignore_errors=True)

    @handles(GetAddresses)
    def get_addresses(self, msg: GetAddresses) -> tuple[str, ...]:
        """See `GetAddresses`."""
        return tuple(map(name_of, self._listeners))

    @handles(Drain)
    def drain(self, msg: Drain) -> Later[None]:
        """See `Drain`."""
        assert self._board is not None
        later, numbers = self.context.later(msg), self._board.numbers

        async def drain() -> None:
            for frontend in self._frontends:
                try:
                    await frontend.ask(Settle())  # waits for puts that are in flight to the owners
                except Exception as error:  # its connections died with it; the server must not
                    _log.warning("A frontend failed while entering drain mode: %s", error)
            numbers[DRAINED] = 1
            later.set(None)

        numbers[DRAINING] = 1
        self.context.start_soon(drain)
        return later


async def _keep_ids(board: SharedCounters, ids: IdsFile, run_blocking: RunBlocking) -> None:
    """Reserve blocks of job IDs for all owner processes, like `IdSequences.run`."""
    numbers = board.numbers
    while True:
        while numbers[END] - numbers[NEXT] >= max(AHEAD // 2, numbers[NEEDED]):
            await trio.lowlevel.wait_readable(board.bell)
            os.read(board.bell, 4096)
        end = numbers[NEXT] + max(AHEAD, numbers[NEEDED])
        numbers[NEEDED] = 0
        try:
            await run_blocking(ids.reserve, end)
        except (OSError, LifecycleError) as error:
            if not numbers[FAILING]:
                _log.error("Cannot reserve more job ids, so new jobs are refused: %s", error)
            numbers[FAILING] = 1
            await trio.sleep(RETRY)
        else:
            numbers[FAILING] = 0
            numbers[END] = end
