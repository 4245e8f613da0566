"""A beanstalkd-compatible work queue, built from actors.

Run the `TubeServer` actor under a supervisor, or run `tenure tubes`. `TubeClient` is a Trio client for this server or
beanstalkd. `TubeWorker` runs a handler for each job of a tube.

Tubes are sharded into slots by a hash of their name. Each slot has one owner actor (`_owner`), which holds a sans-I/O
job store (`_job_store`) and, with a data directory (`_datadir`), a write-ahead log (`_wal`). The frontend actor
(`_frontend`) serves all connections: it parses commands and sends them to the owners in batches.
"""

import _tenure.shadowing

lazy from ._client import (
    TubeClient,
    TubeDeadlineSoon,
    TubeDisconnected,
    TubeDraining,
    TubeJob,
    TubeJobTooBig,
    TubeNotFound,
    TubeNotIgnored,
    TubeRefused,
    TubeTimedOut,
)
lazy from ._datadir._claim import claim_slots
lazy from ._errors import (
    DirectoryFailed,
    DirectoryOfBeanstalkd,
    DirectoryRefused,
    LogDamaged,
    LogFailed,
    TubesError,
    TubeSettingsInvalid,
)
lazy from ._frontend._frontend import Connect
lazy from ._metrics import TubeMetrics
lazy from ._program._dispatch import run_command_
lazy from ._server import Drain, GetAddresses, TubeServer
lazy from ._settings import TubeSettings
lazy from ._worker import TubeWorker

__all__ = [
    "Connect", "DirectoryFailed", "DirectoryOfBeanstalkd", "DirectoryRefused", "Drain", "GetAddresses", "LogDamaged",
    "LogFailed", "TubeClient", "TubeDeadlineSoon", "TubeDisconnected", "TubeDraining", "TubeJob", "TubeJobTooBig",
    "TubeMetrics", "TubeNotFound", "TubeNotIgnored", "TubeRefused", "TubeServer", "TubeSettings", "TubeSettingsInvalid",
    "TubeTimedOut", "TubeWorker", "TubesError", "claim_slots", "run_command_",
]  # fmt: skip

_tenure.shadowing.require_packages("transport")
