"""Store URLs and partition counts. Nothing here connects to a server."""

from __future__ import annotations

import traceback
from pathlib import Path

import pytest

from actors import InvalidSetting
from actors.entities._stores._open import backend_of, open_entity_store
from leases import StoreUrlInvalid
from leases.postgres._url import PostgresUrl


@pytest.mark.parametrize(
    "url",
    [
        "postgres://shop:hunter2@db:5433/carts",
        " PostgreSQL://shop:hunter%32@db:5433/carts/\n",
        "postgresql+psycopg://shop:hunter2@db:5433/carts?",
        "postgresql:///carts?host=db&port=5433&USER=shop&password=hunter2",
    ],
)
async def test_postgres_spellings(url):
    parsed = PostgresUrl.parse(url)
    parameters = await parsed.parameters()
    assert (backend_of(url), parsed.servers) == ("postgres", ({"host": "db", "port": "5433"},))
    assert [parameters[name] for name in ("user", "password", "dbname")] == ["shop", "hunter2", "carts"]
    assert "hunter" not in repr(parsed)


@pytest.mark.parametrize(
    "url",
    [
        *(f"postgres://shop:hunter{character}hunter@db/carts" for character in "@/?%\0"),
        "postgres://shop:hunter/carts",
        "postgres://shop:hunter@[::1/carts",
        "postgres://shop:hunter@db:99999/carts",
        "postgres://shop:hunter@db/carts?timeout=0",
        "postgres://shop:hunter@db/carts?sslmod=require",
        "postgres://shop:hunter@db/carts?replication=database",
        "postgres://shop:hunter@db/carts?password-env=A",
        "postgres://db/carts?password=hunter&hunter",
        "postgres://db/carts?password=hunter\udcff",
        "mysql://shop:hunter@db/carts",
        "host=db password=hunter",
        "shop.db",
        "",
    ],
)
def test_invalid_urls_reveal_no_password(url):
    with pytest.raises(StoreUrlInvalid) as caught:
        backend_of(url)
        PostgresUrl.parse(url)
    assert "hunter" not in "".join(traceback.format_exception(caught.value, limit=0))


@pytest.mark.parametrize(("where", "partitions"), [(Path("a"), 8), *(("embedded:", n) for n in (0, 1025, True, "8"))])
def test_invalid_arguments(where, partitions):
    with pytest.raises(InvalidSetting, match="must be"):
        open_entity_store(where, partitions)
