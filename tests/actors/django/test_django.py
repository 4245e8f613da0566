"""`actors.django` in a real project."""

import re
import signal
import time

import django
import pytest

from actors.django._databases import postgres_url
from actors.django._sqlite_store import sqlite_url
from leases._sql.postgres._url import PostgresUrl
from tests._polling import wait_for
from tests._postgres import sql
from tests.project.tutorial_runner import marked_blocks

from .conftest import database_settings

on_sqlite = pytest.mark.parametrize("project", ["sqlite"], indirect=True)
on_postgres = pytest.mark.parametrize("project", ["postgresql"], indirect=True)


def wait_for_error(child, text):
    wait_for(lambda: text in "".join(child.errors), describe=lambda: "".join(child.errors))


def test_the_backend_keeps_its_contract_and_tests_reach_no_real_store(project):
    project.fork = False  # This also checks the order of imports during `django.setup()`.
    project.variables["TENURE_STORE"] = "sqlite:variable.tenure.db"
    project.manage("test", "shop.contract")
    assert [*project.folder.glob("*.tenure.*")] == []
    assert not project.url or not sql(project.url, "SELECT tablename FROM pg_tables WHERE schemaname = 'public'")


@on_sqlite
@pytest.mark.system
def test_the_backport_is_used_if_it_is_installed_and_tests_can_run_in_parallel(project):
    pytest.importorskip("django_tasks", reason=f"Django {django.__version__} needs no backport")
    project.settings["INSTALLED_APPS"] = ["django.contrib.contenttypes", "shop", "actors.django", "django_tasks"]
    project.manage("test", "shop.contract", "--parallel", "2")
    assert [*project.folder.glob("*.tenure.*")] == []


@on_sqlite
@pytest.mark.system
def test_the_store_is_replaced_while_pytest_django_collects(project):
    """The real plugin would change every test of this suite."""
    code = "import sys; sys.modules['pytest_django.plugin'] = sys; tasks.echo.enqueue().refresh()"
    project.shell(code)
    assert [*project.folder.glob("*.tenure.*")] == []
    project.shell(f"import os; del os.environ['PYTEST_VERSION']; {code}")  # A program has only imported the plugin.
    assert (project.folder / "db.tenure.sqlite3").exists()


TRANSACTIONS = """
    with transaction.atomic():
        kept = tasks.echo.enqueue()
        kept.refresh()
        with transaction.atomic():
            tasks.echo.enqueue()
            jobs.query.enqueue_sync()
            transaction.set_rollback(True)
        print(len(jobs.query.list_sync()), end=" ")
        jobs.query.enqueue_sync()
    kept.refresh()
    print(len(jobs.query.list_sync()))
"""


@on_postgres
@pytest.mark.parametrize(
    "setup",
    ["default", "pooler", *(pytest.param(each, marks=pytest.mark.system) for each in ("options", "pool", "psycopg2"))],
)
def test_tasks_and_jobs_join_the_transaction(project, postgres, setup):
    options = {"options": {"isolation_level": 4, "server_side_binding": True, "assume_role": "tenure"}}
    project.database["OPTIONS"] = {**options, "pool": {"pool": True}}.get(setup, {})
    if setup == "psycopg2":  # Django prefers psycopg 3, which Tenure's own connections need.
        project.fork = False
        with (project.folder / "shop/settings.py").open("a") as file:
            module = "django.db.backends.postgresql.base"
            file.write(f"import sys; sys.modules['psycopg'] = None; import {module}; del sys.modules['psycopg']\n")
    with postgres.pooler() as endpoint:
        if setup == "pooler":
            project.database |= database_settings(project.url.replace(postgres.endpoint, endpoint))
            project.variables["TENURE_STORE"] = project.url
        explicit = "    jobs.query_async.options(connection=connection).enqueue_sync()"
        assert project.shell(TRANSACTIONS + explicit) == "0 1\n"
    queues = sql(project.url, "SELECT queue FROM tenure_jobs ORDER BY at")
    assert queues == [("django.default",), ("query",), ("query_async",)]


