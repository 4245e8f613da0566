"""The real stores of one scenario, and their faults. Every scenario has its own, so that it can break them."""

import shutil
import sqlite3
from contextlib import asynccontextmanager, closing
from functools import partial

import psycopg
import trio

from actors.testing import eventually
from tests._postgres import PostgresServer, sql, until
from tests.acceptance._events import LIMITED_JOB
from tests.acceptance._server_log import LOG_SETTINGS, deadlocks
from tests.leases._etcd import EtcdServer
from tests.leases.payload._redis import RedisServer, SentinelServer

TIMEOUT = 90.0
LONGEST_WRITE = 1.0
"""Seconds within which a process that is running releases SQLite's write lock."""
_REDIS_FLAGS = ("--appendonly", "yes", "--appendfsync", "always", "--repl-diskless-sync-delay", "0")
_SENTINEL_SETTINGS = ("sentinel down-after-milliseconds main 8000", "sentinel failover-timeout main 5000")
_CLIENTS = "FROM pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()"

_CLAIM_TRIGGER = "CREATE TRIGGER claims AFTER UPDATE OF runs ON tenure_jobs FOR EACH ROW WHEN (new.runs > old.runs AND"
_RECORD_CLAIMS = {
    "sqlite": f"""CREATE TABLE claims (at REAL);
        {_CLAIM_TRIGGER} new.queue = (SELECT id FROM tenure_job_queues WHERE name = '{LIMITED_JOB}'))
        BEGIN INSERT INTO claims VALUES (new.started_at); END""",
    "postgresql": f"""CREATE TABLE claims (at float8);
        CREATE FUNCTION record_claim() RETURNS trigger LANGUAGE plpgsql
        AS 'BEGIN INSERT INTO claims VALUES (new.started_at); RETURN NULL; END';
        {_CLAIM_TRIGGER} new.queue = '{LIMITED_JOB}') EXECUTE FUNCTION record_claim()""",
}

# Blocking the driver would also block the proxies of all scenarios.
in_thread = trio.to_thread.run_sync


def _socket_of(server):
    return f"host={server.place} port={server.port} user=tenure"


