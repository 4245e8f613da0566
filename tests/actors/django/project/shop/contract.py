"""Django's requirements for a task backend, and `app.testing` in its `TestCase`. `manage.py test` runs this."""

import json
from datetime import timedelta
from importlib import import_module
from unittest import mock

import pytest
from asgiref.sync import sync_to_async
from django.contrib.contenttypes.models import ContentType
from django.core.exceptions import ImproperlyConfigured
from django.db import connection, transaction
from django.test import TestCase, override_settings
from django.utils import timezone
from msgspec import msgpack

from actors.app import App
from actors.django import TaskBackend, _tasks

from . import jobs, tasks

api, errors, signals = (import_module(tasks.PACKAGE + name) for name in ("", ".exceptions", ".signals"))
backend = api.default_task_backend
InvalidTask = getattr(errors, "InvalidTask", None) or errors.InvalidTaskError


def with_backend(**params):
    return override_settings(TASKS={"default": {"BACKEND": "actors.django.TaskBackend", **params}})


def plain():
    pass


class Contract(TestCase):
    def setUp(self):
        self.jobs = self.enterContext(backend.app.testing())

    def finished(self, result):
        self.jobs.run(raises=False)
        result.refresh()
        assert result.is_finished
        assert result.enqueued_at <= result.started_at <= result.last_attempted_at <= result.finished_at
        return result

    def test_the_backend_supports_everything(self):
        assert isinstance(api.task_backends["default"], TaskBackend)
        assert (backend.alias, backend.app, backend.check()) == ("default", jobs.app, [])
        assert all(getattr(backend, f"supports_{each}") for each in ("defer", "async_task", "get_result", "priority"))

    def test_a_result_follows_its_task(self):
        for task in tasks.echo, tasks.echo_async, tasks.echo.using(priority=5.0, queue_name="retried"):
            with transaction.atomic():
                result = task.enqueue(1, task=(b"a", {2: None}))
            assert (result.status, result.attempts, result.task, result.is_finished) == ("READY", 0, task, False)
            assert result.started_at is result.last_attempted_at is result.finished_at is None
            assert result == backend.get_result(result.id) == task.get_result(result.id)
            with pytest.raises(ValueError, match="not finished"):
                result.return_value  # noqa: B018
            assert (
                self.finished(result).return_value
                == [result.args, result.kwargs]
                == [[1], {"task": ["a", {"2": None}]}]
            )
            assert (result.status, result.attempts, result.errors) == ("SUCCESSFUL", 1, [])

    def test_all_json_arrives(self):
        values = [2**63, -0.0, float("inf"), "\0 é 😀", api.TaskResultStatus.READY, {True: []}]
        assert json.dumps(self.finished(tasks.echo.enqueue(*values)).return_value[0]) == json.dumps(values)
        with pytest.raises(TypeError, match=r"Unsupported type.*datetime.*as with str\(\)"):
            tasks.echo.enqueue(timezone.now())

    def test_json_that_messagepack_lacks_arrives(self):
        for value in 2**64, -(2**63) - 1, {"deep": [10**400]}, "\udc80", {"\ud800": 1}:
            result = self.finished(tasks.echo.enqueue(value, key=value))
            assert result.return_value == [result.args, result.kwargs] == [[value], {"key": value}]

    def test_only_such_json_is_stored_as_text(self):
        path, store = tasks.echo.module_path, backend.app._route
        for value, stored in (2**64 - 1, path), (2**64, f"json:{path}"):
            arguments = store.find_blocking("get", tasks.echo.enqueue(value).id).job.arguments
            assert msgpack.encode(stored) in arguments
        assert b"[[18446744073709551616],{}]" in arguments

    async def test_the_async_methods(self):
        result = await tasks.echo_async.aenqueue()
        assert await tasks.echo_async.aget_result(result.id) == result
        await sync_to_async(self.jobs.run)()
        await result.arefresh()
        assert result.return_value == [[], {}]

    def test_an_exception_is_stored_and_logged_once(self):
        for cls in ValueError, SystemExit:
            with self.assertLogs(tasks.PACKAGE, "ERROR") as logs:
                result = self.finished(tasks.fail.enqueue(cls.__name__))
            [line], [error] = logs.output, result.errors
            assert "as requested" in line
            assert (result.status, error.exception_class, result.args) == ("FAILED", cls, [cls.__name__])
            assert error.traceback.endswith(f"{cls.__name__}: as requested\n")
            with pytest.raises(ValueError, match="Task failed"):
                result.return_value  # noqa: B018

    def test_a_keyboard_interrupt_propagates(self):
        with self.assertNoLogs(tasks.PACKAGE, "ERROR"), pytest.raises(KeyboardInterrupt):
            self.finished(tasks.fail.enqueue("KeyboardInterrupt"))

    def test_a_result_that_is_not_json_fails_the_task(self):
        [error] = self.finished(tasks.return_a_set.enqueue()).errors
        assert (error.exception_class, "Unsupported type" in error.traceback) == (TypeError, True)

    def test_each_step_sends_its_signal_and_is_logged(self):
        seen = []

        def receive(sender, task_result, **_):
            seen.append((sender, task_result.status))
            assert task_result.status == "READY", "A receiver's error must not fail the task."

        for signal in signals.task_enqueued, signals.task_started, signals.task_finished:
            signal.connect(receive)
            self.addCleanup(signal.disconnect, receive)
        with self.assertLogs(tasks.PACKAGE, "DEBUG") as logs, self.assertLogs("django.dispatch", "ERROR"):
            result = self.finished(tasks.echo.enqueue())
        assert seen == [(TaskBackend, status) for status in ("READY", "RUNNING", result.status)]
        for line, word in zip(logs.output, ["enqueued", "state=RUNNING", "state=SUCCESSFUL"], strict=True):
            assert (word in line, result.id in line, "NoneType" in line) == (True, True, False)

    def test_the_context_counts_attempts(self):
        for attempts in 1, 2, 13:
            result = tasks.succeed_on.using(queue_name="retried").enqueue(attempts)
            for _ in range(attempts):
                assert backend.get_result(result.id).status == "READY"
                self.jobs.run(advance=1000, raises=False)
            assert self.finished(result).return_value == [result.id, "RUNNING", min(attempts - 1, 10)]

    def test_the_highest_priority_runs_first(self):
        results = [tasks.echo.using(priority=priority).enqueue() for priority in (-100, 100, 0)]
        ordered = sorted(map(self.finished, results), key=lambda each: each.finished_at)
        assert [each.task.priority for each in ordered] == [100, 0, -100]

    def test_a_deferred_task_waits(self):
        for use_tz in True, False:
            with override_settings(USE_TZ=use_tz, TIME_ZONE="Asia/Tokyo"), backend.app.testing() as self.jobs:
                result = tasks.echo.using(run_after=timezone.now() + timedelta(hours=1)).enqueue()
                assert backend.get_result(result.id) == result
                assert [self.jobs.run(3000), self.jobs.run(600)] == [0, 1]
                assert timezone.is_aware(self.finished(result).finished_at) == use_tz

    def test_an_unknown_or_expired_result_does_not_exist(self):
        expired = self.finished(tasks.echo.enqueue()).id
        with pytest.raises(errors.TaskResultMismatch):
            tasks.fail.get_result(expired)
        self.jobs.run(advance=timedelta(days=8))
        for id in expired, "123", 123, "", "\0\ud800", jobs.query.enqueue_sync():
            with pytest.raises(errors.TaskResultDoesNotExist):
                backend.get_result(id)

    def test_a_task_is_validated_when_it_is_enqueued(self):
        task = tasks.echo.using(queue_name="retried")
        with with_backend(), pytest.raises(InvalidTask, match="Queue 'retried' is not valid"):
            task.enqueue()
        with pytest.raises(InvalidTask, match="could not import"):
            api.task(plain).enqueue()

    def test_a_task_that_this_code_lacks_waits_for_a_deploy_and_then_fails(self):
        result = tasks.echo.enqueue()
        for deploy_time, status in (600, "READY"), (-1, "FAILED"):
            with mock.patch.object(tasks, "echo") as other, mock.patch.object(_tasks, "DEPLOY_TIME", deploy_time):
                assert self.jobs.run(advance=100, raises=False) == 1
            assert (backend.get_result(result.id).status, other.mock_calls) == (status, [])

    def test_invalid_settings_are_named(self):
        for params, text in (
            ({"QUEUES": "default"}, "must list the queues"),
            ({"QUEUES": ["a b"]}, "Invalid job name"),
            ({"OPTIONS": {"url": ""}}, "keys from"),
            ({"OPTIONS": {"app": "shop.missing.app"}}, "Cannot import"),
            ({"OPTIONS": {"app": "shop.jobs.query"}}, "must name an App"),
            ({"OPTIONS": {"queues": {"mail": {}}}}, "keys from"),
            ({"OPTIONS": {"queues": {"default": {"retries": -1}}}}, "retries of job django.default"),
        ):
            with with_backend(**params), pytest.raises(ImproperlyConfigured, match=text):
                backend.app  # noqa: B018

    def test_every_kind_of_job_sees_the_transaction_of_the_test(self):
        ContentType.objects.create(app_label="test")
        assert [self.finished(task.enqueue()).return_value for task in (tasks.count, tasks.count_async)] == [1, 1]
        id = jobs.query_async.enqueue_sync()
        self.jobs.run()
        assert jobs.query_async.result_sync(id) == ContentType.objects.filter(app_label="test").count() == 1


