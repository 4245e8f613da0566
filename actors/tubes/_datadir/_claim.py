"""The slots of a data directory that several machines can reach, claimed by one server at a time."""

from __future__ import annotations

import logging
import os
from contextlib import asynccontextmanager
from functools import partial
from typing import TYPE_CHECKING, Final

import attrs
import trio

from actors.tubes._errors import TubeSettingsInvalid
from lifecycle import LocalFiles
from lifecycle._util._background import running

from ._directory import look, open_directory
from ._fence import Fence, FencedFiles

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator
    from pathlib import Path

    from actors.tubes._settings import TubeSettings
    from leases import HeldClaim, Leases

    from ._topology import Topology

LOOK_EVERY: Final = 0.2
"""Seconds between two looks for how long the lease is good now."""

_log = logging.getLogger("tenure.tubes")


@asynccontextmanager
async def claim_slots(
    leases: Leases, settings: TubeSettings, *, ttl: int | None = None
) -> AsyncGenerator[TubeSettings, None]:
    """Claim all slots of a data directory for the length of a block. Gives the settings for the server that runs in it.

    Servers on several machines that see one directory, and claim it in one coordination store, have it one after the
    other, in the order in which they came. This waits for its turn, and says in the log who has them. `ttl` is for how
    many seconds they stay claimed when this process dies; see `Claim`.

    When the claim is lost, the body is cancelled, and the block leaves with `ClaimLost`. From the moment at which it
    may be lost, by the clock, nothing in the directory is changed and no client is answered; also in a process that was
    stopped, and goes on later. Raises `TubeSettingsInvalid` without a directory, `TubesError` for one that cannot be
    used with these settings, and what a `Claim` raises.
    """
    directory = settings.directory
    if directory is None:
        raise TubeSettingsInvalid(("slots are claimed for a directory, and there is none",))
    topology = await trio.to_thread.run_sync(look, LocalFiles(), directory, settings.slots)
    if topology is None:
        async with _hold(leases, "tubes/new", directory, ttl) as fence:
            files = FencedFiles(LocalFiles(), fence)
            topology = await trio.to_thread.run_sync(_make_ready, files, directory, settings.slots)
    async with _hold(leases, f"tubes/{topology.cluster}", directory, ttl) as fence:
        yield attrs.evolve(settings, fence=fence)


def _make_ready(files: FencedFiles, directory: Path, slots: int) -> Topology:
    """Let a directory have a name to be claimed by, if nobody has done so meanwhile."""
    topology = look(files, directory, slots)
    if topology is None:
        with open_directory(files, directory, slots) as made:
            topology = made.topology
    return topology


@asynccontextmanager
async def _hold(leases: Leases, name: str, directory: Path, ttl: int | None) -> AsyncGenerator[Fence, None]:
    claim = leases.claim(name, ttl=ttl, value=f"process {os.getpid()} on {os.uname().nodename}".encode())
    holder = await claim.holder()
    if holder is not None:
        who = holder.value.decode(errors="replace")
        _log.warning("%s: its slots are claimed by %s; this server waits for its turn", directory, who)
    async with claim as held:
        fence = Fence(held.token)
        fence.open_for(held.remaining())
        try:
            async with running(partial(_keep_open, fence, held)):
                yield fence
        finally:
            fence.open_for(0)


async def _keep_open(fence: Fence, held: HeldClaim) -> None:
    while True:
        await trio.sleep(LOOK_EVERY)
        fence.open_for(held.remaining())
