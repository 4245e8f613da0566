"""`TaskBackend`: enqueue Django's tasks as jobs, and read their results."""

from contextlib import nullcontext, suppress
from datetime import UTC, datetime
from functools import cached_property
from typing import Any

from django.apps import apps
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.utils import timezone

from actors._jobs._info import job_info, stored_id
from actors.app._internals import route_of
from transport.wire._values import check_size
lazy from actors.app import App

from ._api import BaseTaskBackend, InvalidTask, exceptions, signals
from ._project import JOB_PREFIX, Binding, bind
from ._stored_json import loaded_value, stored_call
from ._tasks import Task, TaskResult, as_json, find_task, new_result, result_of


class TaskBackend(BaseTaskBackend):
    """A backend for `django.tasks` and its backport, `django-tasks`. Name it as `BACKEND` in the `TASKS` setting.

    Each of its `QUEUES` is a job named `django.QUEUE`, which `manage.py tenure_worker` serves. Its `OPTIONS` are:

    * `app`: the dotted path of the `App` that gets these jobs. The default is one named `django`, on Django's database.
    * `queues`: for each queue, options of `App.job` other than `loop` and `pause_on`. By default a task is not retried,
      and its result stays for a week.

    `QUEUES` defaults to `["default"]`. If it is empty, a task may use any queue name, and the names that are not in
    `queues` share the queue `default`. A project with one `App` and no tasks can leave out `TASKS`. A worker runs only
    one `App`, so a reusable Django application should declare tasks instead of jobs. To run a second app, add an entry
    for it to `TASKS`, and start another worker with `--backend ALIAS`.

    The backport is used if `django_tasks` is in `INSTALLED_APPS`.

    A store URL that leads to the `default` database joins its transactions, as an app without a URL does. A task that
    has joined one cannot be looked up until the commit.

    `task_started` is sent for each attempt. `task_finished` is sent once, when the task returns or fails permanently,
    even because it crashed its process. An error in a receiver of either signal is only logged.

    On PostgreSQL, Tenure connects with the engine's `get_connection_params()`, so short-lived login tokens and
    `assume_role` work. It does not call `get_new_connection()`, and sends no `connection_created` signal. Its tables
    have no models, so Django's commands treat them differently:

    * `migrate --check` and `--plan` ignore them.
    * `migrate --database ALIAS` creates or upgrades them with that alias's login, if it leads to the store's database.
    * `flush` does not delete the waiting tasks. To discard them, remove the store and run `migrate`.
    * On PostgreSQL, `inspectdb` also prints models for the `tenure_*` tables. Delete those models.
    """

    supports_defer: bool = True
    supports_async_task: bool = True
    supports_get_result: bool = True
    supports_priority: bool = True

    def __init__(self, alias: str, params: dict[str, Any]) -> None:
        super().__init__(alias, params)  # pyright: ignore[reportUnknownMemberType]
        self._params = params

    @cached_property
    def _binding(self) -> Binding:
        """Not part of the constructor, which `@task` calls while the app's module may be half imported."""
        if problems := TaskBackend.check(self):
            raise ImproperlyConfigured(f"{problems[0].msg} {problems[0].hint}")
        return bind(self.alias, self._params)

    def check_result_(self, name: str, value: object) -> None:
        """Raise `DoNotRetry` if the job `name` cannot store a task's return value."""
        job = self._binding.jobs.get(name.removeprefix(JOB_PREFIX))
        if job is not None and job.definition_.result is not None:
            job.definition_.result.encode(value)

    @property
    def app(self) -> App:
        """The app that runs its tasks, as in `with default_task_backend.app.testing()`."""
        return self._binding.app

    def enqueue(self, task: Task, args: Any, kwargs: Any) -> TaskResult:
        """Store a call. Inside `atomic`, it starts only after the commit; see :doc:`/howto/django`.

        If the store cannot join the transaction, the task is *held* with a delay of 20 seconds, which a thread renews
        until the transaction ends. These rules apply to held tasks and jobs alike:

        * The hold expires if it cannot be renewed in time, because the store is unavailable or other threads cannot
          run, as under gevent. The commit then logs a warning. A renewal also advances `JobInfo.enqueued_at`.
        * Nothing is held on etcd. Nothing is held with `AUTOCOMMIT` off either, because Django does not report such
          commits, or under Django's test runner, because a `TestCase` never commits.
        * A block that might be waiting for its held tasks releases them before the commit. That happens if it looks one
          up with `get` or `refresh`, calls `result` or `list` of any job, or enqueues more than the queue's `capacity`.
        * An `atomic` block on an alias other than `default` holds a task too, until all open blocks have ended. It is
          kept if one of them commits. If that alias leads to the store's PostgreSQL database, a job can join its
          transaction instead, with `job.options(connection=connections["other"])`.
        * A task with a delay of 20 seconds or more is held only once it is nearly due. Until then, *Run now* in the
          dashboard can start it before the commit.
        * A held job keeps its place among the jobs with its `lock=` key, so later jobs with that key wait for it. After
          a crash, they wait for the rest of the 20 seconds. In a PostgreSQL store, a job that was enqueued before the
          hold's last renewal may pass it.
        * A call with `unique=` can be merged into an earlier call, which your transaction does not hold. If that call
          starts before your commit, it misses your changes, so the job runs again afterward. A crash also causes one
          extra run.
        * A rollback does not delete a job with `unique=`, because another transaction's call may have been merged
          into it.

        Raises `InvalidTask`, `TypeError` for arguments that are too large or not JSON, and the errors of
        `Job.enqueue_sync`.
        """
        self.validate_task(task)  # pyright: ignore[reportUnknownMemberType]
        try:
            if task.func.__module__ == "__main__":
                raise ImportError("it is in the main script")
            find_task(task.module_path)
        except ImportError as error:
            advice = "Define it with @task as its outermost decorator, in an importable module."
            raise InvalidTask(f"A worker could not import the task {task.module_path}: {error}. {advice}") from None
        jobs = self._binding.jobs
        job = jobs.get(task.queue_name) or jobs["default"]
        try:
            for part in args, kwargs:  # before `as_json` copies them
                check_size(part, job.definition_.arguments.max_bytes)
        except ValueError as error:
            raise TypeError(f"Cannot enqueue {task.module_path}: invalid argument: {error}") from None
        try:
            args, kwargs = as_json([args, kwargs])
        except TypeError as error:
            advice = "A task takes only JSON data, so convert the value, as with str(), or pass a primary key."
            raise TypeError(f"Cannot enqueue {task.module_path}: {error}. {advice}") from None
        now, after = datetime.now(UTC), task.run_after
        if after is not None:
            after = after.replace(tzinfo=after.tzinfo or timezone.get_default_timezone()).astimezone(UTC)
        extras = {"backend": self.alias != "default" and self.alias, "priority": int(task.priority), "run_after": after}
        extras["queue"] = task.queue_name not in jobs and task.queue_name
        job = job.options(priority=int(task.priority), at=after)
        extras, tester = {name: x for name, x in extras.items() if x}, route_of(self.app).override
        with nullcontext() if tester is None else tester.deferring_jobs():  # This signal precedes the task's others.
            id = job.enqueue_sync(*stored_call(task.module_path, args, kwargs), now, **extras)
            result = new_result(task, id, args, kwargs, now)
            signals.task_enqueued.send(type(self), task_result=result)
        if tester is not None and tester.is_eager:
            with suppress(exceptions.TaskResultDoesNotExist):  # Its queue may keep no results.
                result.refresh()
        return result

    def get_result(self, result_id: str) -> TaskResult:
        """Return the current state of a task. A cancelled one is `FAILED`, and one that awaits a retry `READY`.

        Raises `TaskResultDoesNotExist` if it is unknown or has expired, `ImportError` if this code lacks its function,
        and the store's errors.
        """
        id = stored_id(str(result_id))
        found = route_of(self.app).find_blocking("get_result", id) if id.isprintable() else None
        if found is None or not found.job.arguments or not found.job.queue.startswith(JOB_PREFIX):
            raise exceptions.TaskResultDoesNotExist(result_id)
        if (job := route_of(self.app).registry.jobs.get(found.job.queue)) is None:
            raise exceptions.TaskResultDoesNotExist(result_id)
        has_value = found.state == "succeeded" and found.result
        value = job.result.codec.decode(found.result) if has_value and job.result is not None else None
        return result_of(job_info(job, found.summary()), loaded_value(value))

    def check(self, **kwargs: Any) -> list[checks.CheckMessage]:
        """Return the problems for Django's system checks."""
        if apps.is_installed("actors.django"):
            return []
        text = f"The backend of TASKS[{self.alias!r}] needs its Django application."
        return [checks.Error(text, hint="Add 'actors.django' to INSTALLED_APPS.", id="tenure.E001")]
