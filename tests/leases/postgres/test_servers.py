"""libpq's services and lists of hosts, and the identity of the store that they lead to."""

import json
import os
from contextlib import asynccontextmanager, suppress

import pytest
import trio

from actors.entities._stores._open import open_entity_store
from actors.mq import open_channels
from leases import BlockCache, StoreUrlInvalid, open_leases, open_store
from leases._sql.postgres import _url
from tests._postgres import sql

from ._helpers import TIMEOUT, connect, fails, put


@pytest.fixture
def service(tmp_path, monkeypatch):
    """A function that defines the service `shop`."""
    for name in [name for name in os.environ if name.startswith("PG")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("PGSERVICEFILE", str(tmp_path / "services"))

    def define(**options):
        lines = [f"{name}={value}\n" for name, value in options.items()]
        (tmp_path / "services").write_text("".join(["[shop]\n", *lines]))

    return define


def database_of(url):
    return url.partition("?")[0].rpartition("/")[2]


@asynccontextmanager
async def silent_server(on_login):
    """Yield a port that never answers a login, and the list of the logins."""
    logins = []

    async def serve(stream):
        with suppress(trio.BrokenResourceError):
            if not (await stream.receive_some()).startswith(b"OPTIONS"):  # Tenure asks whether it is another program.
                logins.append(stream)
                on_login()
                await stream.receive_some()

    listeners = await trio.open_tcp_listeners(0, host="127.0.0.1")
    async with trio.open_nursery() as nursery:
        await nursery.start(trio.serve_listeners, serve, listeners)
        yield listeners[0].socket.getsockname()[1], logins
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize("source", ["url", "service", "PGSERVICE", "environment", "hostaddr"])
async def test_a_silent_host_costs_one_connect_timeout(
    postgres, postgres_url, service, source, monkeypatch, mock_clock
):
    async with silent_server(lambda: mock_clock.jump(2)) as (port, logins):
        options = {"host": "127.0.0.1,127.0.0.1", "port": f"{port},{postgres.port}", "connect_timeout": "2"}
        url = f"postgresql://tenure@/{database_of(postgres_url)}?timeout=60"
        if source == "url":
            url += "".join(f"&{name}={value}" for name, value in options.items())
        elif source == "environment":
            for name, value in options.items():
                monkeypatch.setenv(f"PG{name.upper()}", value)
        else:
            service(**{source if (name, source) == ("host", "hostaddr") else name: v for name, v in options.items()})
            monkeypatch.setenv("PGPORT", "1")  # A service takes precedence.
            if source == "PGSERVICE":
                monkeypatch.setenv("PGSERVICE", "shop")
            else:
                url += "&service=shop"
        for _ in range(2):
            await connect(url)
        assert len(logins) == 1


async def test_a_caller_that_gives_up_before_the_timeout_gets_past_a_silent_host(postgres, postgres_url, mock_clock):
    async with silent_server(lambda: mock_clock.jump(3)) as (port, logins):
        url = postgres_url.replace("@", f"@127.0.0.1:{port},")
        with pytest.raises(trio.TooSlowError), trio.fail_after(3):
            await connect(url)
        await connect(url)
        assert len(logins) == 1


@pytest.mark.parametrize(("balance", "expected"), [("disable", 1), ("random", 2)])
async def test_load_balance_hosts(postgres, postgres_url, service, balance, expected):
    from leases._sql.postgres._connect import connect
    from leases._sql.postgres._url import PostgresUrl

    service(host=f"127.0.0.1,{postgres.place}", port=postgres.port, load_balance_hosts=balance)
    url, hosts = PostgresUrl.parse(f"postgresql://tenure@/{database_of(postgres_url)}?service=shop&timeout=60"), set()
    for _ in range(5 if expected == 1 else 100):
        connection = await connect(url, "test")
        hosts.add(connection.pgconn.host)
        connection.close()
        if len(hosts) == 2:
            break
    assert len(hosts) == expected


async def test_a_store_finds_the_primary_whatever_target_session_attrs_says(postgres_url):
    for value in "any", "primary", "read-write", "prefer-standby", "standby", "read-only":
        await connect(f"{postgres_url}&target_session_attrs={value}")
    await fails(StoreUrlInvalid, "soon", connect, f"{postgres_url}&connect_timeout=soon")


async def test_a_service_overrides_the_defaults_of_tenure(postgres, postgres_url, service):
    service(host="127.0.0.1", port=postgres.port, user="tenure", keepalives_idle="wrong")
    await fails(StoreUrlInvalid, "wrong", connect, f"postgresql:///{database_of(postgres_url)}?service=shop")


async def test_leases_of_stores_that_differ_in_an_option_are_kept_apart(postgres, postgres_url):
    other = postgres.create_database()
    one, two = (f"{postgres.url()}?timeout=60&dbname={database_of(url)}" for url in (postgres_url, other))
    with trio.fail_after(TIMEOUT):
        async with open_leases(one) as leases, open_store(two) as store:
            for each, ttl in (leases.store, 600), (store, 900):
                await each.grant(ttl, lease_id=1)
            handles = [await leases.manager.register(1, ttl, each) for each, ttl in ((leases.store, 600), (store, 900))]
            assert [handle.backend for handle in handles] == [leases.store.uid, store.uid]
            assert leases.store.uid != store.uid
            await put(store, "key")
            assert await leases.store.get("key") is None


@pytest.mark.parametrize("opener", [open_store, lambda url: open_entity_store(url, None)])
async def test_uid_names_the_server_database_and_schema(postgres, postgres_url, service, opener):
    sql(postgres_url, "CREATE SCHEMA other")
    name, port, tcp = database_of(postgres_url), postgres.port, postgres.endpoint
    service(host="127.0.0.1", port=port, dbname=name)
    for given in (
        f"{tcp}/{name}",
        f"{tcp}/?dbname={name}",
        f"/{name}?host={postgres.place}&port={port}",
        f"127.0.0.1/{name}?port={port}&options=-csearch_path=other",
        "?service=shop",
    ):
        async with opener(f"postgresql://tenure:secret@{given}{'&' if '?' in given else '?'}timeout=60") as store:
            assert store.uid == f"postgresql://{given}"


async def test_a_channel_recognizes_its_payload_store_by_the_uid_of_earlier_releases(
    postgres, postgres_url, monkeypatch
):
    url = f"{postgres.url()}?timeout=60&dbname={database_of(postgres_url)}"
    with monkeypatch.context() as earlier:
        earlier.setattr(_url, "_uid", lambda *_: f"postgresql://{postgres.endpoint}/postgres")
        async with open_channels(url) as client, client.producer("jobs", retention=600):
            [meta] = [item for item in (await client.stores.control.range("")).items if item.key.endswith("meta")]
    async with open_channels(url) as client:
        await client.stores.payloads.revoke(json.loads(meta.value)["payload_lease"])  # Only the uid identifies it now.
        async with client.producer("jobs", retention=600) as producer, client.consumer("jobs") as consumer:
            await producer.put(bytes(100_000))
            assert (await consumer.get()).payload == bytes(100_000)


async def test_an_id_cache_of_earlier_releases_keeps_its_high_water_mark(postgres, postgres_url, monkeypatch, tmp_path):
    url = f"{postgres.url()}?timeout=60&dbname={database_of(postgres_url)}"

    async def allocate():
        async with open_leases(url) as leases:
            async with leases.ids("orders", cache=BlockCache(tmp_path)) as ids:
                number = await ids.next()
            for item in (await leases.store.range("ids/")).items:  # as a restore would
                await leases.store.delete(item.key)
            return number

    with monkeypatch.context() as earlier:
        earlier.setattr(_url, "_uid", lambda *_: f"postgresql://{postgres.endpoint}/postgres")
        first = await allocate()
    assert await allocate() > first
