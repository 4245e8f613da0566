"""`examples.components` loses no accepted order under signals, kills, an outage and a full disk."""

import signal
import socket
from contextlib import ExitStack
from pathlib import Path
from uuid import uuid4

import greenstalk
import pytest

from tests._subprocess import TIMEOUT, Child
from tests.actors.composing._deployment import (
    PRELOAD,
    FullDisk,
    locked_database,
    read_state_file,
    small_disk,
    wait_while_running,
)

pytestmark = pytest.mark.system

COMMAND = "-m", "actors.cli", "run", "examples.components:serve"
DATA = Path("shop-data")
RECENT_LIMIT = 100
"""The number of orders that the example keeps in its state file."""


class Shop(ExitStack):
    """The processes of the example in the current directory, which are killed at the end of a `with` block."""

    def __init__(self) -> None:
        super().__init__()
        self.processes: list[Child] = []
        self.submitted: set[str] = set()

    def launch(self, *options: str) -> Child:
        self.processes.append(self.enter_context(Child(*COMMAND, *options, cwd=Path.cwd(), preload=PRELOAD)))
        return self.processes[-1]

    def start(self, *options: str) -> Child:
        """Like `launch`, but wait until an order has passed through all components."""
        process = self.launch(*options)
        wait_while_running(process, lambda: any(line.startswith("recorded") for line in process.lines[:]))
        return process

    def wait_for_log(self, process: Child, text: str) -> None:
        wait_while_running(process, lambda: text in "".join(process.errors[:]))

    def connect(self) -> greenstalk.Client:
        connection = socket.socket(socket.AF_UNIX)
        connection.settimeout(TIMEOUT)
        connection.connect(str(DATA / "tubes.sock"))
        return greenstalk.Client(connection)

    def submit(self, count: int) -> None:
        with self.connect() as client:
            for _ in range(count):
                client.put(order := uuid4().hex)
                self.submitted.add(order)

    def count_reserved(self) -> int:
        with self.connect() as client:
            return client.stats()["current-jobs-reserved"]

    def printed(self, verb: str) -> set[str]:
        return {line.split()[1] for process in self.processes for line in process.lines[:] if line.startswith(verb)}

    def accepted(self) -> set[str]:
        return self.submitted | self.printed("accepted")

    def expect_exit(self, process: Child, status: int) -> None:
        found, _, errors = process.finish()
        assert found == status, errors

    def check_no_order_is_lost(self, process: Child) -> None:
        """Wait until each order that was accepted so far is recorded, stop `process`, and check the state file."""
        accepted = self.accepted()
        wait_while_running(process, lambda: accepted <= self.printed("recorded"))
        process.signal(signal.SIGTERM)
        self.expect_exit(process, 0)
        recent = read_state_file(DATA / "recent")
        assert len(recent) == len(set(recent))
        # On a loaded machine, the schedule can add enough orders to displace the first ones.
        assert len(self.printed("recorded") & set(recent)) == min(len(self.printed("recorded")), RECENT_LIMIT)


@pytest.fixture
def shop(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)  # The socket's absolute path could exceed the limit of about 100 bytes.
    with Shop() as shop:
        yield shop


@pytest.fixture
def small_data_disk(tmp_path):
    with small_disk(tmp_path / DATA, "32m"):
        yield


@pytest.mark.parametrize(("ending", "status"), [(signal.SIGTERM, 0), (signal.SIGKILL, -9)], ids=["SIGTERM", "SIGKILL"])
def test_next_start_records_the_backlog(shop, ending, status):
    first = shop.start()
    with locked_database(DATA / "shop.db"):  # The orders queue up in the tube.
        shop.submit(30)
        first.signal(ending)
    shop.expect_exit(first, status)
    shop.check_no_order_is_lost(shop.start())


def test_second_signal_fails_the_exit_and_the_next_start_records_the_backlog(shop):
    first = shop.start("--within", "600")
    with locked_database(DATA / "shop.db"):  # The forwarder cannot finish its order.
        shop.submit(30)
        wait_while_running(first, shop.count_reserved)
        first.signal(signal.SIGTERM)
        shop.wait_for_log(first, "shutdown requested")
        first.signal(signal.SIGINT)
        shop.expect_exit(first, 130)
    shop.check_no_order_is_lost(shop.start())


def test_orders_that_arrive_in_an_outage_are_recorded_after_it(shop):
    process = shop.start()
    with locked_database(DATA / "shop.db"):
        shop.submit(30)
        shop.wait_for_log(process, "ClaimLost")
        earlier = shop.printed("accepted")
        assert shop.submitted.isdisjoint(shop.printed("recorded"))
    wait_while_running(process, lambda: shop.printed("accepted") - earlier)
    shop.check_no_order_is_lost(process)


def test_second_copy_fails_and_leaves_the_first_one_working(shop):
    first = shop.start()
    status, output, errors = shop.launch().finish()
    assert (status, output) == (1, "")
    assert f"process {first.process.pid}" in errors
    shop.submit(10)
    shop.check_no_order_is_lost(first)


def test_orders_that_arrive_on_a_full_disk_are_recorded_once_there_is_space(small_data_disk, shop):
    process = shop.start()
    with FullDisk(DATA) as disk:
        shop.submit(30)  # The tube server has preallocated its log.
        wait_while_running(process, lambda: disk.fill() or any(" full" in line for line in process.errors[:]))
    shop.check_no_order_is_lost(process)