class Stores:
    def __init__(self, folder):
        self.sqlite = folder / "store.db"
        self.servers = {}
        self.proxies = []
        """The proxies to PostgreSQL. They follow a failover, as a load balancer does."""
        self.pooler = None
        """The endpoint of PgBouncer, if the processes connect through it."""
        self.sentinel = self._replica = self._stack = None
        self._logs = []

    async def start(self, stack, names, *, with_sentinel, with_pooler):
        async def launch(server):
            stack.callback(server.stop)
            server.launch()
            await server.ready()
            return server

        self._stack = stack
        if "postgresql" in names:
            self.servers["postgresql"] = await self._start_postgres()
        if with_pooler:  # By default, it waits 15 s after a failed connection, which no checker would excuse.
            pooler = self.servers["postgresql"].pooler(server_login_retry=1)
            self.pooler = await in_thread(stack.enter_context, pooler)
        if "etcd" in names:
            self.servers["etcd"] = await launch(EtcdServer())
        if "redis" in names:
            primary = self.servers["redis"] = await launch(RedisServer(*_REDIS_FLAGS))
            if with_sentinel:
                self._replica = await launch(RedisServer(*_REDIS_FLAGS, "--replicaof", "127.0.0.1", str(primary.port)))
                self.sentinel = await launch(SentinelServer(primary, *_SENTINEL_SETTINGS))
                await self._wait_for_replica()

    async def _start_postgres(self, primary=None):
        server = self._stack.push(await in_thread(partial(PostgresServer, primary=primary, **LOG_SETTINGS)))
        self._logs.append(server.place / "log")
        await in_thread(server.start)
        return server

    def deadlocks(self):
        """Return an event for each deadlock in the logs of the PostgreSQL servers."""
        return [each for log in self._logs for each in deadlocks(log.read_text(errors="replace"))]

    def fault(self, kind, store):
        """Return a context manager for a fault of a whole store."""
        return getattr(self, f"_{kind.replace(' ', '_')}")(store)

    async def _sql(self, statement):
        return await in_thread(sql, self.servers["postgresql"].url(), statement)

    async def count_connections(self):
        return dict(await self._sql(f"SELECT application_name, count(*) {_CLIENTS} GROUP BY 1"))

    async def record_claims(self):
        """From now on, have a trigger record the time of each claim of `LIMITED_JOB`, even if no handler starts."""
        if "postgresql" in self.servers:
            await self._sql(_RECORD_CLAIMS["postgresql"])
        else:
            with closing(sqlite3.connect(self.sqlite, timeout=TIMEOUT, check_same_thread=False)) as connection:
                await in_thread(connection.executescript, _RECORD_CLAIMS["sqlite"])

    async def recorded_claims(self):
        query = "SELECT at FROM claims ORDER BY at"
        if "postgresql" in self.servers:
            return [at for (at,) in await self._sql(query)]
        with closing(sqlite3.connect(self.sqlite, timeout=TIMEOUT)) as connection:
            return [at for (at,) in connection.execute(query)]

    async def is_sqlite_locked(self):
        """Return whether the SQLite file is in use, and a process holds its write lock for longer than a write."""
        if not self.sqlite.exists():
            return False
        with closing(sqlite3.connect(self.sqlite, timeout=LONGEST_WRITE, check_same_thread=False)) as connection:
            try:
                # One call, so that the lock is not held while this task waits for its turn.
                await in_thread(connection.executescript, "BEGIN IMMEDIATE; ROLLBACK")
            except sqlite3.OperationalError as error:
                if error.sqlite_errorcode != sqlite3.SQLITE_BUSY:
                    raise
                return True
        return False

    async def cancel_standby_waits(self):
        await self._sql(f"SELECT pg_cancel_backend(pid) {_CLIENTS} AND wait_event = 'SyncRep'")

    @asynccontextmanager
    async def _crash(self, store):
        server = self.servers[store]
        await in_thread(server.kill)
        yield
        if store == "postgresql":
            await in_thread(server.start)
        else:
            server.launch()
            await server.ready()

    @asynccontextmanager
    async def _restart(self, store):
        await in_thread(self.servers[store].stop)
        yield
        await in_thread(self.servers[store].start)

    @asynccontextmanager
    async def _read_only(self, _store):
        """Refuse writes, as a managed server does when its disk is full."""

        async def configure(value):
            await self._sql(f"ALTER SYSTEM SET default_transaction_read_only = {value}")
            await self._sql("SELECT pg_reload_conf()")

        await configure("on")
        yield
        await configure("off")

    @asynccontextmanager
    async def _failed_commits(self, store):
        """Hold a lock, as a migration or a forgotten session would."""
        if store == "sqlite":
            connection, lock = sqlite3.connect(self.sqlite, timeout=TIMEOUT, check_same_thread=False), "BEGIN IMMEDIATE"
        else:
            ((table,),) = await self._sql("SELECT coalesce(to_regclass('tenure_entity_states')::text, 'tenure_log')")
            connection, lock = await in_thread(psycopg.connect, self.servers[store].url()), f"LOCK {table}"
        with closing(connection):
            await in_thread(connection.execute, lock)
            yield

    @asynccontextmanager
    async def _deleted_log(self, _store):
        self.sqlite.with_name(f"{self.sqlite.name}-wal").unlink()
        yield

    @asynccontextmanager
    async def _no_standby(self, _store):
        """Require a synchronous standby. There is none, so no commit can be confirmed."""

        async def require(names):
            await self._sql(f"ALTER SYSTEM SET synchronous_standby_names = '{names}'")
            await self._sql("SELECT pg_reload_conf()")
            await trio.sleep(2)

        await require("*")
        yield
        await require("")

    @asynccontextmanager
    async def _lost_commits(self, store):
        """End with a failover to a copy that lacks the commits of the block."""
        server = self.servers[store]
        await in_thread(server.run, "pg_basebackup", "-d", _socket_of(server), "-D", "copy", "--no-sync", "-c", "fast")
        yield
        await in_thread(server.kill)
        await in_thread(shutil.rmtree, server.place / "data")
        (server.place / "copy").rename(server.place / "data")
        await in_thread(server.start)

    @asynccontextmanager
    async def _restore(self, store):
        """End by replacing the database with a dump that lacks the commits of the block."""
        server = self.servers[store]
        await in_thread(server.run, "pg_dump", "-d", server.url(), "-Fc", "-f", "dump")
        yield
        other = server.url("template1")
        await in_thread(sql, other, "CREATE DATABASE restored TEMPLATE template0")
        await in_thread(server.run, "pg_restore", "-d", server.url("restored"), "dump")
        await in_thread(sql, other, "DROP DATABASE postgres WITH (FORCE)")
        await in_thread(sql, other, "ALTER DATABASE restored RENAME TO postgres")

    @asynccontextmanager
    async def _failover(self, store):
        """Kill the primary, and promote a synchronous standby."""
        primary = self.servers[store]
        standby = await self._start_postgres(primary)
        await self._sql("ALTER SYSTEM SET synchronous_standby_names = '*'")
        await self._sql("SELECT pg_reload_conf()")
        await until(primary.url(), "SELECT 1 FROM pg_stat_replication WHERE sync_state = 'sync'")
        await trio.sleep(2)
        await in_thread(primary.kill)
        yield
        await in_thread(sql, standby.url(), "SELECT pg_promote()")
        self.servers[store] = standby
        for proxy in self.proxies:
            proxy.retarget(standby.endpoint)

    @asynccontextmanager
    async def _planned_failover(self, _store):
        await self._wait_for_replica()
        assert self.sentinel.ask("SENTINEL", "FAILOVER", "main") == b"+OK\r\n"
        await self._wait_for_promotion()
        yield
        await self._wait_for_replica()

    @asynccontextmanager
    async def _primary_crash(self, store):
        await self._wait_for_replica()
        self.servers[store].kill()
        await self._wait_for_promotion()
        yield
        self._replica.launch()  # as its service manager would; Sentinel then demotes it
        await self._wait_for_replica()

    async def _wait_for_replica(self):
        def is_replicating():
            is_known = b"\r\nok\r\n" in self.sentinel.ask("SENTINEL", "REPLICAS", "main")
            return is_known and b"state=online" in self.servers["redis"].ask("INFO", "replication")

        await eventually(is_replicating, TIMEOUT, poll=0.2)

    async def _wait_for_promotion(self):
        port, query = b"%d" % self._replica.port, ("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "main")
        await eventually(lambda: port in self.sentinel.ask(*query), TIMEOUT, poll=0.2)
        self.servers["redis"], self._replica = self._replica, self.servers["redis"]
