"""Server-wide replies, aggregated from all owners."""

from __future__ import annotations

import os
import resource
from typing import TYPE_CHECKING, Final

import trio

from actors._errors import ActorCrashed
from actors.tubes._owner._messages import GetFigures
from transport.beanstalk import _replies as say

if TYPE_CHECKING:
    from actors.tubes._owner._messages import TubeFigures

    from ._server_state import ServerState

VERSION: Final = b"1.13"
"""The beanstalkd version whose protocol is implemented. Clients use it for feature detection."""


async def ask_all(lobby: ServerState) -> list[TubeFigures]:
    """Return the statistics of every owner, retrying after an owner crash."""
    gathered: list[TubeFigures] = []
    for owner in lobby.owners:
        while True:
            try:
                gathered.append(await owner.ask(GetFigures()))
                break
            except ActorCrashed:
                continue
    return gathered


async def list_tubes(lobby: ServerState) -> bytes:
    """Build the reply to `list-tubes`, in creation order."""
    tubes = sorted(tube for figures in await ask_all(lobby) for tube in figures.names)
    return say.listing(name for _, name in tubes)


async def server_figures(lobby: ServerState) -> bytes:
    """Build the reply to `stats`."""
    owners = await ask_all(lobby)
    traffic, settings = lobby.all_traffic(), lobby.settings
    usage = resource.getrusage(resource.RUSAGE_SELF)
    system = os.uname()
    return say.figures(
        [
            ("current-jobs-urgent", sum(owner.urgent for owner in owners)),
            ("current-jobs-ready", sum(owner.ready for owner in owners)),
            ("current-jobs-reserved", sum(owner.reserved for owner in owners)),
            ("current-jobs-delayed", sum(owner.delayed for owner in owners)),
            ("current-jobs-buried", sum(owner.buried for owner in owners)),
            *traffic.figures(),
            ("job-timeouts", sum(owner.timeouts for owner in owners)),
            ("total-jobs", sum(owner.total_jobs for owner in owners)),
            ("max-job-size", settings.max_job_size),
            ("current-tubes", sum(len(owner.names) for owner in owners)),
            ("current-connections", traffic.connections),
            ("current-producers", traffic.producers),
            ("current-workers", traffic.workers),
            ("current-waiting", traffic.waiting),
            ("total-connections", traffic.total_connections),
            ("pid", lobby.pid),
            ("version", VERSION),
            ("rusage-utime", f"{usage.ru_utime:.6f}"),
            ("rusage-stime", f"{usage.ru_stime:.6f}"),
            ("uptime", int(trio.current_time() - lobby.opened_at)),
            ("binlog-oldest-index", min((owner.oldest_file for owner in owners if owner.oldest_file), default=0)),
            ("binlog-current-index", max((owner.current_file for owner in owners), default=0)),
            ("binlog-records-migrated", sum(owner.migrated for owner in owners)),
            ("binlog-records-written", sum(owner.written for owner in owners)),
            ("binlog-max-size", settings.file_size),
            ("draining", lobby.has_drained),
            ("id", lobby.id),
            ("hostname", system.nodename.encode()),
            ("os", system.version.encode()),
            ("platform", system.machine.encode()),
        ]
    )