class Eager(TestCase):
    def setUp(self):
        self.jobs = self.enterContext(backend.app.testing(eager=True))
        ContentType.objects.create(app_label="test")

    def test_a_task_has_finished_in_the_transaction_of_the_test(self):
        assert [task.enqueue().return_value for task in (tasks.count, tasks.count_async)] == [1, 1]

    async def test_an_awaited_enqueue_also_sees_that_transaction(self):
        assert [(await task.aenqueue()).return_value for task in (tasks.count, tasks.count_async)] == [1, 1]
        assert await jobs.query_async.result(await jobs.query_async.enqueue()) == 1

    def test_the_signals_keep_their_order(self):
        sent, names = [], ["task_enqueued", "task_started", "task_finished"]
        for name in names:
            getattr(signals, name).connect(receiver := lambda name=name, **_: sent.append(name), weak=False)
            self.addCleanup(getattr(signals, name).disconnect, receiver)
        tasks.echo.enqueue()
        assert sent == names

    def test_a_failure_is_raised_and_a_deferred_task_waits(self):
        with pytest.raises(KeyError, match="as requested"):
            tasks.fail.enqueue("KeyError")
        assert tasks.echo.using(run_after=timezone.now() + timedelta(hours=1)).enqueue().status == "READY"
        assert self.jobs.run(during=3600) == 1


class WithoutATester(TestCase):
    def test_jobs_are_only_recorded(self):
        assert backend.get_result(tasks.echo.enqueue().id).status == "READY"
        job = App("other", "sqlite:development.tenure.db").job(plain)
        assert job.get_sync(job.options(connection=connection).enqueue_sync()).state == "waiting"
