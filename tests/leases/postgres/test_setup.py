"""Poolers, privileges, schemas, the connection limit, and mistakes in the setup."""

import sys
from contextlib import AsyncExitStack
from dataclasses import dataclass

import pytest
import trio

from actors import Request, handles
from actors.entities import Entity, open_entities
from actors.mq import open_channels
from actors.testing import open_test_system
from leases import (
    CertificateRefused,
    LoginRefused,
    NewerFormat,
    NotAStore,
    PermissionRefused,
    StoreClosed,
    StoreFull,
    StoreUnavailable,
    StoreUrlInvalid,
    open_leases,
    open_payloads,
    open_store,
)
from tests._ports import free_ports
from tests._postgres import sql, until

from ._helpers import TIMEOUT, connect, fails, put, receive, writes_blocked

pytestmark = pytest.mark.system


@dataclass
class Total:
    count: int = 0


@dataclass
class Add(Request[int]):
    pass


class Counter(Entity[Add, Total]):
    @handles(Add)
    def add(self, msg: Add) -> int:
        self.state.count += 1
        return self.state.count


async def use_everything(url):
    """Pass a lock and a large message between two clients that share no connections."""
    other = f"{url}&application_name=other"
    with trio.fail_after(TIMEOUT):
        async with open_leases(url) as one, open_leases(other) as two, trio.open_nursery() as nursery:
            async with one.claim("lock") as first:

                async def wait_for_lock():
                    async with two.claim("lock") as second:
                        assert second.token > token

                token = first.token
                nursery.start_soon(wait_for_lock)
                async with one.hub.view("") as view:
                    await view.until(lambda view: len(view.items) == 2)
            await one.store.compact(token)
        async with (
            open_channels(url) as one,
            open_channels(other) as two,
            one.producer("jobs") as producer,
            two.consumer("jobs") as consumer,
        ):
            for payload in b"small", bytes(100_000):
                await producer.put(payload)
                message = await consumer.get()
                assert message.payload == payload
                await message.ack()


@pytest.mark.parametrize("listen", ["auto", "on"])
@pytest.mark.parametrize("mode", ["session", "transaction"])
async def test_pgbouncer_needs_no_periodic_check_to_deliver_changes(postgres, postgres_url, no_checks, mode, listen):
    with postgres.pooler(mode, default_pool_size=20 if mode == "session" else 2) as pooler:
        await use_everything(f"{postgres_url.replace(postgres.endpoint, pooler)}&listen={listen}")


async def test_a_role_needs_only_data_privileges(postgres_url):
    sql(postgres_url, "CREATE USER worker PASSWORD 'secret'")
    url = postgres_url.replace("tenure@", "worker:secret@")
    assert "hunter2" not in await fails(LoginRefused, "'worker'", connect, url.replace("secret", "hunter2"))
    await fails(PermissionRefused, "run `tenure migrate URL`", connect, url)
    async with open_store(postgres_url):
        pass
    await fails(PermissionRefused, "needs SELECT, INSERT, UPDATE, DELETE on tenure_", connect, url)
    sql(postgres_url, "GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO worker")
    sql(postgres_url, "DELETE FROM tenure_run")  # as a restart does
    await use_everything(url)
    async with open_store(url) as store:
        sql(postgres_url, "REVOKE INSERT ON tenure_log FROM worker")
        await fails(PermissionRefused, "tenure_log", put, store, "refused")
        assert await store.get("refused") is None


async def test_schemas_separate_applications(postgres_url):
    sql(postgres_url, "CREATE SCHEMA other")
    async with open_store(postgres_url) as one, open_store(f"{postgres_url}&options=-csearch_path=other") as two:
        await one.put("key", b"one", lease=(await one.grant(60, lease_id=1)).id)
        with writes_blocked(postgres_url):
            await two.create("key", b"two", lease=(await two.grant(60, lease_id=1)).id)
            await two.revoke(1)
        assert (await one.get("key")).value == b"one"
        assert one.uid != two.uid


async def test_all_stores_of_a_process_share_five_connections(postgres_url):
    clients = "FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'tenure'"
    async with (
        open_leases(postgres_url) as leases,
        open_test_system() as system,
        open_channels(postgres_url, system=system) as kv,
        open_payloads(postgres_url) as payloads,
        open_entities(system, Counter, store=postgres_url) as entities,
        kv.producer("jobs") as producer,
        leases.claim("held", ttl=600) as held,
    ):
        lease = await payloads.grant(600)

        async def work(name):
            async with leases.claim(name):
                await payloads.put(lease.id, {name: (bytes(100_000),)})
                await producer.put(bytes(10_000))
                assert await entities.ref(Counter, name).ask(Add(), timeout=TIMEOUT) == 1

        async with trio.open_nursery() as nursery:
            with writes_blocked(postgres_url):
                for number in range(20):
                    nursery.start_soon(work, str(number))
                    nursery.start_soon(producer.put, b"")
                await until(postgres_url, f"SELECT 1 {clients} AND wait_event = 'advisory' HAVING count(*) >= 2")
                assert await leases.store.keep_alive([lease.id]) == {lease.id: 600}
                assert sql(postgres_url, f"SELECT count(*) {clients}")[0][0] <= 5
        assert sql(postgres_url, f"SELECT count(*) {clients}")[0][0] <= 5
        held.check()
    await until(postgres_url, f"SELECT 1 {clients} HAVING count(*) = 0")


