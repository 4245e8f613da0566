"""A composed service in real processes, under signals, kills, outages and disk faults.

Each test ends by checking that every confirmed order is in a state file, and that no two leaders ran at once.
"""

import signal
from contextlib import contextmanager
from functools import partial
from uuid import uuid4

import pytest
import trio

from tests._postgres import PostgresServer
from tests.actors.composing._deployment import COMMANDS, SHORT_TTL, Deployment, FullDisk, locked_database, small_disk
from tests.leases._etcd import EtcdServer
from tests.leases._proxy import open_proxy

pytestmark = pytest.mark.system

on_every_store = pytest.mark.parametrize("store", ["sqlite", "postgres", "etcd"])


@pytest.fixture(scope="module")
def postgres_server():
    """Unlike the shared `postgres`, this server may be killed."""
    with PostgresServer() as server:
        yield server


@pytest.fixture(scope="module")
def etcd_server():
    with EtcdServer(name="composing") as server:
        yield server


@contextmanager
def killed(server):
    server.kill()
    try:
        yield
    finally:
        server.start()


@pytest.fixture
def store():
    """The store of a test that has no such parameter, because its fault does not involve the store."""
    return "sqlite"


@pytest.fixture
def server(store, request):
    return None if store == "sqlite" else request.getfixturevalue(f"{store}_server")


@pytest.fixture
def deployment(store, server, tmp_path):
    if store == "sqlite":
        url, outage = f"sqlite:{tmp_path}/store.db", partial(locked_database, tmp_path / "store.db")
    else:
        url = server.create_database() if store == "postgres" else server.url(uuid4().hex)
        outage = partial(killed, server)
    with Deployment(tmp_path, url, outage) as deployment:
        yield deployment


# Signals


@on_every_store
def test_sigterm_stores_the_backlog_of_a_mailbox_and_keeps_that_of_the_channel(deployment):
    service = deployment.start(backlog=30, switches=["forwarder", "worker"])
    service.wait_for_event("confirmed", 5)
    service.pause_at("worker")
    service.begin_shutdown()
    service.turn_off("forwarder")
    service.turn_off("worker")
    service.expect_exit(0)
    assert deployment.orders("recorded"), "the running handler did not finish"
    assert deployment.orders("queued") <= deployment.orders("confirmed")
    assert deployment.count_contenders() == 0
    deployment.check_no_order_is_lost()


@pytest.mark.parametrize("command", COMMANDS)
def test_sigterm_is_a_normal_end_for_a_main_function_that_loops(deployment, command):
    service = deployment.start(command=command, loops=True)
    service.wait_for_event("recorded")
    service.stop()
    deployment.check_no_order_is_lost()


@on_every_store
def test_second_signal_fails_the_exit_and_loses_no_confirmed_order(deployment):
    deployment.ttl = SHORT_TTL
    service = deployment.start(backlog=30, switches=["forwarder", "worker"], within=600)
    service.wait_for_event("confirmed", 5)
    service.pause_at("worker")
    service.begin_shutdown()
    service.signal(signal.SIGINT)  # A second SIGTERM within a second would be ignored.
    assert "forwarder" in service.expect_exit(130)
    assert service.details("rolled back")
    deployment.check_no_order_is_lost()


@on_every_store
def test_standby_takes_over_after_sigkill_and_no_confirmed_order_is_lost(deployment):
    deployment.ttl = SHORT_TTL
    leader, standby = deployment.start_leader_and_standby()
    leader.wait_for_event("recorded")
    leader.pause_at("worker")  # It dies with an order that it has received but not saved.
    leader.wait_for_more("confirmed")
    leader.signal(signal.SIGKILL)
    leader.expect_exit(-signal.SIGKILL)
    standby.wait_for_event("confirmed")
    standby.stop()
    assert deployment.leaders() == [leader, standby]
    deployment.check_no_order_is_lost()


@pytest.mark.parametrize("store", ["postgres", "etcd"])  # On SQLite, a paused process may hold the write lock.
def test_leader_that_was_paused_past_its_lock_starts_no_other_run(deployment):
    deployment.ttl = SHORT_TTL
    leader, standby = deployment.start_leader_and_standby(interval=3)
    leader.wait_for_more("led")
    leader.signal(signal.SIGSTOP)
    standby.wait_for_event("confirmed")
    leader.signal(signal.SIGCONT)
    leader.wait_until(lambda: deployment.count_contenders() == 2)
    leader.stop()
    standby.stop()
    assert deployment.leaders() == [leader, standby]
    deployment.check_no_order_is_lost()


# A second copy


@on_every_store
def test_standby_leads_only_after_the_last_run_of_a_stopping_leader(deployment):
    leader, standby = deployment.start_leader_and_standby(within=600)
    leader.pause_at("leader")
    leader.begin_shutdown()
    # The whole life of a third copy gives the standby time to take a lock that was released too early.
    third = deployment.start("north", backlog=20)
    third.wait_for_event("confirmed", 20)
    third.stop()
    assert not standby.details("leading")
    leader.turn_off("leader")
    leader.expect_exit(0)
    standby.wait_for_event("confirmed")
    standby.stop()
    assert deployment.leaders() == [leader, standby]
    deployment.check_no_order_is_lost()


