"""Server-wide replies, aggregated from all owners."""

from __future__ import annotations

import os
import resource
from typing import TYPE_CHECKING, Final

import trio

from actors._errors import ActorCrashed
from actors.tubes import _replies as protocol
from actors.tubes._owner._messages import GetStats

if TYPE_CHECKING:
    from actors.tubes._owner._messages import OwnerStats

    from ._server_state import ServerState

VERSION: Final = b"1.13"
"""The beanstalkd version whose protocol is implemented. Clients use it for feature detection."""


async def collect_stats(server: ServerState) -> list[OwnerStats]:
    """Return the statistics of every owner, retrying after an owner crash."""
    gathered: list[OwnerStats] = []
    for owner in server.owners:
        while True:
            try:
                gathered.append(await owner.ask(GetStats()))
                break
            except ActorCrashed:
                continue
    return gathered


async def list_tubes(server: ServerState) -> bytes:
    """Build the reply to `list-tubes`, in creation order."""
    tubes = sorted(tube for stats in await collect_stats(server) for tube in stats.names)
    return protocol.listing(name for _, name in tubes)


async def server_stats(server: ServerState) -> bytes:
    """Build the reply to `stats`."""
    owners = await collect_stats(server)
    counters, settings = server.total_counters(), server.settings
    usage = resource.getrusage(resource.RUSAGE_SELF)
    system = os.uname()
    return protocol.stats(
        [
            ("current-jobs-urgent", sum(owner.urgent for owner in owners)),
            ("current-jobs-ready", sum(owner.ready for owner in owners)),
            ("current-jobs-reserved", sum(owner.reserved for owner in owners)),
            ("current-jobs-delayed", sum(owner.delayed for owner in owners)),
            ("current-jobs-buried", sum(owner.buried for owner in owners)),
            *counters.stats(),
            ("job-timeouts", sum(owner.timeouts for owner in owners)),
            ("total-jobs", sum(owner.total_jobs for owner in owners)),
            ("max-job-size", settings.max_job_size),
            ("current-tubes", sum(len(owner.names) for owner in owners)),
            ("current-connections", counters.connections),
            ("current-producers", counters.producers),
            ("current-workers", counters.workers),
            ("current-waiting", counters.waiting),
            ("total-connections", counters.total_connections),
            ("pid", server.pid),
            ("version", VERSION),
            ("rusage-utime", f"{usage.ru_utime:.6f}"),
            ("rusage-stime", f"{usage.ru_stime:.6f}"),
            ("uptime", int(trio.current_time() - server.opened_at)),
            ("binlog-oldest-index", min((owner.oldest_file for owner in owners if owner.oldest_file), default=0)),
            ("binlog-current-index", max((owner.current_file for owner in owners), default=0)),
            ("binlog-records-migrated", sum(owner.migrated for owner in owners)),
            ("binlog-records-written", sum(owner.written for owner in owners)),
            ("binlog-max-size", settings.file_size),
            ("draining", server.has_drained),
            ("id", server.id),
            ("hostname", system.nodename.encode()),
            ("os", system.version.encode()),
            ("platform", system.machine.encode()),
        ]
    )