@pytest.mark.system
@pytest.mark.smoke
def test_another_store_commits_at_once(project, request):
    if project.url:
        project.variables["TENURE_STORE"] = request.getfixturevalue("postgres").create_database()
    assert project.shell(TRANSACTIONS) == "1 2\n"


@on_postgres
@pytest.mark.parametrize(
    "database", [pytest.param({"CONN_MAX_AGE": None}, marks=pytest.mark.smoke), {}, {"OPTIONS": {"pool": True}}]
)
@pytest.mark.system
def test_no_job_fails_for_a_connection_that_was_lost_or_that_another_job_has_spoiled(project, database):
    project.database |= database
    project.manage("migrate")
    assert sql(project.url, "SELECT count(*) FROM tenure_jobs") == [(0,)]
    with project.start("tenure_worker") as worker:
        output = project.shell("""
            for leak in False, False, True, False:
                calls = [(jobs.query, jobs.query.enqueue_sync(leak)) for _ in range(8)]
                calls.append((jobs.query_async, jobs.query_async.enqueue_sync()))
                print(sum([job.result_sync(id, 60) == 0 for job, id in calls]))
                connection.cursor().execute(
                    "SELECT pg_terminate_backend(pid, 10000) FROM pg_stat_activity "
                    "WHERE datname = current_database() AND application_name = '' AND pid <> pg_backend_pid()")
        """)
    assert output == "9\n" * 4
    assert "".join(worker.errors).count("Job query ended inside a transaction") == 8


@on_postgres
@pytest.mark.system
def test_long_tasks_do_not_exhaust_a_pool_and_a_blocked_thread_delays_no_timeout(project):
    project.database["OPTIONS"] = {"pool": True}
    project.manage("migrate")
    with project.start("tenure_worker", "--log-level", "warning") as worker:
        project.shell("""
            import pytest
            for _ in range(8):
                tasks.say.enqueue("long", until="never")
            with pytest.raises(Exception, match="did not finish within"):
                jobs.hang.result_sync(jobs.hang.enqueue_sync(), 60)
            assert jobs.query_async.result_sync(jobs.query_async.enqueue_sync(), 60) == 0
        """)
        assert "".join(worker.read_line() for _ in range(8)).count("said") == 8
    assert "state=RUNNING" not in "".join(worker.errors)


@pytest.mark.system
def test_the_tasks_of_a_queue_share_its_rate_limit(project):
    queues = {"QUEUES": ["default", "heavy"], "OPTIONS": {"queues": {"heavy": {"rate_limit": "1/h"}}}}
    project.settings["TASKS"] = {"default": {"BACKEND": "actors.django.TaskBackend", **queues}}
    project.manage("migrate")
    project.shell("for text in 'first', 'second': tasks.say.using(queue_name='heavy').enqueue(text)")
    with project.start("tenure_worker") as worker:
        assert worker.read_line().startswith("said first")
        project.shell("tasks.say.enqueue('unlimited')")
        assert worker.read_line().startswith("said unlimited")
    queues["OPTIONS"]["queues"]["heavy"]["rate_limit"] = 10
    assert '"14/s"' in project.manage("tenure_worker", status=1)


@on_sqlite
@pytest.mark.parametrize(
    "selection", [pytest.param(("--queues", "heavy"), marks=pytest.mark.smoke), ("--jobs", "django.h*")]
)
@pytest.mark.system
def test_a_worker_serves_the_selected_queues_of_the_default_app_also_in_a_child_process(project, selection):
    queues = {"QUEUES": ["default", "heavy"], "OPTIONS": {"queues": {"heavy": {"process": True}}}}
    project.settings["TASKS"] = {"default": {"BACKEND": "actors.django.TaskBackend", **queues}}
    project.manage("migrate")
    assert (project.folder / "db.tenure.sqlite3").exists()
    left = project.shell("print(tasks.say.enqueue('left').id); tasks.say.using(queue_name='heavy').enqueue('ran')")
    with project.start("tenure_worker", *selection, "--within", "1m") as worker:
        _, text, _, pid = worker.read_line().split()
        assert (text, int(pid) != worker.process.pid) == ("ran", True)
        worker.signal(signal.SIGTERM)
        status, output, errors = worker.finish()
    assert (status, output, "does not run shop.jobs:app" in errors) == (0, "", True)
    assert "Start one: python manage.py tenure_worker --jobs django.default" in project.manage("tenure_jobs")
    project.manage("tenure_jobs", "django.default", "--cancel", left.strip())
    code = f"result = tasks.say.get_result({left!r}); print(result.status, result.errors[-1].traceback)"
    assert project.shell(code).strip() == "FAILED RuntimeError: The task was cancelled"