@pytest.mark.parametrize(
    ("store", "command"), [("sqlite", "actors.run"), ("postgres", "tenure run"), ("etcd", "tenure run")]
)
def test_second_copy_with_the_same_state_file_fails_and_names_the_first(deployment, command):
    first = deployment.start()
    first.wait_for_event("recorded")
    second = deployment.launch(command=command)
    status, _, errors = second.finish()
    assert status == 1
    assert f"process {first.process.pid}" in errors
    assert str(first.state_file) in errors
    assert second.details("rolled back")
    first.wait_for_more("recorded")
    first.stop()
    assert deployment.leaders() == [first]
    deployment.check_no_order_is_lost()


# Outages


@on_every_store
def test_service_resumes_after_an_outage_that_outlasts_its_leases(deployment):
    deployment.ttl = SHORT_TTL
    services = leader, _ = deployment.start_leader_and_standby()
    with deployment.outage():
        leader.wait_for_event("leader cancelled")
        earlier = deployment.orders("confirmed")
    leader.wait_until(lambda: len(deployment.orders("recorded") - earlier) >= 3)
    leader.wait_until(lambda: deployment.count_contenders() == 2)
    for service in services:
        service.stop()
    deployment.check_no_order_is_lost()


@pytest.mark.parametrize("store", ["postgres", "etcd"])
async def test_partitioned_leader_stops_before_the_standby_starts(deployment, server):
    def partition_and_heal(proxy):
        deployment.ttl = SHORT_TTL
        leader, standby = deployment.start_leader_and_standby(
            url=deployment.url.replace(server.endpoint, proxy.endpoint)
        )
        leader.pause_at("leader")  # Only a cancellation can end this run.
        trio.from_thread.run_sync(proxy.blackhole)
        standby.wait_for_event("confirmed")
        assert leader.details("leader cancelled")
        leader.turn_off("leader")
        trio.from_thread.run_sync(proxy.heal)
        standby.stop()
        leader.wait_for_more("confirmed")
        leader.stop()
        assert deployment.leaders() == [leader, standby, leader]
        deployment.check_no_order_is_lost()

    async with open_proxy(server.endpoint) as proxy:
        await trio.to_thread.run_sync(partition_and_heal, proxy)


@on_every_store
def test_sigterm_in_an_outage_reports_the_backlog_that_it_could_not_store(deployment):
    deployment.ttl = SHORT_TTL
    service = deployment.start(backlog=30, switches=["forwarder"], within=2)
    service.wait_for_event("recorded")
    with deployment.outage():
        service.begin_shutdown()
        service.turn_off("forwarder")
        # The status is 1 if the producer closes first, which fails the remaining puts, and 130 if they are cancelled.
        assert "forwarder" in service.expect_exit(1, 130)
    assert service.details("rolled back")
    assert deployment.orders("queued").isdisjoint(deployment.orders("confirmed"))
    deployment.check_no_order_is_lost()


# Disk faults


@pytest.fixture(params=["full disk", "failing disk"])
def disk_fault(request, tmp_path):
    """Return a context manager in which a service cannot save. It is entered once a save has failed."""

    @contextmanager
    def full(service):
        service.pause_at("worker")  # A save that is in progress would free some space.
        with FullDisk(tmp_path / "east"):
            service.turn_off("worker")
            service.wait_for_event("save failed")
            yield

    @contextmanager
    def failing(service):
        service.turn_on("failing disk")
        service.wait_for_event("save failed")
        yield
        service.turn_off("failing disk")

    if request.param == "failing disk":
        yield failing
    else:
        with small_disk(tmp_path / "east", "256k"):
            yield full


def test_orders_that_could_not_be_saved_are_recorded_once_the_disk_works(disk_fault, deployment):
    service = deployment.start()
    service.wait_for_event("recorded")
    with disk_fault(service):
        unsaved = deployment.orders("save failed") - deployment.orders("recorded")
    assert unsaved
    service.wait_until(lambda: unsaved <= deployment.orders("recorded"))
    service.stop()
    deployment.check_no_order_is_lost()


@pytest.mark.parametrize(
    ("store", "disk_fault"),
    [("sqlite", "full disk"), ("postgres", "failing disk"), ("etcd", "full disk")],
    indirect=["disk_fault"],
)
def test_sigterm_fails_the_exit_while_the_state_file_cannot_be_saved(disk_fault, deployment):
    service = deployment.start()
    service.wait_for_event("recorded")
    with disk_fault(service):
        service.signal(signal.SIGTERM)
        assert str(service.state_file) in service.expect_exit(1)
    deployment.check_no_order_is_lost()


@pytest.mark.parametrize("ending", ["deadline", "second signal"])
def test_hung_disk_neither_blocks_the_exit_nor_frees_the_state_file(deployment, ending):
    deployment.ttl = SHORT_TTL
    service = deployment.start(within=2 if ending == "deadline" else 600)
    service.wait_for_event("recorded")
    service.pause_at("hung disk")
    service.wait_for_more("confirmed")
    service.begin_shutdown()
    if ending == "second signal":
        status, _, errors = deployment.launch().finish()
        assert status == 1
        assert f"process {service.process.pid}" in errors
        service.signal(signal.SIGINT)
    service.expect_exit(70, 130)  # Which one depends on whether the managers have exited by the deadline.
    deployment.check_no_order_is_lost()
