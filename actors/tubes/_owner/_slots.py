"""The slots of a single-process server, with their shared data directory and ID sequences."""

from functools import partial
from typing import Final, final

from actors.tubes._datadir._directory import DataDirectory, open_directory
from actors.tubes._datadir._fence import local_files
from actors.tubes._datadir._ids import IdSequences
from actors.tubes._datadir._topology import new_topology
from actors.tubes._job_store._tube import DEFAULT
from actors.tubes._limits import JobMemory
from actors.tubes._wal._blocking import run_to_completion
from actors.tubes._wal._settings import LogSettings
from actors.tubes._wal._stalls import DiskStalls
from lifecycle import LeaseExpired
from lifecycle._lanes._draining import DrainingLane
from lifecycle._util._logs import get_logger
lazy from actors.tubes._settings import TubeSettings
lazy from lifecycle import ServiceContext

from ._slot import LogLocation, Slot

SHUTDOWN_CALLS: Final = 2

_log = get_logger("tenure.tubes")


@final
class Slots:
    """The slots of a server, from `open_slots` to `close`."""

    def __init__(
        self, directory: DataDirectory | None, run: DrainingLane, settings: TubeSettings, may_block: bool
    ) -> None:
        self.topology = topology = new_topology(settings.slots) if directory is None else directory.topology
        self.numbers = IdSequences(None if directory is None else directory.ids)
        log = LogSettings(settings.sync, settings.file_size, may_block)
        stalls = DiskStalls()
        limit, usage = settings.max_memory, [0] * topology.slots
        home = topology.slot_of(DEFAULT)
        self.all: tuple[Slot, ...] = tuple(
            Slot(
                number,
                self.numbers,
                (DEFAULT,) if number == home else (),
                None if directory is None else LogLocation(directory.files, directory.path, topology, number, log),
                None if limit is None else JobMemory(limit, usage, number),
                settings.max_reserves,
                stalls=stalls,
            )
            for number in range(topology.slots)
        )
        self._directory = directory
        self._run = run

    async def reserve_ids(self) -> None:
        """Reserve blocks of job IDs until cancelled."""
        await self.numbers.run(self._run)

    async def close(self) -> None:
        """Save the next job ID and unlock the directory. The owners must have stopped."""
        if self._directory is not None:
            await self.numbers.close(self._run)
            for slot in self.all:
                if slot.log is not None:
                    slot.log.release()
            await close_directory(self._directory, self._run)


async def open_slots(context: ServiceContext, settings: TubeSettings, *, may_block: bool) -> Slots:
    """Create the slots and open the data directory, if any. For `may_block`, see `LogSettings`.

    Raises `TubesError` without changing stored data.
    """
    run = DrainingLane(context, context.lanes.storage_io, SHUTDOWN_CALLS)
    if settings.directory is None:
        return Slots(None, run, settings, may_block)
    files = local_files(settings.fence)
    directory = await run_to_completion(run, partial(open_directory, files, settings.directory, settings.slots))
    return Slots(directory, run, settings, may_block)


async def close_directory(directory: DataDirectory, run: DrainingLane) -> None:
    """Unlock the data directory, unless the shutdown deadline has passed and a write may still be in flight."""
    try:
        await run(directory.close)
    except LeaseExpired:
        _log.warning("The shutdown deadline has passed. %s stays locked until the process exits.", directory.path)