async def test_closing_a_store_leaves_the_others_their_connections_and_hints(postgres_url, no_checks):
    async with open_store(postgres_url) as first, open_store(postgres_url) as second, AsyncExitStack() as stack:
        start = (await first.status()).revision
        streams = [await stack.enter_async_context(store.watch("", after=start)) for store in (first, second)]
        await put(second, "before")
        for stream in streams:
            await receive(stream, 1)
        await first.aclose()
        await fails(StoreClosed, "not open", put, first, "key")
        await connect(postgres_url)
        assert (await receive(streams[1], 1))[0].key == "connected"


async def test_mistakes_in_the_url(postgres, postgres_url, monkeypatch):
    for error, match, url in (
        (StoreUrlInvalid, "unknown or incomplete option 'lisen'", f"{postgres_url}&lisen=on"),
        (StoreUrlInvalid, "on, off or auto", f"{postgres_url}&listen=sometimes"),
        (StoreUnavailable, "Connection refused", f"postgresql://tenure@127.0.0.1:{free_ports(1)[0]}/shop"),
        (NotAStore, "CREATE DATABASE", postgres.url("missing")),
        (NotAStore, "search_path", f"{postgres_url}&options=-csearch_path=missing"),
        (CertificateRefused, "does not support SSL", f"{postgres_url}&sslmode=require"),
    ):
        await fails(error, match, connect, url)
    assert sql(postgres_url, "SELECT 1 FROM pg_tables WHERE tablename LIKE 'tenure%'") == []
    monkeypatch.setitem(sys.modules, "psycopg", None)
    for open_it in open_store, open_payloads:
        await fails(StoreUrlInvalid, "pip install", open_it(postgres_url).__aenter__)


async def test_concurrent_first_starts_create_one_store(postgres_schema):
    async with trio.open_nursery() as nursery:
        for number in range(6):
            nursery.start_soon(connect, f"{postgres_schema}&application_name={number}")
    async with open_store(postgres_schema) as store:
        assert (await store.get("connected")).version == 6


async def test_a_full_disk_rejects_whole_writes_until_there_is_space(postgres_url):
    async with open_store(postgres_url) as store, open_payloads(store) as payloads:
        await store.grant(600, lease_id=1)
        revision = await put(store, "kept")
        sql(
            postgres_url,
            """CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE disk_full; END';
            CREATE TRIGGER fail BEFORE INSERT ON tenure_log EXECUTE FUNCTION fail();
            CREATE TRIGGER fail BEFORE INSERT ON tenure_payloads EXECUTE FUNCTION fail()""",
        )
        await fails(StoreFull, "free disk space", put, store, "refused")
        await fails(StoreFull, "free disk space", payloads.put, 1, {"refused": (b"",)})
        assert await store.count("") == 1
        assert await store.keep_alive([1]) == {1: 600}
        sql(postgres_url, "DROP FUNCTION fail CASCADE")
        assert await put(store, "accepted") == revision + 1


async def test_a_newer_format_is_refused_at_opening_and_while_open(postgres_url):
    async with open_store(postgres_url) as store, open_payloads(store) as payloads:
        revision = await store.put("kept", b"", lease=(await store.grant(600, lease_id=1)).id)
        sql(postgres_url, "UPDATE tenure_store SET format = format + 1")
        for call in (
            (connect, postgres_url),
            (store.get, "kept"),
            (put, store, "refused"),
            (store.grant, 60),
            (store.keep_alive, [1]),
            (store.revoke, 1),
            (store.compact, revision),
            (payloads.put, 1, {"refused": (b"",)}),
            (payloads.get, 1, ["refused"]),
        ):
            await fails(NewerFormat, "format 2", *call)
        sql(postgres_url, "UPDATE tenure_store SET format = format - 1")
        assert (await store.status()).revision == revision


async def test_a_search_path_cannot_fall_through_to_another_applications_store(postgres_url):
    await connect(postgres_url)
    sql(postgres_url, "CREATE SCHEMA carts")
    await fails(
        NotAStore, "starts with the schema carts", connect, f"{postgres_url}&options=-csearch_path=carts,public"
    )
    await fails(StoreUrlInvalid, "options=-csearch_path=NAME", connect, f"{postgres_url}&schema=carts")
