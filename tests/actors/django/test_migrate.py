"""`manage.py migrate` works without imports, after a reset, and with another alias."""

import signal

import pytest

from tests._postgres import sql
from tests.project.tutorial_runner import marked_blocks

from .conftest import database_settings
from .test_django import on_postgres

pytestmark = pytest.mark.system

TABLES = "SELECT string_agg(tablename, ', ') FROM pg_tables WHERE schemaname = 'public'"
ENTITY = """
from actors import handles
from actors.app import App
from actors.entities import Entity, EntitySettings

open("imported", "w").close()
app = App("shop", entity_settings=EntitySettings(partitions=8))

@app.entity
class Echo(Entity[str, int]):
    @handles(str)
    def echo(self, msg: str) -> None:
        print(msg, flush=True)
"""


def assert_runs_a_task(project):
    project.shell("tasks.say.enqueue('again')")
    with project.start("tenure_worker") as worker:
        assert worker.read_line().startswith("said again")
        worker.signal(signal.SIGTERM)
        worker.finish()


def test_no_module_is_imported_and_the_app_still_gets_its_partition_count(project):
    project.settings["TASKS"] = {}
    (project.folder / "shop/jobs.py").write_text(ENTITY)
    (project.folder / "shop/tasks.py").write_text("raise SystemExit")
    assert "are up to date" in project.manage("migrate")
    assert not (project.folder / "imported").exists()
    (project.folder / "shop/tasks.py").write_text("")
    with project.start("tenure_worker") as worker:
        project.shell("jobs.app.ref(jobs.Echo, 'a').send_sync('hello')")
        assert worker.read_line().strip() == "hello"
        worker.signal(signal.SIGTERM)
        worker.finish()
    project.manage("migrate")
    (project.folder / "shop/jobs.py").write_text(ENTITY.replace("=8", "=9"))
    assert "partitions must be 8" in project.manage("tenure_worker", status=2)


@on_postgres
@pytest.mark.parametrize("statement", ["DROP TABLE {} CASCADE", "TRUNCATE {} RESTART IDENTITY"])
def test_migrate_works_after_a_reset(project, statement):
    with (project.folder / "shop/jobs.py").open("a") as file:
        file.write(ENTITY.replace('App("shop", entity_settings=EntitySettings(partitions=8))', "app"))
    project.manage("migrate")
    assert_runs_a_task(project)
    [(tables,)] = sql(project.url, TABLES + ("" if "DROP" in statement else " AND tablename LIKE 'tenure%'"))
    sql(project.url, statement.format(tables))
    project.manage("migrate")
    assert_runs_a_task(project)
    [(tables,)] = sql(project.url, f"{TABLES} AND tablename LIKE 'tenure%'")
    sql(project.url, f"DROP TABLE {tables}")
    assert_runs_a_task(project)  # A plain start creates them too.


@on_postgres
def test_a_store_that_has_lost_only_its_metadata_is_refused(project):
    project.shell("tasks.echo.enqueue()")
    sql(project.url, "TRUNCATE tenure_job_meta")
    assert "restore the database from a backup" in project.manage("migrate", status=1)


@on_postgres
def test_an_alias_migrates_the_store_only_if_it_leads_to_the_default_database(project, postgres):
    other, role = postgres.create_database(), f"web_{project.database['NAME']}"
    sql(project.url, f"CREATE ROLE {role}; REVOKE CREATE ON SCHEMA public FROM PUBLIC")
    sql(project.url, f"ALTER DEFAULT PRIVILEGES GRANT SELECT, INSERT, UPDATE, DELETE ON TABLES TO {role}")
    with postgres.pooler() as endpoint:
        owner = database_settings(project.url.replace(postgres.endpoint, endpoint))
        project.settings["DATABASES"] |= {"owner": owner, "other": database_settings(other)}
        project.database["OPTIONS"] = {"assume_role": role}
        assert "No app has its store in the database 'other'" in project.manage("migrate", "--database", "other")
        assert [sql(each, f"{TABLES} AND tablename LIKE 'tenure%'") for each in (other, project.url)] == [[(None,)]] * 2
        project.manage("migrate", "--database", "owner")
    assert_runs_a_task(project)


def test_flush_keeps_waiting_tasks(project):
    project.manage("migrate")
    id = project.shell("print(tasks.echo.enqueue().id)").strip()
    project.manage("flush", "--no-input")
    assert project.shell(f"print(tasks.echo.get_result({id!r}).status)") == "READY\n"


@on_postgres
def test_the_manual_removes_tenure_from_a_database(project):
    catalogs = ("relname", "pg_class"), ("proname", "pg_proc"), ("typname", "pg_type")
    left = " UNION ".join(f"SELECT {name} FROM {table} WHERE {name} LIKE '%tenure%'" for name, table in catalogs)
    project.manage("migrate")
    assert sql(project.url, left)
    sql(project.url, *marked_blocks("test_the_manual_removes_tenure_from_a_database"))
    assert sql(project.url, left) == []
    assert sql(project.url, TABLES) != [(None,)]
