"""Failover on shared storage: a distributed lock gives the data directory to one server at a time."""

import os
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from datetime import timedelta
from functools import partial
from pathlib import Path
from typing import Final

import attrs
import trio

from actors.tubes._errors import DirectoryRefused, TubeSettingsInvalid
from lifecycle import LocalFiles
from lifecycle._util._background import running
from lifecycle._util._durations import to_optional_whole_seconds
from lifecycle._util._logs import get_logger
from lifecycle._util._thread_limit import on_thread_limit
lazy from actors.tubes._settings import TubeSettings
lazy from leases import HeldClaim, Leases

from ._directory import inspect_directory, open_directory
from ._fence import Fence, FencedFiles
lazy from ._topology import Topology

FENCE_REFRESH_INTERVAL: Final = 0.2
"""Seconds between updates of the fence from the lease's remaining time."""

_log = get_logger("tenure.tubes")


@asynccontextmanager
async def claim_slots(
    leases: Leases, settings: TubeSettings, *, ttl: int | timedelta | None = None
) -> AsyncGenerator[TubeSettings]:
    """Hold a distributed lock on a data directory, and yield the settings for a server that runs inside the block.

    Servers that claim the same directory in the same coordination store acquire it in FIFO order. A standby logs the
    current holder and waits. As soon as the lease may have expired, the server stops writing to the directory and
    replying to clients, even if its process was suspended in the meantime. A write during which the lease expires is
    not acknowledged. A worker may still be processing a job when the next server redelivers it.

    Args:
        leases: The coordination store that all the servers use.
        settings: Server settings with a `directory`.
        ttl: Failover delay: seconds that the claim outlives this process. See `Claim`.

    Raises:
        ClaimLost: The claim was lost, and the body of the block was cancelled. Other `Claim` errors also propagate.
        TubeSettingsInvalid: `settings` has no directory.
        TubesError: The directory cannot be used with these settings.
    """
    ttl = to_optional_whole_seconds(ttl)
    directory = settings.directory
    if directory is None:
        raise TubeSettingsInvalid(("directory is required for claim_slots",))
    with on_thread_limit(partial(DirectoryRefused, directory)):
        topology = await trio.to_thread.run_sync(inspect_directory, LocalFiles(), directory, settings.slots)
    if topology is None:
        async with _hold(leases, "tubes/new", directory, ttl) as fence:
            files = FencedFiles(LocalFiles(), fence)
            with on_thread_limit(partial(DirectoryRefused, directory)):
                topology = await trio.to_thread.run_sync(_initialize, files, directory, settings.slots)
    async with _hold(leases, f"tubes/{topology.cluster}", directory, ttl) as fence:
        yield attrs.evolve(settings, fence=fence)


def _initialize(files: FencedFiles, directory: Path, slots: int) -> Topology:
    """Initialize the directory unless another server already has. Its cluster ID names the claim."""
    topology = inspect_directory(files, directory, slots)
    if topology is None:
        with open_directory(files, directory, slots) as made:
            topology = made.topology
    return topology


@asynccontextmanager
async def _hold(leases: Leases, name: str, directory: Path, ttl: int | None) -> AsyncGenerator[Fence]:
    claim = leases.claim(name, ttl=ttl, value=f"process {os.getpid()} on {os.uname().nodename}".encode())
    holder = await claim.holder()
    if holder is not None:
        who = holder.value.decode(errors="replace")
        _log.warning("Data directory %s is claimed by %s. Waiting as a standby.", directory, who)
    async with claim as held:
        fence = Fence(held.token)
        fence.open_for(held.remaining())
        try:
            async with running(partial(_refresh_fence, fence, held)):
                yield fence
        finally:
            fence.open_for(0)


async def _refresh_fence(fence: Fence, held: HeldClaim) -> None:
    while True:
        await trio.sleep(FENCE_REFRESH_INTERVAL)
        fence.open_for(held.remaining())
