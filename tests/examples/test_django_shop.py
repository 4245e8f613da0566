"""A new Django project and the Django example, run from an installed wheel."""

import json
import os
import random
import shutil
import signal
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress

import httpx2
import pytest

from tests._polling import wait_for
from tests._ports import free_ports
from tests._postgres import PostgresServer, sql
from tests.actors.django.conftest import database_settings
from tests.project.tutorial_runner import follow
from tools.conformance import ROOT

from .test_shop import PATIENCE, python  # noqa: F401

pytestmark = [pytest.mark.system, pytest.mark.timeout(600)]

SERVERS = [[], ["--threads", "4"], ["--preload"], ["-k", "gevent"]]


@pytest.mark.parametrize("store", ["sqlite", "postgresql"])
def test_a_new_project_follows_the_guide(request, python, tmp_path, store, monkeypatch):  # noqa: F811
    monkeypatch.delenv("PYTHONPATH", raising=False)
    text = (ROOT / "docs/howto/django.md").read_text()
    if store == "postgresql":
        url = request.getfixturevalue("postgres").create_database()
        text = text.replace("\nTASKS = ", f"\nDATABASES['default'] = {database_settings(url)}\nTASKS = ", 1)
    (page := tmp_path / "page.md").write_text(text)
    follow(page, tmp_path, {"8000": "8000", "8080": "8080", "2379": "0", "2380": "0"}, python.parent, ends=False)
    assert (tmp_path / "db.tenure.sqlite3").exists() == (store == "sqlite")


def test_under_kills_and_a_database_restart_exactly_the_committed_orders_have_a_task(python, tmp_path):  # noqa: F811
    folder, ports = shutil.copytree(ROOT / "examples/django_shop", tmp_path / "shop"), free_ports(len(SERVERS))
    with ExitStack() as stack:
        database, log = stack.enter_context(PostgresServer()), stack.enter_context((tmp_path / "log").open("w"))
        variables = {"PGHOST": "127.0.0.1", "PGPORT": str(database.port), "PGUSER": "tenure", "PGDATABASE": "postgres"}
        variables |= {"PYTHONPATH": "", "TENURE_STORE": "", "DJANGO_SETTINGS_MODULE": "orders.settings"}
        options = {"cwd": folder, "env": os.environ | variables}
        processes, accepted, refused, stop = [], {port: [] for port in ports}, [], threading.Event()

        def manage(*arguments):
            return subprocess.check_output([python, "manage.py", *arguments], **options)

        def start():
            application = "--no-control-socket", "django.core.wsgi:get_wsgi_application()"
            commands = [
                ["-m", "gunicorn", "-b", f"127.0.0.1:{port}", *flags, *application]
                for port, flags in zip(ports, SERVERS, strict=True)
            ]
            processes.extend(
                subprocess.Popen([python, *command], stdout=log, stderr=log, start_new_session=True, **options)
                for command in [*commands, *[["manage.py", "tenure_worker"]] * 2]
            )

        def kill():
            while processes:
                os.killpg((process := processes.pop()).pid, signal.SIGKILL)
                process.wait()

        def order(port):
            with httpx2.Client(base_url=f"http://127.0.0.1:{port}", trust_env=False, timeout=PATIENCE) as client:
                while not stop.wait(0.1):
                    with suppress(httpx2.TransportError):
                        response = client.post(f"/orders/{random.choice(['tea', 'coal'])}")
                        if response.status_code == 200:
                            accepted[port].append(response.json()["order"])
                        elif response.status_code == 409:
                            refused.append(port)

        def orders(condition="true"):
            return [id for (id,) in sql(database.url(), f"SELECT id FROM orders_order WHERE {condition} ORDER BY id")]

        def make_progress():
            before, shipped = {port: len(ids) for port, ids in accepted.items()}, len(orders("is_shipped"))
            wait_for(lambda: all(len(accepted[port]) >= before[port] + 10 for port in ports), PATIENCE)
            wait_for(lambda: len(orders("is_shipped")) > shipped, PATIENCE)

        manage("migrate")
        manage("test")
        stack.callback(kill)
        with ThreadPoolExecutor(2 * len(ports)) as threads:
            try:
                clients = [threads.submit(order, port) for port in [*ports] * 2]
                for end, begin in (kill, start), (kill, start), (database.kill, database.start), (kill, start):
                    end()
                    begin()
                    make_progress()
            finally:
                stop.set()
        assert [each.result() for each in clients] == [None] * len(clients)
        wait_for(lambda: not orders("NOT is_shipped"), PATIENCE)
        tasks = json.loads(manage("tenure_jobs", "django.default", "--list", "all", "--limit", "100000", "--json"))
        assert sorted(each["arguments"]["args"][0] for each in tasks["jobs"]) == orders()
        assert {id for ids in accepted.values() for id in ids} <= {*orders()}
        assert (len(refused) > 10, orders("item = 'coal'")) == (True, [])
