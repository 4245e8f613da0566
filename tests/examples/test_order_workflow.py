"""The shop's order workflow under random kills, from an installed wheel."""

import json
import os
import shutil
import subprocess
import time
from contextlib import ExitStack
from random import Random

import pytest

from tests._polling import wait_for
from tests._subprocess import ROOT

from .test_shop import check_backup, only_sqlite, order_id, python, start, variables  # noqa: F401 (fixtures)

pytestmark = [pytest.mark.system, pytest.mark.timeout(600)]

ITEMS = ["tea"] * 6 + ["fail reserve", "fail charge", "fail ship", "hang charge"]
COMPENSATIONS = {"reserve": ["release"], "charge": ["refund", "release"], "ship": ["refund", "release"]}

CUSTOMER = f"""
import json, pathlib, time, uuid, trio
from concurrent.futures import ThreadPoolExecutor
from actors import ActorError
from shop.app import Order, app
from shop.workflow import Purchase

def ask(number, msg):
    while True:
        try:
            return app.ref(Purchase, str(uuid.UUID(int=number))).ask_sync(msg)
        except (ActorError, trio.TooSlowError):
            time.sleep(0.1)

def place(number):
    time.sleep(1)
    ask(number, Purchase.begin(Order(id=uuid.UUID(int=number), item={ITEMS}[number % 10])))

def finish(number):
    while (progress := ask(number, Purchase.progress())).status not in ("shipped", "compensated"):
        time.sleep(1)
    return progress.status, progress.steps

with ThreadPoolExecutor(16) as pool:
    list(pool.map(place, range(200)))
    pathlib.Path("placed").touch()
    list(pool.map(finish, range(200)))
    pathlib.Path("results.json").write_text(json.dumps(list(pool.map(finish, range(200)))))
"""


def test_200_orders_end_shipped_or_compensated_under_random_kills(python, variables, tmp_path):  # noqa: F811
    shutil.copytree(ROOT / "examples/shop", tmp_path / "shop")
    env, random, kills = {**os.environ, "PYTHONPATH": "", "SHOP_PAYMENT_TIMEOUT": "15", **variables}, Random(), 0
    with ExitStack() as stack, (tmp_path / "log").open("w") as log:
        stack.callback(lambda: print((tmp_path / "log").read_text()[-5000:]))

        def run(*command):
            process = stack.enter_context(subprocess.Popen(command, cwd=tmp_path, env=env, stdout=log, stderr=log))
            stack.callback(process.kill)
            return process

        worker = python.with_name("tenure"), "run", "shop.app:app"
        workers, customer = [run(*worker) for _ in range(3)], run(python, "-c", CUSTOMER)
        wait_for(lambda: "(simulated)" in (tmp_path / "log").read_text(), 150)
        while kills < 4 or (kills < 8 and not (tmp_path / "placed").exists()):
            workers.pop(random.randrange(3)).kill()
            workers.append(run(*worker))
            kills += 1
            time.sleep(random.uniform(2, 9))
        assert customer.wait(400) == 0
    results = json.loads((tmp_path / "results.json").read_text())
    for number, (status, steps) in enumerate(results):
        item, forward = ITEMS[number % 10], ["reserve", "charge", "ship"]
        failed = [(name, state) for name, state, _ in steps if state != "succeeded"]
        planned = [] if item == "tea" else [(item[5:], "failed" if item.startswith("fail") else "cancelled")]
        assert failed in (planned, [("charge", "cancelled")])  # Kills can delay any payment past its timeout.
        expected = forward[: forward.index(failed[0][0]) + 1] + COMPENSATIONS[failed[0][0]] if failed else forward
        assert ([name for name, _, _ in steps], status) == (expected, "compensated" if failed else "shipped")
        assert all(result == f"{name}-{order_id(number)}" for name, state, result in steps if state == "succeeded")
    assert (len(results), {status for status, _ in results}) == (200, {"shipped", "compensated"})
    check_backup(variables, tmp_path)


@only_sqlite
def test_the_endpoints_start_a_workflow_and_show_its_progress(start):  # noqa: F811
    with start("uvicorn") as server:
        assert server.client.get(f"/purchases/{order_id(1)}").status_code == 404
        assert server.client.post("/purchases", json={"id": order_id(1), "item": "tea"}).json()["status"] == "running"
        wait_for(lambda: server.client.get(f"/purchases/{order_id(1)}").json()["status"] == "shipped")
