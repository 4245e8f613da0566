"""A durable service on one store URL: background jobs, cron schedules, entities and supervised actors.

Start with `App`, whose calls go through `_client`. A job is a row of the job table (`_table`), or on etcd a channel
message (`_channels`). `_attempt` calls its function, and `_cron` enqueues ticks as jobs. `_entities` connects entities
to jobs, subscribers and other processes. `_running` composes the tree.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from actors._jobs._current import JobAttempt as JobAttempt, current_job as current_job
    from actors._jobs._info import (
        AttemptInfo as AttemptInfo,
        JobFailed as JobFailed,
        JobInfo as JobInfo,
        JobState as JobState,
    )
    from actors._jobs._queues import EnqueueFailed as EnqueueFailed
    from actors._jobs._retry import Retry as Retry

    from ._app import App as App
    from ._entities._job_ended import JobEnded as JobEnded
    from ._entities._topic import AppTopic as AppTopic
    from ._job import Job as Job, JobCall as JobCall
    from ._tester import JobTester as JobTester
else:
    from lifecycle._util._lazy import export_lazily

    export_lazily()
