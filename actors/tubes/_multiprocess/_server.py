"""The main process of the multiprocess server."""

import os
import secrets
import shutil
import socket
import tempfile
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final

import attrs
import trio

from actors._model.core._handlers import handles
from actors._model.supervision._child import Child
from actors._model.supervision._policy import one_for_one
from actors._supervision._backoff import Backoff
from actors.node import in_process
from actors.tubes._datadir._directory import DataDirectory, open_directory
from actors.tubes._datadir._fence import local_files
from actors.tubes._datadir._ids import ID_BLOCK_SIZE, RETRY_INTERVAL, save_next_id
from actors.tubes._datadir._topology import new_topology
from actors.tubes._listen import name_of
from actors.tubes._owner._slots import close_directory
from actors.tubes._server import Drain, GetAddresses
from actors.tubes._server_base import ServerBase
from actors.tubes._settings import TubeSettings
from actors.tubes._wal._blocking import run_to_completion
from lifecycle import LifecycleError
from lifecycle._lanes._draining import DrainingLane
from lifecycle._util._logs import get_logger
lazy from actors._model.core._ref import Ref
lazy from actors._model.core._reply import DeferredReply
lazy from actors.tubes._datadir._ids_file import IdsFile
lazy from lifecycle import RunBlocking

from ._frontend_process import LISTENERS, FrontendProcess, Settle, serve_listeners
from ._owner_process import OwnerProcess
from ._shared_memory import DRAINED, DRAINING, END, FAILING, NEEDED, NEXT, TUBE, UNLIMITED, SharedCounters
from ._worker_config import WorkerConfig, frontend_name, owner_name

SHUTDOWN_CALLS: Final = 2

_log = get_logger("tenure.tubes")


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
        self._shared: SharedCounters | None = None

    async def _begin(self) -> None:
        context, settings = self.context, self._settings
        self._run = run = DrainingLane(context.service, context.service.lanes.storage_io, SHUTDOWN_CALLS)
        self._folder = folder = Path(tempfile.mkdtemp(prefix="tenure-tubes-"))
        self._shared = shared = SharedCounters(folder, self._count, create=True)
        topology = new_topology(settings.slots)
        if settings.directory is not None:
            open_it = partial(open_directory, local_files(settings.fence), settings.directory, settings.slots)
            directory = self._directory = await run_to_completion(run, open_it)
            topology = directory.topology
        if settings.fence is not None:
            settings.fence.share(shared.open_until)
        shared.numbers[TUBE] = 1
        shared.numbers[NEXT] = 1 if self._directory is None else self._directory.ids.end
        shared.numbers[END] = UNLIMITED if self._directory is None else shared.numbers[NEXT]
        if self._directory is not None:
            self._helpers.append(context.start_soon(_reserve_ids, shared, self._directory.ids, run))
        ipc_listener = trio.socket.socket(trio.socket.AF_UNIX)
        await ipc_listener.bind(str(folder / LISTENERS))
        ipc_listener.listen(self._count)
        self._helpers.append(context.start_soon(serve_listeners, ipc_listener, self._listeners))
        config = WorkerConfig(
            settings=attrs.evolve(settings, fence=None),
            topology=topology,
            folder=folder,
            frontends=self._count,
            token=0 if settings.fence is None else settings.fence.token,
            id=secrets.token_hex(8),
        )
        async with trio.open_nursery() as nursery:
            for number in range(topology.slots):
                nursery.start_soon(self._start_process, OwnerProcess, config, number, owner_name(number))
        async with trio.open_nursery() as nursery:
            for number in range(self._count):
                nursery.start_soon(self._start_process, FrontendProcess, config, number, frontend_name(number))

    async def _start_process(self, body: Any, config: WorkerConfig, number: int, name: str) -> None:
        """Start a supervised child process."""
        strategy = one_for_one(max_restarts=10, within=60, backoff=Backoff(0.05, max=1))
        family = await self.context.supervise(strategy, Child[Any](in_process(body), config, number, name=name))
        self._supervisors.append(family)
        if body is FrontendProcess:
            self._frontends.append(family.child(name, FrontendProcess))

    async def _end(self) -> None:
        if self._directory is not None and self._shared is not None:
            await save_next_id(self._directory.ids, self._shared.numbers[NEXT], self._run)
            await close_directory(self._directory, self._run)
        if self._shared is not None:
            self._shared.close()
        if self._folder is not None:
            shutil.rmtree(self._folder, ignore_errors=True)

    def _listening_addresses(self) -> tuple[str, ...]:
        return self.get_addresses(GetAddresses())

    @handles(GetAddresses)
    def get_addresses(self, msg: GetAddresses) -> tuple[str, ...]:
        """See `GetAddresses`."""
        return tuple(map(name_of, self._listeners))

    @handles(Drain)
    def drain(self, msg: Drain) -> DeferredReply[None]:
        """See `Drain`."""
        assert self._shared is not None
        later, numbers = self.context.later(msg), self._shared.numbers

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


async def _reserve_ids(shared: SharedCounters, ids: IdsFile, run_blocking: RunBlocking) -> None:
    """Reserve blocks of job IDs for all owner processes, like `IdSequences.run`."""
    numbers = shared.numbers
    while True:
        while numbers[END] - numbers[NEXT] >= max(ID_BLOCK_SIZE // 2, numbers[NEEDED]):
            await trio.lowlevel.wait_readable(shared.wakeup_fd)
            os.read(shared.wakeup_fd, 4096)
        end = numbers[NEXT] + max(ID_BLOCK_SIZE, numbers[NEEDED])
        numbers[NEEDED] = 0
        try:
            await run_blocking(ids.reserve, end)
        except (OSError, LifecycleError) as error:
            if not numbers[FAILING]:
                _log.error("Cannot reserve more job ids, so new jobs are refused: %s", error)
            numbers[FAILING] = 1
            await trio.sleep(RETRY_INTERVAL)
        else:
            numbers[FAILING] = 0
            numbers[END] = end
