"""Tubes: a work-queue server that any beanstalkd client can use, built from actors.

`TubeServer` is the actor: give it to a supervisor, or run `tenure tubes`. `TubeClient` is a client on Trio, of this
server or any beanstalkd. `TubeWorker` runs a handler for each job of a tube.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

__all__ = [
    "Connect",
    "DirectoryDamaged",
    "DirectoryFailed",
    "DirectoryOfBeanstalkd",
    "DirectoryRefused",
    "DirectoryTaken",
    "Drain",
    "GetAddresses",
    "LogDamaged",
    "LogFailed",
    "LogFileMissing",
    "LogForeign",
    "LogTooNew",
    "TopologyDamaged",
    "TopologyDiffers",
    "TopologyMissing",
    "TopologyTooNew",
    "TubeClient",
    "TubeDeadlineSoon",
    "TubeDisconnected",
    "TubeDraining",
    "TubeJob",
    "TubeJobTooBig",
    "TubeMetrics",
    "TubeNotFound",
    "TubeNotIgnored",
    "TubeRefused",
    "TubeServer",
    "TubeSettings",
    "TubeSettingsInvalid",
    "TubeTimedOut",
    "TubeWorker",
    "TubesError",
    "claim_slots",
]

if TYPE_CHECKING:
    from ._client import (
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
    from ._datadir._claim import claim_slots
    from ._errors import (
        DirectoryDamaged,
        DirectoryFailed,
        DirectoryOfBeanstalkd,
        DirectoryRefused,
        DirectoryTaken,
        LogDamaged,
        LogFailed,
        LogFileMissing,
        LogForeign,
        LogTooNew,
        TopologyDamaged,
        TopologyDiffers,
        TopologyMissing,
        TopologyTooNew,
        TubesError,
        TubeSettingsInvalid,
    )
    from ._frontend._frontend import Connect
    from ._metrics import TubeMetrics
    from ._server import Drain, GetAddresses, TubeServer
    from ._settings import TubeSettings
    from ._worker import TubeWorker
else:
    from lifecycle._util._lazy import lazily

    # The command line listens before it loads anything of this.
    _PLACES = {
        "_client": (
            "TubeClient TubeDeadlineSoon TubeDisconnected TubeDraining TubeJob TubeJobTooBig TubeNotFound "
            "TubeNotIgnored TubeRefused TubeTimedOut"
        ),
        "_datadir._claim": "claim_slots",
        "_errors": (
            "DirectoryDamaged DirectoryFailed DirectoryOfBeanstalkd DirectoryRefused DirectoryTaken LogDamaged "
            "LogFailed LogFileMissing LogForeign LogTooNew TopologyDamaged TopologyDiffers TopologyMissing "
            "TopologyTooNew TubeSettingsInvalid TubesError"
        ),
        "_frontend._frontend": "Connect",
        "_metrics": "TubeMetrics",
        "_server": "Drain GetAddresses TubeServer",
        "_settings": "TubeSettings",
        "_worker": "TubeWorker",
    }

    __getattr__, __dir__ = lazily(globals(), _PLACES)
