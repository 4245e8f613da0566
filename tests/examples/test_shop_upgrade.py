"""The shop opens a store that the shop of 0.6.0 wrote, whose entities had a class for each message."""

import signal
from contextlib import contextmanager

import pytest

from tests._polling import wait_for
from tests._releases import extract_release, write_paths
from tests._subprocess import ROOT, TIMEOUT, Child, environment
from tests.actors.aio._server import serving

from .test_shop import EVERY_SECOND, items, order, order_id, post, receipts, wait_for_sales

pytestmark = pytest.mark.system

RELEASE = "1e3f3276"
SHORT_REMINDERS = {"SHOP_CART_TTL": "5", "SHOP_CHECK_INTERVAL": "5", "SHOP_PAYMENT_TIMEOUT": "5"}
"""Long enough for the old shop to stop first, so that the new one gets the reminders."""


@pytest.fixture(params=["sqlite", "postgresql"])
def url(request, tmp_path):
    return request.getfixturevalue("postgres_url") if request.param == "postgresql" else f"sqlite:{tmp_path}/shop.db"


@pytest.fixture
def release(tmp_path):
    """A directory with the release's packages and its shop."""
    folder = extract_release(RELEASE, tmp_path / "release")
    write_paths(RELEASE, ["examples/__init__.py", "examples/shop"], folder)
    return folder


@pytest.fixture
def shop(url, tmp_path):
    @contextmanager
    def serve(root, **variables):
        variables |= {"PYTHONPATH": str(root), "TENURE_STORE": url}
        with serving("uvicorn", "examples.shop.api:api", tmp_path, cwd=root, **variables) as server:
            yield server
            server.process.send_signal(signal.SIGTERM)
            server.process.wait(TIMEOUT)

    return serve


def begin_purchase(server, number, item):
    server.client.post("/purchases", json={"id": order_id(number), "item": item}).raise_for_status()


def progress(server, number):
    return server.client.get(f"/purchases/{order_id(number)}").raise_for_status().json()


def compensated_steps(server, number):
    """Wait until a purchase is compensated, and return the name and state of each step."""
    wait_for(lambda: progress(server, number)["status"] == "compensated", describe=server.log, poll=0.2)
    return [f"{name} {state}" for name, state, _ in progress(server, number)["steps"]]


def test_the_shop_keeps_the_entities_jobs_reminders_and_request_ids_of_0_6_0(shop, release, url):
    with shop(release) as old:
        order(old, 1).raise_for_status()
        receipt = receipts(old, [order_id(1)])
        first_reply = post(old, "/carts/alice/items", "1", item="tea", quantity=2).raise_for_status().json()
        post(old, "/carts/alice/items", "2", item="rice").raise_for_status()

    with shop(release, TENURE_JOBS="reserve", **SHORT_REMINDERS) as old:  # All other jobs wait.
        order(old, 2).raise_for_status()
        post(old, "/carts/bob/items", "1", item="salt").raise_for_status()
        orders = post(old, "/carts/bob/checkout", "2").raise_for_status().json()

        begin_purchase(old, 3, "fail reserve")
        wait_for(lambda: progress(old, 3)["steps"])
        cancel = f"from examples.shop.workflow import release; release.cancel_sync({progress(old, 3)['job_id']!r})"
        variables = environment() | {"PYTHONPATH": str(release), "TENURE_STORE": url}
        with Child("-c", cancel, cwd=release, env=variables) as operator:
            assert operator.finish()[0] == 0
        wait_for(lambda: len(progress(old, 3)["steps"]) == 2)

        begin_purchase(old, 4, "hang charge")
        wait_for(lambda: progress(old, 4)["steps"])
        post(old, "/carts/carol/items", "1", item="oil").raise_for_status()
        assert old.client.get(f"/receipts/{order_id(2)}").status_code == 404

    with shop(ROOT, SHOP_REPORT_CRON=EVERY_SECOND) as new:
        assert receipts(new, [order_id(1)]) == receipt
        assert post(new, "/carts/alice/items", "1", item="tea", quantity=2).json() == first_reply
        assert items(new, "alice") == {"tea": 2, "rice": 1}
        assert post(new, "/carts/bob/checkout", "2").json() == orders

        fulfilled = receipts(new, [order_id(2), orders[0]["id"]])
        assert [each["order"]["item"] for each in fulfilled] == ["item 2", "salt"]
        wait_for_sales(new.log, 3)

        # Each of these needs a reminder that the old shop has stored.
        wait_for(lambda: items(new, "carol") == {}, describe=new.log, poll=0.2)
        assert compensated_steps(new, 3) == ["reserve failed", "release cancelled", "release succeeded"]
        expected = ["reserve succeeded", "charge cancelled", "refund succeeded", "release succeeded"]
        assert compensated_steps(new, 4) == expected
