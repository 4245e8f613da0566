"""A durable service on one store URL: background jobs, cron schedules, entities and supervised actors.

Start with `App`. `_running` composes its tree from the parts in `actors._jobs`. `_entities` connects entities to jobs,
subscribers and other processes, and `_tester` runs the jobs in a test.
"""

import _tenure.shadowing
lazy from actors._jobs._current import JobAttempt, current_job
lazy from actors._jobs._info import AttemptInfo, JobFailed, JobInfo, JobState
lazy from actors._jobs._queues import EnqueueFailed
lazy from actors._jobs._retry import Retry

lazy from ._app import App
lazy from ._entities._job_ended import JobEnded
lazy from ._entities._topic import AppTopic
lazy from ._job import Job, JobCall
lazy from ._tester import JobTester

__all__ = [
    "App", "AppTopic", "AttemptInfo", "EnqueueFailed", "Job", "JobAttempt", "JobCall", "JobEnded", "JobFailed",
    "JobInfo", "JobState", "JobTester", "Retry", "current_job",
]  # fmt: skip

_tenure.shadowing.require_packages("leases", "transport")
