"""URLs, and files that are not usable stores."""

import threading

import pytest
import trio

from leases import (
    NO_LEASE,
    NewerFormat,
    NotAStore,
    SqliteStore,
    StoreLimits,
    StoreUrlInvalid,
    open_payloads,
    open_store,
)

from ._helpers import restore_from_dump, sql


@pytest.mark.parametrize(
    "given",
    [
        *("sqlite:state.db", " sqlite:./state.db\n", "sqlite:~/state.db?timeout=9", "sqlite:///{}", "sqlite:link"),
        *(
            "sqlite:///./state.db",
            "sqlite://./state.db",
            "sqlite:///~/state.db",
            "sqlite:///../{.parent.name}/state.db",
        ),
        *('"sqlite:state.db"', "'SQLite:state.db?timeout=9'\n"),
    ],
)
async def test_spellings_of_one_path(given, path, monkeypatch):
    monkeypatch.chdir(path.parent)
    monkeypatch.setenv("HOME", str(path.parent))
    path.with_name("link").symlink_to(path)
    async with open_store(given.format(path)) as store, open_payloads(given.format(path)) as payloads:
        assert store.uid == payloads.uid == f"sqlite:{path}"
    assert path.exists()


@pytest.mark.parametrize(
    ("given", "problem"),
    [
        ("sqlite:", "expected 'sqlite:PATH'"),
        ("sqlite::memory:", "embedded:"),
        ("sqlite:///state.db", "ambiguous"),
        ("sqlite://state.db", "ambiguous"),
        ("sqlite:///.state/a.db", "ambiguous"),
        ("sqlite:state.db?mode=ro", "only valid option"),
        ("sqlite:state.db?timeout=0", "timeout"),
    ],
)
def test_invalid_url(given, problem):
    with pytest.raises(StoreUrlInvalid, match=problem):
        SqliteStore(given)


async def assert_rejected(path, error, problem):
    before = path.read_bytes() if path.is_file() else None
    with pytest.raises(error, match=problem) as caught:
        async with open_store(f"sqlite:{path}"):
            pass
    assert str(path) in str(caught.value)
    assert (path.read_bytes() if path.is_file() else None) == before
    assert "tenure-sqlite" not in [thread.name for thread in threading.enumerate()]


async def populate(url):
    async with open_store(url) as store:
        await store.put("a", bytes(100_000), lease=NO_LEASE)


async def test_path_that_cannot_be_a_file(tmp_path):
    await assert_rejected(tmp_path / "missing" / "state.db", NotAStore, "does not exist")
    await assert_rejected(tmp_path, NotAStore, "not a regular file")


@pytest.mark.parametrize("size", [1, 10_000])
async def test_file_that_is_not_a_database(path, size):
    path.write_bytes(b"x" * size)
    await assert_rejected(path, NotAStore, "not a database")


@pytest.mark.parametrize(
    "statement", ["CREATE TABLE orders (id)", "CREATE TABLE meta (format)", "PRAGMA application_id = 7"]
)
@pytest.mark.parametrize("mode", ["DELETE", "WAL"])
async def test_database_of_another_application(path, statement, mode):
    sql(path, f"PRAGMA journal_mode = {mode}")
    sql(path, statement)
    await assert_rejected(path, NotAStore, "another application")
    assert [*path.parent.iterdir()] == [path]


@pytest.mark.parametrize(
    ("change", "error", "problem"),
    [("DROP TABLE payloads", NotAStore, "lacks payloads"), ("UPDATE meta SET format = 2", NewerFormat, "2")],
)
async def test_dump_that_is_incomplete_or_newer(path, url, change, error, problem):
    await populate(url)
    restore_from_dump("iterdump", path, restored := path.with_name("restored.db"))
    sql(restored, change)
    await assert_rejected(restored, error, problem)


async def test_newer_format_is_rejected_even_by_an_open_store(path, url):
    async with open_store(url) as store:
        sql(path, "UPDATE meta SET format = 2")
        with pytest.raises(NewerFormat):
            await store.put("a", b"", lease=NO_LEASE)
    await assert_rejected(path, NewerFormat, "2")


async def test_truncated_file(path, url):
    await populate(url)
    path.write_bytes(path.read_bytes()[:60_000])
    await assert_rejected(path, NotAStore, "malformed")


async def test_corruption_found_later_stops_all_writes(path, url):
    await populate(url)
    ((page,),) = sql(path, "SELECT rootpage FROM sqlite_master WHERE name = 'changes'")
    data = bytearray(path.read_bytes())
    data[(page - 1) * 4096 : page * 4096] = b"\xff" * 4096
    path.write_bytes(data)
    async with open_store(url) as store:
        with pytest.raises(NotAStore, match="backup"):
            await store.get("a")
        with pytest.raises(NotAStore, match="backup"):
            await store.grant(10)
    assert path.read_bytes() == data


@pytest.mark.parametrize("replaced", [False, True])
@pytest.mark.parametrize("name", ["state.db", "state.db-wal", "state.db-shm"])
async def test_write_to_a_deleted_file_is_not_acknowledged(path, url, name, replaced):
    async with open_store(url) as store:
        data = path.with_name(name).read_bytes()
        path.with_name(name).unlink()
        if replaced:
            path.with_name(name).write_bytes(data)
        with pytest.raises(NotAStore, match="deleted"):
            await store.put("a", b"", lease=NO_LEASE)
        with pytest.raises(NotAStore, match="deleted"):  # It would combine old and new files.
            async with open_store(url):
                pass
    await populate(url)


async def test_truncated_log(path, url):
    async with open_store(url) as store:
        await populate(url)
        path.with_name("state.db-wal").write_bytes(b"")
        with pytest.raises(NotAStore, match="backup"):
            await store.put("a", b"", lease=NO_LEASE)


async def test_concurrent_creation_gives_one_store(url):
    clusters = set()

    async def create():
        async with open_store(f"{url}?timeout=60") as store:
            clusters.add((await store.status()).cluster)

    async with trio.open_nursery() as nursery:
        for _ in range(12):
            nursery.start_soon(create)
    assert len(clusters) == 1


async def test_payload_limits(url):
    async with open_payloads(url, min_ttl=7) as payloads:
        assert (payloads.limits.min_ttl, payloads.limits.max_value) == (7, 256 * 2**20)
    async with open_payloads(url, limits=StoreLimits(max_value=10)) as payloads:
        assert payloads.limits == StoreLimits(max_value=10)
