"""Server-wide replies, aggregated from all owners."""

from __future__ import annotations

import os
import resource
from typing import TYPE_CHECKING, Final

import trio

from actors.tubes import _replies as protocol

if TYPE_CHECKING:
    from ._owner_client import OwnerClient
    from ._server_state import ServerState
    from ._session_task import Steps

VERSION: Final = b"1.13"
"""The beanstalkd version whose protocol is implemented. Clients use it for feature detection."""


def list_tubes(client: OwnerClient) -> Steps[bytes]:
    """Build the reply to `list-tubes`, in creation order."""
    owners = yield from client.collect_stats()
    tubes = sorted(tube for stats in owners for tube in stats.names)
    return protocol.listing(name for _, name in tubes)


def server_stats(server: ServerState, client: OwnerClient) -> Steps[bytes]:
    """Build the reply to `stats`."""
    has_drained = server.has_drained  # read first, so that the reply cannot overtake that of the last accepted put
    owners = yield from client.collect_stats()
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
            ("draining", has_drained),
            ("id", server.id),
            ("hostname", system.nodename.encode()),
            ("os", system.version.encode()),
            ("platform", system.machine.encode()),
        ]
    )
