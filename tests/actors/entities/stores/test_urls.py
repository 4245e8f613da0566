"""Store URLs and partition counts. Nothing here connects to a server."""

import traceback
from pathlib import Path

import pytest
from psycopg.conninfo import make_conninfo

from actors import InvalidSetting
from actors.entities._stores._open import entity_backend_of, open_entity_store
from leases import StoreUrlInvalid
from leases._sql.postgres._servers import split_servers
from leases._sql.postgres._url import PostgresUrl


@pytest.mark.parametrize(
    "url",
    [
        "postgres://shop:hunter2@db:5433/carts",
        " PostgreSQL://shop:hunter%32@db:5433/carts/\n",
        "postgresql+psycopg://shop:hunter2@db:5433/carts?",
        "postgresql:///carts?host=db&port=5433&USER=shop&password=hunter2",
    ],
)
def test_postgres_spellings(url):
    parsed = PostgresUrl.parse(url)
    parameters = parsed.parameters()
    assert (entity_backend_of(url), split_servers(parameters)) == ("postgres", ({"host": "db", "port": "5433"},))
    assert [parameters[name] for name in ("user", "password", "dbname")] == ["shop", "hunter2", "carts"]
    assert "hunter" not in repr(parsed)


@pytest.mark.parametrize(
    ("url", "expected"),
    [
        ("://db/a?ssl=true", {"sslmode": "require"}),
        ("://db/a?requiressl=1", {"sslmode": "require"}),
        ("://db/a?ssl=true&ca=/ca.pem", {"sslmode": "verify-full"}),
        ("://db/a?sslmode=verify-ca&ssl=true", {"sslmode": "verify-ca"}),
        ("+asyncpg://db/a?ssl=require&prepared_statement_cache_size=0", {"sslmode": "require"}),
        ("+asyncpg://db/a?ssl=disable", {"sslmode": "disable"}),
        ("+psycopg2://u:p@/a?host=x:1&host=y:2&host=z", {"host": "x,y,z", "port": "1,2,"}),
        ("+psycopg://u@/a?host=x&host=y&port=1&port=2", {"host": "x,y", "port": "1,2"}),
        ("+psycopg://u@/a?host=x,y&port=1,2", {"host": "x,y", "port": "1,2"}),
        ("://u@:7/a?host=[::1]:1&host=::2", {"host": "::1,::2", "port": "1,7"}),
        ("://[2001:db8::1234]:1,[::1]:2/a", {"host": "2001:db8::1234,::1", "port": "1,2"}),
        ("://%2Fvar%2Flib%2Fpostgresql/a", {"host": "/var/lib/postgresql"}),
        (":///a?host=/cloudsql/project:region:db", {"host": "/cloudsql/project:region:db"}),
        (":///a?host=@abstract", {"host": "@abstract"}),
        ("+pg8000://u@/a?unix_sock=/run/pg/.s.PGSQL.5433", {"host": "/run/pg", "port": "5433"}),
        ("://db/a?options=-c%20synchronous_commit%3Doff", {"options": "-c synchronous_commit=off"}),
        ("://db/a?options=-c+timezone%3DUTC+3+-c+a.b%3D1", {"options": "-c timezone=UTC+3 -c a.b=1"}),
        ("+psycopg://db/a?application_name=my+c%2B%2B", {"application_name": "my c++"}),
        ("://db/a?password=a+b&user=me@server", {"password": "a+b", "user": "me@server"}),
        ("+psycopg://me@server:a+%40%2F@db/a%20b", {"user": "me@server", "password": "a+@/", "dbname": "a b"}),
    ],
)
def test_forms_of_libpq_and_sqlalchemy(url, expected):
    parameters = PostgresUrl.parse(f"postgresql{url}").parameters()
    assert {name: parameters[name] for name in expected} == expected
    assert make_conninfo(**parameters)  # libpq knows every name.


@pytest.mark.parametrize(
    "url",
    [
        "postgres://shop:hunter/hunter?hunter@db/carts",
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
        entity_backend_of(url)
        PostgresUrl.parse(url)
    assert "hunter" not in "".join(traceback.format_exception(caught.value, limit=0))


@pytest.mark.parametrize(("where", "partitions"), [(Path("a"), 8), *(("embedded:", n) for n in (0, 1025, True, "8"))])
def test_invalid_arguments(where, partitions):
    with pytest.raises(InvalidSetting, match="must be"):
        open_entity_store(where, partitions)