@on_sqlite
@pytest.mark.system
@pytest.mark.parametrize(("option", "prefix"), [("--queues", ""), ("--jobs", "django.")])
def test_a_worker_serves_each_repeated_selection_and_logs_a_task_under_its_path(project, option, prefix):
    project.manage("migrate")
    id = project.shell("print(tasks.say.enqueue('hunter2').id)").strip()
    selection = option, f"{prefix}default", option, f"{prefix}retried"
    with project.start("tenure_worker", *selection, "--log-level", "debug") as worker:
        wait_for(lambda: "(django.default, django.retried)" in "".join(worker.errors))
        worker.read_line()
        worker.signal(signal.SIGTERM)
        status, _, errors = worker.finish()
    assert f"Job shop.tasks.say {id}, attempt 1: succeeded after " in errors
    assert (status, errors.count("shutdown of "), "hunter2" in errors) == (0, 1, False)


@pytest.mark.system
def test_the_jobs_command_says_to_migrate_first(project):
    assert "run `python manage.py migrate`" in project.manage("tenure_jobs", status=2)


@on_sqlite
@pytest.mark.system
def test_an_oversized_task_argument_is_refused_without_a_copy(project):
    output = project.shell("""
        import pytest, tracemalloc
        large = "x" * 50_000_000
        tracemalloc.start()
        for args, kwargs in ([large], {}), ([], {"files": [{"text": large}]}):
            with pytest.raises(TypeError, match="shop.tasks.echo.*exceeds the limit of 16000000 bytes"):
                tasks.echo.enqueue(*args, **kwargs)
        print(tracemalloc.get_traced_memory()[1])
    """)
    assert int(output) < 25_000_000


@pytest.mark.system
@pytest.mark.smoke
def test_tasks_are_listed_and_selected_by_their_path_and_arguments(project):
    project.manage("migrate")
    code = (
        "print(*(tasks.say.enqueue(each).id for each in ('K4711', 'x' * 20_000, 'c')), tasks.say.enqueue(text='K9').id)"
    )
    first, large, third, named = project.shell(code).split()
    listing = project.manage("tenure_jobs", "--match", "shop.tasks.say")
    for id, arguments in (first, "text='K4711'"), (large, r"<20,\d+ bytes>, \.\.\."), (named, "text='K9'"):
        assert re.search(rf"{id} +shop.tasks.say +waiting .* 0 +{arguments} ", listing)
    assert re.search(
        r"task: +shop.tasks.say\n.*arguments: +text='K4711'\n", project.manage("tenure_jobs", "--show", first), re.S
    )
    assert project.manage("tenure_jobs", "--cancel", "waiting", "--match", "text=K4711") == "Cancelled 1 job.\n"
    assert project.manage("tenure_jobs", "--cancel", large, "--cancel", third) == "Cancelled 2 jobs.\n"


ENDINGS = """
import signal, subprocess, sys
from shop.jobs import app

def finished(task_result, **_):
    error = task_result.errors[-1].exception_class_path if task_result.errors else None
    with open("finished", "a") as file:
        print(*task_result.args, task_result.status, error, type(sys.exception()).__name__, file=file)

import_module(PACKAGE + ".signals").task_finished.connect(finished)

@app.around_attempt
def refuse(job):
    if job.name == "django.refused":
        raise PermissionError
    yield

@task
def end(how):
    if how == "deaf":
        signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
    if how in ("deaf", "slow"):
        time.sleep(600)
    if how in ("killed", "poison"):
        os.kill(os.getpid(), signal.SIGKILL)
    if how == "terminated":
        subprocess.run("kill $$", shell=True, check=True)
    if how == "stopped" and not os.path.exists("stopped"):
        open("stopped", "w").close()
        os.kill(os.getpid(), signal.SIGTERM)
        time.sleep(0.5)
        raise OSError
    if how == "raises":
        raise KeyError
    if how == "large":
        return "x" * 100_000_000
"""


