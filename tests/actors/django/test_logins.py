"""On PostgreSQL, each of Tenure's connections logs in as Django's engine would."""

import signal

import pytest

from tests._postgres import sql

from .test_django import on_postgres, wait_for_error

pytestmark = [pytest.mark.system, on_postgres]

ENGINE = """
import os
from pathlib import Path
from django.db.backends.postgresql import base

class DatabaseWrapper(base.DatabaseWrapper):
    def get_connection_params(self):
        if os.path.exists("outage"):
            raise OSError("no secret-token")
        self.settings_dict["USER"], self.settings_dict["PASSWORD"] = Path("token").read_text().split()
        parameters = super().get_connection_params()
        del parameters["region"]
        return parameters
"""
TASKS = """
@task
def relay(text):
    result = echo.enqueue()
    while not result.is_finished:
        time.sleep(0.05)
        result.refresh()
    print("relayed", text, flush=True)

def rotate(number):
    from django.db import connection
    role = connection.settings_dict["NAME"] + "_rotating"
    with connection.cursor() as cursor:
        cursor.execute(f"ALTER ROLE {role} PASSWORD 'secret-{number}'")
        with open("next", "w") as file:
            file.write(f"{role} secret-{number}")
        os.replace("next", "token")
        cursor.execute(
            "SELECT pg_terminate_backend(pid, 10000) FROM pg_stat_activity "
            "WHERE datname = current_database() AND pid <> pg_backend_pid()")
"""


def test_a_rotating_token_works_in_web_processes_workers_and_children(project):
    role = f"{project.database['NAME']}_rotating"
    sql(project.url, f"CREATE ROLE {role} LOGIN SUPERUSER PASSWORD 'secret-first'")
    (project.folder / "engine").mkdir()
    (project.folder / "engine/base.py").write_text(ENGINE)
    (project.folder / "token").write_text(f"{role} secret-first")
    with (project.folder / "shop/tasks.py").open("a") as file:
        file.write(TASKS)
    project.database |= {"ENGINE": "engine", "USER": "placeholder", "OPTIONS": {"region": "north"}}
    options = {"app": "shop.jobs.app", "queues": {"child": {"process": True}}}
    project.settings["TASKS"] = {
        "default": {"BACKEND": "actors.django.TaskBackend", "QUEUES": ["default", "child"], "OPTIONS": options}
    }
    project.manage("migrate")
    with project.start("tenure_worker", "--log-level", "debug") as worker:
        wait_for_error(worker, "opened the store")
        output = project.shell("""
            import time
            urls = set()
            for number in range(3):
                result = tasks.relay.using(queue_name="child").enqueue(number)
                while not result.is_finished:
                    time.sleep(0.05)
                    result.refresh()
                assert not result.errors, result.errors
                urls.add(jobs.app._route.configured_url())
                tasks.rotate(number)
            print(len(urls))
        """)
        assert output == "1\n"
        assert [worker.read_line().split()[1] for _ in range(3)] == ["0", "1", "2"]
        (project.folder / "outage").touch()
        sql(project.url, f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '{role}'")
        wait_for_error(worker, "getting the connection parameters raised OSError")
        (project.folder / "outage").unlink()
        project.shell("tasks.say.enqueue('last')")
        assert worker.read_line().startswith("said last")
        worker.signal(signal.SIGTERM)
        assert "secret-" not in worker.finish()[2]
