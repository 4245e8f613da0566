"""The shop example, copied out of the checkout and run from an installed wheel."""

import os
import re
import shutil
import signal
import sqlite3
import subprocess
import sys
import threading
import venv
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from functools import partial
from itertools import count
from pathlib import Path
from typing import NamedTuple
from uuid import UUID

import fastapi
import httpx2
import pytest
import trio

from tests._polling import wait_for
from tests._postgres import PostgresServer
from tests._temp_dirs import filled_once, run_directory
from tests.actors.aio._server import load, serving
from tests.actors.entities._backup import assert_backup_restores
from tests.actors.node.cluster._network import Network
from tools.conformance import ROOT

pytestmark = [pytest.mark.system, pytest.mark.timeout(600)]

EVERY_SECOND = "* * * * * *"
PATIENCE = 150
"""Seconds to wait for a step. It takes up to 30 until the jobs of a killed process run again."""


@pytest.fixture(scope="module")
def python(tmp_path_factory):
    """Return an interpreter that has Tenure from a wheel, and third-party packages from this environment."""
    return filled_once(run_directory(tmp_path_factory) / "wheel", install_wheel) / "venv/bin/python"


def install_wheel(directory):
    subprocess.run([sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", directory], cwd=ROOT, check=True)
    venv.create(directory / "venv", symlinks=True)
    python = directory / "venv/bin/python"
    install = ["install", "-q", "--no-deps", "--no-index", "--no-compile", *directory.glob("*.whl")]
    subprocess.run([sys.executable, "-m", "pip", "--python", python, *install], cwd=directory, check=True)
    (site,) = directory.glob("venv/lib/*/site-packages")
    # Python ignores .pth files in these directories, so the editable install of the checkout stays invisible.
    (site / "dependencies.pth").write_text("\n".join(str(Path(each.__file__).parents[1]) for each in (fastapi, trio)))
    found = subprocess.check_output([python, "-Ic", "import actors; print(actors.__file__)"], text=True)
    assert found.startswith(str(site))


@pytest.fixture(params=["sqlite", "postgresql"])
def variables(request):
    """The environment of every process. The shop's default store is SQLite."""
    url = request.getfixturevalue("postgres_url") if request.param == "postgresql" else ""
    return {"TENURE_STORE": url, "SHOP_REPORT_CRON": EVERY_SECOND}


@pytest.fixture
def start(variables, python, tmp_path):
    shutil.copytree(ROOT / "examples/shop", tmp_path / "shop")
    return partial(serving, app="shop.api:api", directory=tmp_path, python=python, cwd=tmp_path, **variables)


only_sqlite = pytest.mark.parametrize("variables", ["sqlite"], indirect=True)


def check_backup(variables, directory, file="shop.db"):
    assert assert_backup_restores(variables["TENURE_STORE"] or f"sqlite:{directory / file}")["states"]


def order_id(number):
    return str(UUID(int=number))


def order(server, number):
    return server.client.post("/orders", json={"id": order_id(number), "item": f"item {number}"})


def receipts(server, order_ids):
    """Wait for the receipts of these orders, and return them."""

    def fetch(order_id):
        response = server.client.get(f"/receipts/{order_id}", timeout=PATIENCE)
        return response.status_code not in (404, 503) and response.raise_for_status().json()

    with ThreadPoolExecutor(8) as pool:
        return list(pool.map(lambda each: wait_for(partial(fetch, each), PATIENCE), order_ids))


def fulfilled(log):
    return re.findall(r"Fulfilled order ([-0-9a-f]{36})", log)


class Report(NamedTuple):
    tick: str
    pid: int
    orders: int


def reports(log):
    found = re.findall(r"Sales report at (\S+) by process (\d+): (\d+) orders", log)
    return [Report(tick, int(pid), int(orders)) for tick, pid, orders in found]


def wait_for_sales(log, expected):
    """Wait until a report in `log()` counts the expected orders, and check that none counts more."""
    wait_for(lambda: any(each.orders >= expected for each in reports(log())), PATIENCE)
    assert max(each.orders for each in reports(log())) == expected


def test_shop_loses_no_accepted_order_to_sigkill(start):
    with start("workers") as server, load(partial(order, server)) as accepted:
        wait_for(lambda: len(accepted) > max(100, len(fulfilled(server.log()))))
        server.kill()
    with start("uvicorn") as server:
        found = receipts(server, map(order_id, accepted))
        assert [each["order"]["item"] for each in found] == [f"item {number}" for number in accepted]
        wait_for(lambda: 'channel="fulfill"' in server.client.get("/admin/metrics").text)


@pytest.mark.parametrize("kind", ["workers", "hypercorn-trio"])
def test_shop_retries_orders_and_keeps_them_across_sigterm(start, kind):
    with start(kind) as server, load(partial(order, server)) as accepted:
        wait_for(lambda: len(accepted) > 100)
        server.process.terminate()
        assert server.process.wait(PATIENCE) == 0
        assert not re.search("NOT HEALTHY|shutdown failed|Lifespan", server.log())
    with start(kind) as server:
        assert {1, 2} <= {each["attempts"] for each in receipts(server, map(order_id, accepted))}


def test_shop_runs_under_uvicorn_workers_beside_tenure_run(start, variables, python, tmp_path):
    path, accepted = tmp_path / "worker.log", []
    command, env = [python.with_name("tenure"), "run", "shop.app:app"], {**os.environ, "PYTHONPATH": "", **variables}
    with ExitStack() as stack:
        server, output = stack.enter_context(start("workers")), stack.enter_context(path.open("w"))
        worker = stack.enter_context(subprocess.Popen(command, cwd=tmp_path, env=env, stdout=output, stderr=output))
        stack.callback(lambda: print(path.read_text()[-5000:]))
        stack.callback(worker.kill)

        def log():
            assert worker.poll() in (None, 0)
            return server.log() + path.read_text()

        def place_orders():
            key = str(len(accepted))
            for item in "tea", "milk":
                post(server, "/carts/alice/items", f"{item} {key}", item=item).raise_for_status()
            accepted.extend(post(server, "/carts/alice/checkout", key).raise_for_status().json())
            numbers = range(len(accepted), len(accepted) + 10)
            accepted.extend(order(server, each).raise_for_status().json() for each in numbers)
            return len(reports(log())) >= 3 and fulfilled(server.log()) and fulfilled(path.read_text())

        wait_for(place_orders, PATIENCE)
        ids = [each["id"] for each in accepted]
        wait_for(lambda: set(fulfilled(log())) >= set(ids), PATIENCE)
        assert [each["order"] for each in receipts(server, ids)] == accepted
        wait_for_sales(log, len(accepted))
        server.process.terminate()
        assert server.process.wait(PATIENCE) == 0
        before = len(reports(log()))
        wait_for(lambda: len(reports(log())) >= before + 2, PATIENCE)
        worker.terminate()
        assert worker.wait(PATIENCE) == 0
        assert sorted(fulfilled(log())) == sorted(ids)
        ticks = [each.tick for each in reports(log())]
        assert sorted(ticks) == sorted(set(ticks))
    assert (tmp_path / "shop.db").exists() == (not variables["TENURE_STORE"])
    check_backup(variables, tmp_path)


@only_sqlite
def test_shop_report_continues_when_its_process_is_killed(start):
    with start("workers") as server:
        victim = wait_for(lambda: reports(server.log()))[-1].pid
        os.kill(victim, signal.SIGKILL)
        before = len(reports(server.log()))
        wait_for(lambda: sum(each.pid != victim for each in reports(server.log())[before:]) >= 3, PATIENCE)


def post(server, path, key, **body):
    """Send an idempotent request, and retry it as the README says. Each connection may reach another worker."""

    def attempt():
        try:
            response = server.client.post(path, json=body, headers={"Idempotency-Key": key, "Connection": "close"})
        except httpx2.TransportError:
            return None
        return response.status_code != 503 and response

    return wait_for(attempt)


def items(server, cart):
    return server.client.get(f"/carts/{cart}", headers={"Connection": "close"}).json()["items"]


@only_sqlite
def test_carts_are_neither_stale_nor_lost_after_sigkill(start, variables, tmp_path):
    carts = range(12)
    expected = {cart: {} for cart in carts}

    def add(server, number):
        cart, item = number % len(carts), f"item {number}"
        acknowledged = dict(expected[cart])
        response = post(server, f"/carts/{cart}/items", str(number), item=item).raise_for_status()
        assert acknowledged.items() <= response.json()["items"].items()
        expected[cart][item] = 1
        return response

    with start("workers") as server:
        with load(partial(add, server)) as accepted:
            wait_for(lambda: len(accepted) > 60)
            os.kill(int(re.search(r"Started server process \[(\d+)]", server.log())[1]), signal.SIGKILL)
            before = len(accepted)
            wait_for(lambda: len(accepted) > before + 100, PATIENCE)
        # If the worker dies during a health check, uvicorn replaces it only after that check's timeout of a minute.
        wait_for(lambda: server.log().count("startup complete") == 3, PATIENCE)
        with load(lambda number: add(server, 10**6 + number)) as accepted:
            wait_for(lambda: len(accepted) > 100, PATIENCE)
        assert {cart: items(server, cart) for cart in carts} == expected
        orders = post(server, "/carts/0/checkout", "pay").json()
        server.kill()
    assert {each["item"]: each["quantity"] for each in orders} == expected[0]
    with start("workers") as server:
        assert post(server, "/carts/0/checkout", "pay").json() == orders
        assert post(server, "/carts/1/items", "1", item="item 1").status_code == 200
        assert {cart: items(server, cart) for cart in carts} == expected | {0: {}}
        assert [each["order"] for each in receipts(server, [each["id"] for each in orders])] == orders
        wait_for_sales(server.log, len(orders))
    check_backup(variables, tmp_path)


@only_sqlite
def test_cart_expires_after_a_restart_and_invalid_requests_change_nothing(start):
    with start("uvicorn", SHOP_CART_TTL="2") as server:
        assert post(server, "/carts/old/items", "1", item="tea").json() == {"items": {"tea": 1}}
    with start("uvicorn") as server:
        wait_for(lambda: items(server, "old") == {})
        assert post(server, "/carts/a/checkout", "1").status_code == 409
        for key, quantity, status in [("1", 1000, 200), ("2", 1, 409), ("3", 0, 422), ("4", 2**70, 422), ("", 1, 422)]:
            assert post(server, "/carts/a/items", key, item="tea", quantity=quantity).status_code == status
        assert post(server, "/carts/a/items", "k" * 300, item="tea").status_code == 422
        assert server.client.get(f"/carts/{'a' * 2000}").status_code == 422
        assert items(server, "a") == {"tea": 1000}
        assert 'tenure_entities_active{entity="Cart"' in server.client.get("/admin/metrics").text
        assert "Traceback" not in server.log()


@only_sqlite
def test_cart_store_outage_gives_503_and_the_retry_takes_effect_once(start, tmp_path):
    with start("uvicorn") as server:
        post(server, "/carts/a/items", "1", item="tea")
        with closing(sqlite3.connect(tmp_path / "shop.db", timeout=30)) as database:
            database.execute("BEGIN IMMEDIATE")
            failed = server.client.post(
                "/carts/a/items", json={"item": "tea"}, headers={"Idempotency-Key": "2"}, timeout=90
            )
        assert (failed.status_code, failed.headers["Retry-After"]) == (503, "1")
        assert post(server, "/carts/a/items", "2", item="tea").json() == {"items": {"tea": 2}}


MACHINES = ("a", "b", "c")
# Unix sockets in a shared directory would cross network namespaces, so each process gets an empty TMPDIR.
WITH_PRIVATE_TMPDIR = ("sh", "-c", 'mount -t tmpfs tmpfs "$TMPDIR" && exec "$@"', "sh")


class Deployment:
    """Three shop processes that share only a PostgreSQL URL, and customers who retry at the next process."""

    def __init__(self, stack, python, directory):
        self._stack, self._python, self._directory = stack, python, directory
        self._network = stack.enter_context(Network("database", *MACHINES))
        stack.enter_context(self._network.inside("database"))  # The customers are there too.
        self.database = stack.push(PostgresServer(listen_addresses="*"))
        with (self.database.place / "hba").open("a") as hba:
            hba.write("host all tenure samenet trust\n")
        self.database.start()
        self.servers, self.orders, self.carts = {}, {}, {}
        self.finished = threading.Event()
        self._starts = count()
        (directory / "tmp").mkdir()

    def start(self, machine):
        """Start a process in a new directory, so that nothing on its disk survives a kill."""
        home, network = self._directory / f"{machine}-{next(self._starts)}", self._network
        shutil.copytree(ROOT / "examples/shop", home / "shop")
        server = serving(
            "uvicorn",
            "shop.api:api",
            home,
            python=self._python,
            cwd=home,
            prefix=("ip", "netns", "exec", network.space(machine), *WITH_PRIVATE_TMPDIR),
            TMPDIR=str(self._directory / "tmp"),
            UVICORN_HOST=network.address(machine),
            TENURE_STORE=f"postgresql://tenure@{network.address('database')}:{self.database.port}/postgres",
            SHOP_REPORT_CRON=EVERY_SECOND,
        )
        self.servers[machine] = self._stack.enter_context(server)

    def request(self, number, path, key=None, **body):
        """Send a GET request, or with a `key` a POST request, to one process after another until one answers."""
        turns = count(number)

        def attempt():
            client = self.servers[MACHINES[next(turns) % len(MACHINES)]].client
            with suppress(httpx2.TransportError):
                response = client.post(path, json=body, headers={"Idempotency-Key": key}) if key else client.get(path)
                return response.status_code != 503 and response

        return wait_for(attempt, 100)

    def place_orders(self):
        for number in count():
            if self.finished.wait(0.02):
                return
            response = self.request(number, "/orders", "order", id=order_id(number), item=f"item {number}")
            self.orders[response.raise_for_status().json()["id"]] = response.json()

    def fill_cart(self, cart):
        """Add items, and check out after every fourth. Every second request goes to another process."""
        contents = self.carts[cart] = {}
        for number in count():
            if self.finished.wait(0.1):
                return
            item, machine = f"item {number}", cart + number // 2
            response = self.request(machine, f"/carts/{cart}/items", str(number), item=item).raise_for_status()
            contents[item] = 1
            assert response.json()["items"] == contents
            if number % 4 == 3:
                orders = self.request(machine, f"/carts/{cart}/checkout", str(number)).raise_for_status().json()
                assert {each["item"]: each["quantity"] for each in orders} == contents
                self.orders.update({each["id"]: each for each in orders})
                contents.clear()

    def log(self):
        """Return the output of the running processes."""
        return "".join(each.log() for each in self.servers.values())


@pytest.mark.slow
def test_shop_on_three_machines_with_only_postgresql_survives_kills_and_database_restarts(python, tmp_path):
    with ExitStack() as stack, ThreadPoolExecutor(10) as pool:
        shop = Deployment(stack, python, tmp_path)
        list(pool.map(shop.start, MACHINES))
        customers = [pool.submit(shop.place_orders), *(pool.submit(shop.fill_cart, cart) for cart in range(6))]

        def wait_for_progress():
            """Wait until more orders are accepted and every cart has changed."""
            orders, carts = len(shop.orders), {cart: dict(shop.carts.get(cart, ())) for cart in range(6)}

            def has_progressed():
                for each in filter(lambda each: each.done(), customers):
                    each.result()
                for cart in [cart for cart in carts if shop.carts.get(cart, {}) != carts[cart]]:
                    del carts[cart]
                return not carts and len(shop.orders) > orders + 20

            wait_for(has_progressed, 100)

        try:
            wait_for_progress()
            wait_for(lambda: reports(shop.log()), PATIENCE)
            leader = next(machine for machine, server in shop.servers.items() if reports(server.log()))
            shop.servers[leader].kill()
            shop.start(leader)
            wait_for_progress()
            for stop in shop.database.stop, shop.database.kill:
                stop()
                shop.database.start()
                wait_for_progress()
            assert [server.process.poll() for server in shop.servers.values()] == [None] * 3
            for server in shop.servers.values():
                server.kill()
            list(pool.map(shop.start, MACHINES))
        finally:
            shop.finished.set()
        for each in customers:
            each.result()
        assert list(pool.map(lambda cart: shop.request(cart, f"/carts/{cart}").json()["items"], range(6))) == [
            shop.carts[cart] for cart in range(6)
        ]
        wait_for_sales(shop.log, len(shop.orders))
        found = pool.map(shop.request, count(), [f"/receipts/{each}" for each in shop.orders])
        assert [each.json()["order"] for each in found] == list(shop.orders.values())
        wait_for_sales(shop.log, len(shop.orders))
        for server in shop.servers.values():
            server.kill()
        assert assert_backup_restores(shop.database.url())["states"]
    assert not list(tmp_path.glob("*/*.db"))
