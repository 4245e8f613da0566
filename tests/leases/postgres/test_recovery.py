"""Restarts, failovers and restores, under a running application."""

import math
import os
import signal
import time
from contextlib import ExitStack, asynccontextmanager, suppress
from functools import partial
from itertools import count

import pytest
import trio

from actors import Child, one_for_one, open_system
from actors.mq import ChannelWorker, open_channels
from actors.node import Cluster, Node, NodeSettings
from actors.testing import open_test_system
from leases import (
    ClaimLost,
    Leases,
    OutcomeUnknown,
    RevisionNotReached,
    StoreUnavailable,
    WatchLost,
    open_leases,
    open_store,
)
from tests._polling import until as eventually
from tests._postgres import PostgresServer, sql, until

from ._helpers import TIMEOUT, connect, fails, losses, put, receive, retry, writes_blocked

pytestmark = [pytest.mark.system, pytest.mark.usefixtures("frequent_checks")]

WAITING = "FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
LARGE = "large" * 2000

in_thread = trio.to_thread.run_sync


class Application:
    """Channels with their consumers, elections and cluster members, which can be added at any time."""

    def __init__(self, system, kv, leases, nursery):
        self.system, self.kv, self.leases, self.nursery = system, kv, leases, nursery
        self.producers, self.received, self.tokens, self.leaders, self.clusters = [], [], [], {}, []
        self._rounds = count()

    async def add(self, name):
        """Add one of everything under a new name, and new members to the channels named "old"."""
        for channel in dict.fromkeys(["old", name]):
            self.producers.append(await self.kv.open_producer(f"{channel} jobs", retention=math.inf, capacity=50))
            worker = ChannelWorker(self.kv, f"{channel} jobs", self._handle)
            await self.system.supervise(one_for_one(), Child(worker))
            self.producers.append(await self.kv.open_producer(f"{channel} temporary"))
            self.nursery.start_soon(self._consume, await self.kv.open_consumer(f"{channel} temporary"))
        self.nursery.start_soon(self._campaign, name)
        self.leaders[name] = None
        node = Node(NodeSettings(name, listen=["tcp://127.0.0.1:0"], token=b"at least sixteen bytes"))
        self.clusters.append(Cluster(node, Leases(self.leases.store)))
        await self.nursery.start(self._run_node, self.clusters[-1])
        await self.check()

    async def _run_node(self, cluster, task_status):
        async with open_system() as system:
            await system.supervise(one_for_one(), *cluster.children())
            task_status.started()
            await trio.sleep_forever()

    async def _handle(self, message):
        self.received.append(message.payload)

    async def _consume(self, consumer):
        async for message in consumer:
            self.received.append(message.payload)
            await message.ack()

    async def _campaign(self, name):
        while True:
            with suppress(ClaimLost, StoreUnavailable, OutcomeUnknown):
                async with self.leases.election(name, ttl=600).campaign(b"") as leadership:
                    self.leaders[name] = leadership.token
                    self.tokens.append(leadership.token)
                    await trio.sleep_forever()
            await trio.sleep(0.05)

    async def check(self):
        """Wait until everything works and agrees with the store."""
        with trio.fail_after(TIMEOUT):
            turn = next(self._rounds)
            messages = [f"{turn} {index} {LARGE * (index % 2)}" for index in range(len(self.producers))]
            for producer, message in zip(self.producers, messages, strict=True):
                await producer.put(message)
            await eventually(lambda: set(messages) <= set(self.received))
            for name in self.leaders:
                leader = partial(retry, self.leases.election(name).leader)
                while (found := await leader()) is None or found.token != self.leaders[name]:  # noqa: ASYNC110
                    await trio.sleep(0.02)
            async with self.leases.members(self.clusters[0].name) as members:
                await members.until(lambda members: len(members) == len(self.clusters))
            for cluster in self.clusters:
                await cluster.until(lambda members: len(members) == len(self.clusters))


@asynccontextmanager
async def open_application(url):
    async with (
        open_leases(url) as leases,
        open_test_system() as system,
        open_channels(url, system=system) as kv,
        trio.open_nursery() as nursery,
    ):
        application = Application(system, kv, leases, nursery)
        await application.add("old")
        yield application
        nursery.cancel_scope.cancel()


def crash_one_backend(server):
    """Kill a backend, which makes the server end the others and recover without restarting its main process."""
    ((backend,), *_) = sql(server.url(), "SELECT pid FROM pg_stat_activity WHERE application_name = 'tenure'")
    os.kill(backend, signal.SIGKILL)
    while "reinitializing" not in (server.place / "log").read_text():
        time.sleep(0.01)


