"""A durable service on one store URL: background jobs, cron schedules, entities and supervised actors.

Start with `App`. It adds no engine: a job is a channel with a worker (`_worker`), a schedule puts its ticks into such a
channel (`_scheduler`), and a singleton holds a distributed lock. `_running` composes the tree.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ._app import App as App
    from ._job import Job as Job, JobAttempt as JobAttempt, current_job as current_job
    from ._queues import EnqueueFailed as EnqueueFailed
else:
    from lifecycle._util._lazy import export_lazily

    export_lazily()