@on_sqlite
@pytest.mark.system
def test_task_finished_is_sent_once_however_a_task_ends(project):
    options = {"heavy": {"process": True}, "limited": {"process": True, "timeout": 2}}
    project.settings["TASKS"] = {
        "default": {
            "BACKEND": "actors.django.TaskBackend",
            "QUEUES": ["default", "refused", *options],
            "OPTIONS": {"app": "shop.jobs.app", "queues": options},
        }
    }
    with (project.folder / "shop/tasks.py").open("a") as file:
        file.write(ENDINGS)
    project.manage("migrate")
    (finished := project.folder / "finished").touch()
    for how, deaths in ("stopped", 1), ("poison", 3):
        project.shell(f"tasks.end.using(queue_name='default').enqueue({how!r})")
        for _ in range(deaths):
            with project.start("tenure_worker", "--queues", "default") as worker:
                worker.finish()
        if how == "stopped":
            assert finished.read_text() == ""
            with project.start("tenure_worker", "--queues", "default") as worker:
                wait_for(finished.read_text)
                worker.signal(signal.SIGTERM)
                worker.finish()
    calls = [
        ("default", "raises", "builtins.KeyError"),
        ("default", "large", "actors.DoNotRetry"),
        ("default", "terminated", "subprocess.CalledProcessError"),
        ("refused", "refused", "builtins.PermissionError"),
        ("heavy", "raises", "builtins.KeyError"),
        ("heavy", "killed", "builtins.ChildProcessError"),
        ("limited", "slow", "builtins.TimeoutError"),
        ("limited", "deaf", "builtins.TimeoutError"),
    ]
    project.shell(f"[tasks.end.using(queue_name=queue).enqueue(how) for queue, how, _ in {calls}]")
    calls.append(("default", "poison", "builtins.RuntimeError"))
    with project.start("tenure_worker") as worker:
        wait_for(lambda: len(finished.read_text().splitlines()) > len(calls), describe=finished.read_text)
        worker.signal(signal.SIGTERM)
        worker.finish()
    expected = [f"{how} FAILED {error} {error.rpartition('.')[2]}" for _, how, error in calls]
    assert sorted(finished.read_text().splitlines()) == sorted([*expected, "stopped SUCCESSFUL None NoneType"])


@on_sqlite
@pytest.mark.system
def test_mistakes_are_named(project):
    project.fork = False
    assert "['default', 'retried']" in project.manage("tenure_worker", "--queues", "mail", status=2)
    assert "--within" in project.manage("tenure_worker", "--within", "soon", status=2)
    project.settings["INSTALLED_APPS"] = ["django.contrib.contenttypes", "shop", "django_tasks"]
    assert "Add 'actors.django'" in project.manage("check", status=1)


@on_sqlite
@pytest.mark.system
def test_a_reload_lets_jobs_finish_and_survives_a_syntax_error(project):
    project.manage("migrate")
    source = (file := project.folder / "shop/tasks.py").read_text()
    with project.start("tenure_worker", "--reload") as worker:
        try:
            project.shell("tasks.say.enqueue('first', until='done')")
            assert worker.read_line().startswith("said first")
            file.write_text("def (")
            wait_for_error(worker, "tasks.py changed")
            (project.folder / "done").touch()
            wait_for_error(worker, "It restarts when a file changes")
            file.write_text(source.replace('"said ', '"shouted '))
            project.shell("tasks.say.enqueue('second')")
            assert worker.read_line().startswith("shouted second")
        finally:
            worker.signal(signal.SIGINT)
            status, output, _ = worker.finish()
    assert (status, output) == (0, "")


@on_sqlite
@pytest.mark.system
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_the_reloader_ignores_a_repeated_sigterm_and_forwards_a_second_ctrl_c(project, number):
    project.manage("migrate")
    with project.start("tenure_worker", "--reload") as worker:
        try:
            project.shell("tasks.say.enqueue('first', until='done')")
            assert worker.read_line().startswith("said first")
        finally:
            worker.signal(number)
        wait_for_error(worker, "shutdown requested")
        worker.signal(number)
        if number == signal.SIGINT:
            wait_for_error(worker, "second signal")
        else:
            time.sleep(0.3)  # The reloader would forward the signal meanwhile.
        (project.folder / "done").touch()
        status, _, errors = worker.finish()
    assert number == signal.SIGINT or (status == 0 and "second signal" not in errors), errors


