"""A durable service on one store URL: background jobs, cron schedules, entities and supervised actors.

Start with `App`. `_running` composes its tree from the parts in `actors._jobs`. `_entities` connects entities to jobs,
subscribers and other processes, and `_tester` runs the jobs in a test.
"""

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