@pytest.mark.parametrize("mode", [None, "transaction", "session"])
async def test_restarts_lose_nothing_and_expire_no_lease(caplog, mode):
    with (
        PostgresServer(synchronous_commit="off", wal_writer_delay="10s") as server,
        server.pooler(mode or "session", server_login_retry=0) as pooler,
    ):
        url = f"{server.url()}?timeout=60".replace(server.endpoint, pooler if mode else server.endpoint)
        async with open_application(url) as application:
            store, tokens = application.leases.store, [*application.tokens]
            for end in (server.stop, server.kill, None) if mode is None else (server.kill,):
                lease = await store.grant(600)
                revision = await store.put("key", b"", lease=lease.id)
                # The event loop is blocked meanwhile, so this is like an outage that lasts longer than the TTL.
                overdue = "deadline = 0 WHERE id IN (SELECT id FROM tenure_leases ORDER BY id FOR UPDATE)"
                sql(server.url(), f"SET synchronous_commit = on; UPDATE tenure_leases SET {overdue}")
                if end is None:
                    crash_one_backend(server)
                else:
                    end()
                    server.start()
                await application.check()
                assert (await retry(store.get, "key")).mod_revision == revision
                assert (await retry(store.time_to_live, lease.id)).remaining > 500
            assert application.tokens == tokens
            assert len(set(application.received)) == len(application.received)
    assert losses(caplog) == 0


def dump(server, database):
    server.run("pg_dump", "-h", server.place, "-p", str(server.port), "-U", "tenure", "-Fc", "-f", "dump", database)


def restore(server, database, *options):
    login = "-h", server.place, "-p", str(server.port), "-U", "tenure"
    server.run("pg_restore", *login, "-d", database, *options, "dump")


@pytest.mark.parametrize("how", ["standby", "base backup", "clean", "new database"])
async def test_an_application_recovers_from_lost_commits_and_logs_it_once(caplog, how):
    with PostgresServer() as server, ExitStack() as stack:
        sql(server.url(), "CREATE DATABASE shop")
        async with open_application(f"{server.url('shop')}?timeout=60") as application:
            store = application.leases.store
            kept = await put(store, "kept")
            if how in ("standby", "base backup"):
                successor = await in_thread(partial(PostgresServer, primary=server, port=server.port))
                successor.port = server.port
                stack.push(successor)
            else:
                await in_thread(dump, server, "shop")
            await application.add("new")
            lost = await put(store, "lost")
            if how == "clean":
                await in_thread(restore, server, "shop", "--clean")
            elif how == "new database":
                sql(server.url(), "CREATE DATABASE restored")
                await in_thread(restore, server, "restored")
                await in_thread(sql, server.url(), "DROP DATABASE shop WITH (FORCE)")
                await in_thread(sql, server.url(), "ALTER DATABASE restored RENAME TO shop")
            else:
                await in_thread(server.kill)
                if how == "base backup":
                    (successor.place / "data" / "standby.signal").unlink()
                await in_thread(successor.start)
                if how == "standby":
                    await in_thread(sql, server.url(), "SELECT pg_promote()")
            await application.check()
            await application.check()
            assert (await store.get("kept")).mod_revision == kept
            assert await store.get("lost") is None
            await fails(RevisionNotReached, "lost data", partial(store.get, "kept", revision=lost))
            assert application.leaders["new"] > lost > application.leaders["old"]
            channel = await application.kv.channel("new jobs")
            assert (channel.settings.retention, channel.settings.capacity) == (math.inf, 50)
            await eventually(lambda: losses(caplog))
            await store.status()
            await application.kv.stores.control.status()
        assert losses(caplog) == 1