@on_sqlite
@pytest.mark.system
def test_the_reloader_forwards_a_ctrl_c_that_follows_the_first_signal_at_once(project):
    project.manage("migrate")
    with project.start("tenure_worker", "--reload") as worker:
        try:
            project.shell("tasks.say.enqueue('first', until='done')")
            assert worker.read_line().startswith("said first")
        finally:
            worker.signal(signal.SIGHUP)  # Two pending signals of one number would count as one.
        worker.signal(signal.SIGINT)
        wait_for_error(worker, "second signal")
        (project.folder / "done").touch()
        worker.finish()


@pytest.mark.parametrize("host", ["db.example.com", "/run/postgresql", "::1", "a,b"])
def test_the_store_has_the_parameters_of_the_database(host):
    text, options = "a@b:c/d?e&f %20+é", {"sslmode": "require", "pool": True, "options": "-c search_path=a,b"}
    settings = {"dbname": text, "user": text, "password": text, "host": host, "port": 5433, **options}
    assert PostgresUrl.parse(postgres_url(settings)).parameters() == {
        **dict.fromkeys(["dbname", "user", "password"], text),
        "host": host,
        "port": "5433",
        "sslmode": "require",
        "options": options["options"],
        "client_encoding": "UTF8",
    }


def test_the_store_is_beside_the_sqlite_file():
    names = "/a/db.sqlite3", "/a/db", "file:/a/b%20c.db?mode=rwc", ":memory:"
    urls = ["sqlite:/a/db.tenure.sqlite3", "sqlite:/a/db.tenure", "sqlite:/a/b c.tenure.db", None]
    assert [sqlite_url({"NAME": name}) for name in names] == urls


SCHEDULE = """
from datetime import timedelta
from django.db import models
from django.utils import timezone
from shop.jobs import app

class Schedule(models.Model):
    next_run, interval = models.DateTimeField(), models.DurationField()

    class Meta:
        app_label = "shop"

@app.job
def send_report(schedule: int) -> None:
    print("report", schedule)
"""


@on_sqlite
@pytest.mark.system
def test_the_celery_recipe_follows_an_edited_schedule(project):
    (recipe,) = marked_blocks("test_the_celery_recipe_follows_an_edited_schedule")
    (project.folder / "shop/reports.py").write_text(SCHEDULE + recipe)
    output = project.shell("""
        from shop.reports import *
        with connection.schema_editor() as editor:
            editor.create_model(Schedule)
        for hours in 0, 1:
            Schedule.objects.create(next_run=timezone.now() + timedelta(hours=hours), interval=timedelta(hours=1))
        with app.testing() as tester:
            for edited in None, None, 2:
                Schedule.objects.filter(pk=edited).update(next_run=timezone.now() - timedelta(minutes=1))
                enqueue_due_reports.enqueue_sync()
                tester.run()
                print("tick")
    """)
    assert output.splitlines() == ["report 1", "tick", "tick", "report 2", "tick"]


VISITS = """
from actors import Call, method
from actors.entities import Entity

@app.entity
class Visits(Entity[Call["Visits"], int]):
    @method
    def add(self, count: int = 1) -> int:
        self.state += count
        return self.state
"""


@pytest.mark.system
def test_a_script_calls_the_method_of_an_entity_that_a_worker_hosts(project):
    with (project.folder / "shop/jobs.py").open("a") as file:
        file.write(VISITS)
    project.manage("migrate")
    with project.start("tenure_worker") as worker:
        ask = "print(jobs.app.ref(jobs.Visits, 'home').ask_sync(jobs.Visits.add({}), timeout=60))\n"
        assert project.shell(ask.format("") + ask.format("count=2")).split() == ["1", "3"]
        worker.signal(signal.SIGTERM)
        assert worker.finish(60)[0] == 0
