"""The operator's view of an app's jobs, for the commands, the dashboard and the metrics. They import it from here."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ._metrics import METRICS as METRICS, JobMetrics as JobMetrics
    from ._status import (
        ChannelJobs as ChannelJobs,
        JobBrowser as JobBrowser,
        JobMonitor as JobMonitor,
        JobStatus as JobStatus,
        JobView as JobView,
    )
else:
    from lifecycle._util._lazy import export_lazily

    export_lazily()