async def test_a_failover_to_a_synchronous_standby_loses_nothing_that_was_acknowledged_or_seen():
    with PostgresServer() as primary, PostgresServer(primary=primary) as standby:
        url = f"postgresql://tenure@{primary.endpoint},{standby.endpoint}/postgres?timeout=60"
        sql(primary.url(), "ALTER SYSTEM SET synchronous_standby_names = '*'")
        sql(primary.url(), "SELECT pg_reload_conf()")
        await until(primary.url(), "SELECT 1 FROM pg_stat_replication WHERE sync_state = 'sync'")
        seen = []

        async def note(name, call, *arguments):
            seen.append((name, await retry(call, *arguments)))

        async def watch(stream):
            with suppress(WatchLost):
                await note("watch", receive, stream, 1)

        async def claim(lease):
            async with claimant.claim("lock", lease=lease) as held:
                return (await claimant.store.transact([held.compare()], [])).succeeded

        async with (
            open_leases(url) as leases,
            open_leases(f"{url}&application_name=claimant") as claimant,
            open_channels(url) as kv,
            kv.producer("jobs", retention=600) as producer,
            leases.store.watch("unconfirmed", after=await put(leases.store, "confirmed")) as stream,
            trio.open_nursery() as nursery,
        ):
            store, lease = leases.store, await claimant.grant(600)
            await producer.put("before")
            await in_thread(standby.stop)

            async def write_and_read():
                await fails(OutcomeUnknown, "synchronous replication", put, store, "unconfirmed")
                await note("read", store.get, "unconfirmed")

            nursery.start_soon(watch, stream)
            nursery.start_soon(write_and_read)
            await until(primary.url(), f"SELECT 1 {WAITING} AND query LIKE '%write_transactions%'")
            nursery.start_soon(note, "put", producer.put, "during")
            nursery.start_soon(note, "claim", claim, lease)
            with trio.move_on_after(1):
                while True:
                    await until(primary.url(), f"SELECT pg_cancel_backend(pid) {WAITING}")
            assert sql(primary.url(), "SELECT 1 FROM tenure_live WHERE key = 'unconfirmed'")
            assert seen == []
            await in_thread(primary.kill)
            await in_thread(standby.start)
            await in_thread(sql, standby.url(), "SELECT pg_promote()")
            await eventually(lambda: len(seen) == 3)
            assert dict(seen) == {"read": None, "put": None, "claim": True}
            assert await store.get("confirmed") is not None
            await producer.put("after")
            async with kv.consumer("jobs") as consumer:
                assert [(await consumer.get()).payload for _ in range(3)] == ["before", "during", "after"]


async def test_a_write_that_timed_out_waiting_for_the_standby_cannot_be_read(mock_clock):
    async def time_out(*call):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(fails, *call)
            await until(server.url(), f"SELECT 1 {WAITING}")
            mock_clock.jump(61)

    with PostgresServer(synchronous_standby_names="*", synchronous_commit="local") as server:
        await connect(f"{server.url()}?timeout=60")
        async with open_store(f"{server.url()}?timeout=60&options=-csynchronous_commit=on") as store:
            await time_out(OutcomeUnknown, "no reply", put, store, "unconfirmed")
            assert sql(server.url(), "SELECT 1 FROM tenure_live WHERE key = 'unconfirmed'")
            await time_out(StoreUnavailable, "no reply|standby", store.get, "unconfirmed")


async def test_writes_across_a_restore_have_a_known_outcome(postgres, postgres_url, no_checks):
    database = postgres_url.partition("?")[0].rpartition("/")[2]
    async with open_store(f"{postgres_url}&application_name=idle") as idle, open_channels(postgres_url) as kv:
        await put(idle, "prepared")
        dump(postgres, database)
        async with kv.producer("jobs") as producer, trio.open_nursery() as nursery:
            with writes_blocked(postgres_url):
                nursery.start_soon(producer.put, "in flight")
                await until(postgres_url, "SELECT 1 FROM pg_locks WHERE NOT granted")
                sql(postgres_url, "SELECT pg_terminate_backend(pid) FROM pg_locks WHERE NOT granted")
                restore(postgres, database, "--clean")
        assert (await retry(kv.channel, "jobs")).messages == 1
        with suppress(StoreUnavailable):
            await put(idle, "next")


async def test_compacting_right_after_a_restart_keeps_the_size_of_the_history(postgres_url):
    async with open_store(postgres_url) as store:
        await put(store, "key")
        await store.delete("key")
        await store.compact((await store.status()).revision)
        sql(postgres_url, "DELETE FROM tenure_run")
        await store.compact((await store.status()).revision)
        await put(store, "key")
        assert sql(postgres_url, "SELECT max(l.weight) > max(f.weight) FROM tenure_log l, tenure_floors f") == [(True,)]


async def test_nothing_is_written_or_deleted_while_a_restore_is_loading_the_tables(postgres_url):
    async with open_store(postgres_url) as store:
        sql(postgres_url, "DELETE FROM tenure_run; DROP INDEX tenure_live_by_lease")
        for call in (store.grant, 60), (store.keep_alive, [1]), (store.get, "key"), (put, store, "key"):
            await fails(StoreUnavailable, "a restore may be in progress", *call)
