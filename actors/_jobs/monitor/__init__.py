"""The operator's view of an app's jobs, for the commands, the dashboard and the metrics.

The dashboard is a lower layer. It gets its `JobMonitor` from the running app, and loads nothing here without one.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ._browser import Changed as Changed, JobBrowser as JobBrowser, NotChanged as NotChanged
    from ._metrics import METRICS as METRICS, JobMetrics as JobMetrics
    from ._selection import JobSelection as JobSelection
    from ._status import JobMonitor as JobMonitor, JobStatus as JobStatus, ScheduleStatus as ScheduleStatus
    from ._view import LISTED_BYTES as LISTED_BYTES, Call as Call, JobView as JobView, Omitted as Omitted
else:
    from lifecycle._util._lazy import export_lazily

    export_lazily()
