"""`Entities.states`, and `App.states` in a process that does not run the app. `app/routes` has the other callers."""

import sqlite3
from contextlib import asynccontextmanager, closing
from uuid import uuid4

import psycopg
import pytest
import trio
from trio.to_thread import run_sync

from actors import Call, InvalidSetting, method
from actors.app import App
from actors.entities import Entity, InvalidState, MemoryEntityStore, open_entities
from actors.entities._stores import _scan
from actors.entities._stores._open import open_entity_store
from actors.testing import open_test_system
from leases import NotAStore
from tests._postgres import sql

from ._journal import in_order

KEYS = ["", "\0", "%", "'", "A", "B", "\\", "\\x", "_", "a", "a\0", "a%", "a/", "a0", "a_c", "abc", "z", "é", "é\0",
        "\ud800", "\uffff", "\U0010ffff", "\U0010ffff" * 256]  # fmt: skip


class Note(Entity[Call["Note"], str]):
    stored_name = "Note \\ ' é"

    @method
    def set(self, text: str) -> None:
        self.state = text

    @method
    def remove(self) -> None:
        self.delete()


class Other(Entity[Call["Other"], str]):
    stored_name = Note.stored_name + "s"

    @method
    def set(self, text: str) -> None:
        self.state = text


@pytest.fixture(params=["sqlite", "postgres"])
def url(request, tmp_path):
    return f"sqlite:{tmp_path}/entities.db" if request.param == "sqlite" else request.getfixturevalue("postgres_url")


@pytest.fixture(params=["memory", "sqlite", "postgres"])
def store(request, tmp_path):
    if request.param == "postgres":
        return request.getfixturevalue("postgres_url")
    return MemoryEntityStore() if request.param == "memory" else f"sqlite:{tmp_path}/entities.db"


@asynccontextmanager
async def serving(store, *types):
    async with open_test_system() as system, open_entities(system, *types or (Note, Other), store=store) as entities:
        yield entities


async def write(entities, texts):
    assert not any(await in_order(*(entities.ref(Note, key).send(Note.set(text)) for key, text in texts.items())))


async def listed(source, cls=Note, **options):
    return [each async for each in source.states(cls, **options)]


def outside(url):
    app = App("notes", url)
    app.entity(Note)
    return app


async def test_a_prefix_is_plain_text_and_no_entity_is_activated(store):
    async with serving(store) as entities:
        texts = {key: f"of {key!r}" for key in KEYS} | {"default": ""}
        await write(entities, texts | {"deleted": "text"})
        await entities.ref(Note, "deleted").send(Note.remove())
        await entities.ref(Other, "a").send(Other.set("other"))
    async with serving(store) as entities:
        for prefix in [*KEYS, "a_", "none"]:
            expected = [(key, texts[key]) for key in sorted(texts) if key.startswith(prefix)]
            assert await listed(entities, prefix=prefix) == expected
        assert [each.activations for each in entities.snapshot().types] == [0, 0]


async def test_a_key_appears_once_although_others_change_between_pages(store):
    keys = [f"{number:04}" for number in range(_scan.PAGE_ROWS + 5)]
    async with serving(store) as entities:
        await write(entities, dict.fromkeys(keys, "x"))
        states = entities.states(Note)
        found = [await anext(states) for _ in range(_scan.PAGE_ROWS)]
        await write(entities, {"0000a": "before the position", keys[_scan.PAGE_ROWS - 1] + "\0": "next"})
        await entities.ref(Note, keys[0]).send(Note.remove())
        with trio.move_on_after(0) as scope:
            await anext(states)
        assert scope.cancelled_caught
        found += [each async for each in states]
    assert [key for key, _ in found] == sorted([*keys, keys[_scan.PAGE_ROWS - 1] + "\0"])


async def test_a_page_of_large_states_is_limited_by_its_bytes(store):
    texts = {str(number): str(number) * 900_000 for number in range(7)}
    async with serving(store) as entities:
        await write(entities, texts)
        assert dict(await listed(entities)) == texts
        async with open_entity_store(store, None) as opened:
            assert len(await opened.scan(_scan.KeyRange(Note.stored_name, b"", b"\xff"))) == 5
        await write(entities, {"later": "The unfinished read holds no snapshot."})
        assert len(await listed(entities, prefix="later")) == 1


