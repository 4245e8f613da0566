"""The operator's view of an app's jobs, for the commands, the dashboard and the metrics.

The dashboard is a lower layer. It gets its `JobMonitor` from the running app, and loads nothing here without one.
"""

lazy from ._browser import Changed, JobBrowser, NotChanged
lazy from ._metrics import METRICS, JobMetrics
lazy from ._selection import JobSelection
lazy from ._status import JobMonitor, JobStatus, ScheduleStatus
lazy from ._view import LISTED_BYTES, Call, JobView, Omitted

__all__ = [
    "LISTED_BYTES", "METRICS", "Call", "Changed", "JobBrowser", "JobMetrics", "JobMonitor", "JobSelection", "JobStatus",
    "JobView", "NotChanged", "Omitted", "ScheduleStatus",
]  # fmt: skip
