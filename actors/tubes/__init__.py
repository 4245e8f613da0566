"""A beanstalkd-compatible work queue, built from actors.

Run the `TubeServer` actor under a supervisor, or run `tenure tubes`. `TubeClient` is a Trio client for this server or
beanstalkd. `TubeWorker` runs a handler for each job of a tube.

Tubes are sharded into slots by a hash of their name. Each slot has one owner actor (`_owner`), which holds a sans-I/O
job store (`_job_store`) and, with a data directory (`_datadir`), a write-ahead log (`_wal`). The frontend actor
(`_frontend`) serves all connections: it parses commands and sends them to the owners in batches.
"""

TYPE_CHECKING = False  # importing typing would delay `tenure tubes`
if TYPE_CHECKING:
    from ._client import (
        TubeClient as TubeClient,
        TubeDeadlineSoon as TubeDeadlineSoon,
        TubeDisconnected as TubeDisconnected,
        TubeDraining as TubeDraining,
        TubeJob as TubeJob,
        TubeJobTooBig as TubeJobTooBig,
        TubeNotFound as TubeNotFound,
        TubeNotIgnored as TubeNotIgnored,
        TubeRefused as TubeRefused,
        TubeTimedOut as TubeTimedOut,
    )
    from ._datadir._claim import claim_slots as claim_slots
    from ._errors import (
        DirectoryFailed as DirectoryFailed,
        DirectoryOfBeanstalkd as DirectoryOfBeanstalkd,
        DirectoryRefused as DirectoryRefused,
        LogDamaged as LogDamaged,
        LogFailed as LogFailed,
        TubesError as TubesError,
        TubeSettingsInvalid as TubeSettingsInvalid,
    )
    from ._frontend._frontend import Connect as Connect
    from ._metrics import TubeMetrics as TubeMetrics
    from ._program._dispatch import run_command_ as run_command_
    from ._server import Drain as Drain, GetAddresses as GetAddresses, TubeServer as TubeServer
    from ._settings import TubeSettings as TubeSettings
    from ._worker import TubeWorker as TubeWorker
else:
    from lifecycle._util._lazy import export_lazily

    export_lazily()