async def test_states_are_upgraded_and_an_unreadable_one_can_be_skipped():
    class Number(Entity[Call["Number"], int]):
        stored_name, version, upgrades = Note.stored_name, 2, {1: int}

        @method
        def get(self) -> int:
            return self.state

    async with serving(store := MemoryEntityStore()) as entities:
        await write(entities, {"a": "1", "b": "two", "c": "3"})
    async with serving(store, Number) as entities:
        states = entities.states(Number)
        assert await anext(states) == ("a", 1)
        with pytest.raises(InvalidState, match=r"\['b'\]"):
            await anext(states)
        assert [each async for each in states] == [("c", 3)]


async def test_invalid_arguments_raise_at_the_call():
    async with serving("embedded:", Note) as entities:
        app = outside("embedded:")
        for states in entities.states, app.states, app.states_sync:
            with pytest.raises(TypeError, match=r"prefix must be a string \(got int\)"):
                states(Note, prefix=1)
            with pytest.raises(ValueError, match="prefix must be at most 1024 bytes"):
                states(Note, prefix="x" * 1025)
            with pytest.raises(InvalidSetting, match="Other"):
                states(Other)


async def test_a_blocking_listing_refuses_to_block_the_app():
    async with (app := outside("embedded:")).open():
        with pytest.raises(RuntimeError, match=r"states_sync\(\) would block"):
            next(app.states_sync(Note))


async def test_a_store_on_which_the_app_has_never_run_has_no_entities(url):
    app = outside(url)

    @app.job
    def job() -> None: ...

    assert await listed(app) == []
    assert not await trio.Path(url.removeprefix("sqlite:")).exists()
    await job.enqueue()
    assert await listed(app) == []
    async with serving(url) as entities:
        await write(entities, {"a": "x"})
    assert await run_sync(list, app.states_sync(Note)) == [("a", "x")]
    app.disconnect()


async def test_a_store_that_no_host_could_use_does_not_look_empty(url, tmp_path):
    if url.startswith("sqlite:"):
        app = outside(f"sqlite:{tmp_path}/missing/entities.db")
    else:
        app = outside(f"{url}{'&' if '?' in url else '?'}options=-csearch_path%3Dmissing")
    with pytest.raises(NotAStore, match=r"does not exist|search_path"):
        await listed(app)
    app.disconnect()


async def test_a_role_needs_only_to_read_two_tables(postgres_url):
    async with serving(postgres_url) as entities:
        await write(entities, {"a": "x"})
    role = f"reader_{uuid4().hex}"
    sql(postgres_url, f"CREATE ROLE {role}; GRANT SELECT ON tenure_entity_meta, tenure_entity_states TO {role}")
    app = outside(f"{postgres_url}{'&' if '?' in postgres_url else '?'}options=-crole%3D{role}")
    assert await listed(app) == [("a", "x")]
    app.disconnect()


async def test_a_page_reads_the_primary_key_without_sorting_even_if_the_table_has_no_statistics(url):
    async with serving(url):
        pass
    keys = _scan.KeyRange("Note", b"a", b"a\xff")
    if url.startswith("sqlite:"):
        with closing(sqlite3.connect(url.removeprefix("sqlite:"))) as connection:
            connection.set_trace_callback((statements := []).append)
            _scan.scan_sqlite(connection, keys)
            plan = str(connection.execute(f"EXPLAIN QUERY PLAN {statements[0]}").fetchall())
        assert "sqlite_autoindex_tenure_entity_states_1 (kind=? AND key>? AND key<?)" in plan
        assert "B-TREE" not in plan
    else:
        script = _scan.postgres_script(keys).replace("DECLARE", "EXPLAIN DECLARE").removesuffix("FETCH ALL page")
        with psycopg.connect(url.partition("?")[0], autocommit=True) as connection:
            results = connection.execute(script)
            results.nextset()
            plan = str(results.fetchall())
        assert "Index Scan using tenure_entity_states_pkey" in plan
        assert "Sort" not in plan
