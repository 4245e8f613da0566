"""`connection=`: jobs commit and roll back with the application's transaction. Django's is in `tests/actors/django`."""

import asyncio
import inspect
import sqlite3
from contextlib import asynccontextmanager, closing
from datetime import UTC, datetime, timedelta
from functools import partial
from urllib.parse import quote

import asyncpg
import psycopg
import psycopg2.extras
import pytest
import sqlalchemy
import sqlalchemy.ext.asyncio as sqlalchemy_asyncio
import sqlalchemy.orm
import trio

from actors import InvalidSetting
from actors.app import App, EnqueueFailed
from tests._postgres import sql
from tests._subprocess import Child
from tests.actors.app._support import until

BLOCKING = ["psycopg", "psycopg-raw", "psycopg2", "connection+psycopg2", "session+psycopg", "scoped+psycopg2"]
ASYNC = ["psycopg-async", "asyncpg", "asyncpg-pool", "connection+psycopg_async", "session+asyncpg", "scoped+asyncpg"]
TEXT = "tab\t line\n nul\0 quote' %s :a $1 \\ é 😀"


@pytest.fixture
def url(postgres):
    return postgres.create_database()


@pytest.fixture
def make_job(url):
    apps = []

    def make(store=url, **options):
        apps.append(app := App("shop", store))

        @app.job(**options)
        async def note(value: str) -> None:
            note.ran.append(value)

        note.ran, note.app = [], app
        return note

    yield make
    for app in apps:
        app.disconnect()


def stored(job):
    return [each.arguments["value"] for each in reversed(job.list_sync())]


async def resolved(value):
    return await value if inspect.isawaitable(value) else value


@asynccontextmanager
async def connect(driver, url):
    """Yield a connection in autocommit mode, and a function that runs a statement on it."""
    kind, _, dialect = driver.partition("+")
    if dialect:
        if driver in ASYNC:
            create, session = sqlalchemy_asyncio.create_async_engine, sqlalchemy_asyncio.AsyncSession
            scoped = partial(sqlalchemy_asyncio.async_scoped_session, scopefunc=asyncio.current_task)
        else:
            create, session, scoped = sqlalchemy.create_engine, sqlalchemy.orm.Session, sqlalchemy.orm.scoped_session
        engine = create(url.replace("postgresql", f"postgresql+{dialect}"), isolation_level="AUTOCOMMIT")
        factory = partial(session, engine)
        opener = {"connection": engine.connect, "session": factory, "scoped": partial(scoped, factory)}[kind]
        connection = await resolved(opener())
        yield connection, lambda text: resolved(connection.execute(sqlalchemy.text(text)))
        await resolved(connection.close())
        await resolved(engine.dispose())
    elif driver == "asyncpg-pool":
        async with asyncpg.create_pool(url, min_size=1) as pool, pool.acquire() as connection:
            yield connection, connection.execute
    elif driver == "psycopg2":
        with closing(psycopg2.connect(url, cursor_factory=psycopg2.extras.RealDictCursor)) as connection:
            connection.autocommit = True
            yield connection, lambda text: resolved(connection.cursor().execute(text))
    else:
        options = {"autocommit": True, "row_factory": psycopg.rows.dict_row}
        opener = {
            "asyncpg": asyncpg.connect,
            "psycopg": partial(psycopg.connect, **options),
            "psycopg-raw": partial(psycopg.connect, cursor_factory=psycopg.RawCursor, **options),
            "psycopg-async": partial(psycopg.AsyncConnection.connect, **options),
        }[driver]
        connection = await resolved(opener(url))
        yield connection, lambda text: resolved(connection.execute(text))
        await resolved(connection.close())


async def enqueue(driver, job, connection, value, **options):
    job = job.options(connection=connection, **options)
    return await job.enqueue(value) if driver in ASYNC else job.enqueue_sync(value)


@pytest.mark.parametrize("driver", [name for pair in zip(BLOCKING, ASYNC, strict=True) for name in pair])
def test_a_job_commits_and_rolls_back_with_its_transaction(driver, url, make_job):
    job = make_job()

    async def main():
        async with connect(driver, url) as (connection, execute):
            add = partial(enqueue, driver, job, connection)
            await execute("BEGIN ISOLATION LEVEL SERIALIZABLE")
            await execute("SELECT count(*) FROM pg_class")  # The snapshot is older than the tables.
            first = await add(TEXT, unique=TEXT)
            assert await add("duplicate", unique=TEXT) == first
            await execute("SAVEPOINT inner_block")
            await add("savepoint")
            await execute("ROLLBACK TO inner_block")
            await add("last")
            assert stored(job) == []
            await execute("COMMIT")
            await execute("BEGIN")
            await add("rolled back")
            await execute("ROLLBACK")
            assert stored(job) == [TEXT, "last"]
            assert job.options(unique=TEXT).enqueue_sync("duplicate") == first
            with pytest.raises(TypeError, match=r"connection is (async|blocking)"):
                await enqueue("psycopg" if driver in ASYNC else "asyncpg", job, connection, "wrong kind")

    asyncio.run(main())


@pytest.mark.parametrize("has_tables", [False, True])
@pytest.mark.parametrize("driver", ["psycopg", "asyncpg", "connection+psycopg2", "session+asyncpg"])
def test_another_database_is_refused(driver, has_tables, postgres, make_job):
    job, other = make_job(), make_job(other_url := postgres.create_database())
    if has_tables:
        other.enqueue_sync("own")

    async def main():
        async with connect(driver, other_url) as (connection, _):
            with pytest.raises(InvalidSetting, match="does not lead to the job tables"):
                await enqueue(driver, job, connection, "lost")

    asyncio.run(main())
    assert stored(job) + stored(other) == ["own"] * has_tables


@asynccontextmanager
async def session_with_binds(driver, urls, *, bind_connections=False):
    """Yield a session that has no default bind, but one for each URL, and a second one for the first URL."""
    kind, _, dialect = driver.partition("+")
    if driver in ASYNC:
        create, session = sqlalchemy_asyncio.create_async_engine, sqlalchemy_asyncio.AsyncSession
        scoped = partial(sqlalchemy_asyncio.async_scoped_session, scopefunc=asyncio.current_task)
    else:
        create, session, scoped = sqlalchemy.create_engine, sqlalchemy.orm.Session, sqlalchemy.orm.scoped_session
    engines = [create(url.replace("postgresql", f"postgresql+{dialect}")) for url in urls]
    connections = [await resolved(engine.connect()) for engine in engines if bind_connections]
    binds = connections or engines
    tables = {sqlalchemy.Table("orders", sqlalchemy.MetaData()): bind for bind in [*binds, *binds[:1]]}
    factory = partial(session, binds=tables)
    yield (opened := scoped(factory) if kind == "scoped" else factory()), [*tables]
    for each in opened, *connections:
        await resolved(each.close())
    for engine in engines:
        await resolved(engine.dispose())


@pytest.mark.parametrize("bind_connections", [False, True])
@pytest.mark.parametrize("driver", ["session+psycopg", "scoped+asyncpg", "scoped+psycopg2", "session+asyncpg"])
def test_a_session_with_binds_uses_its_only_one_for_postgresql(driver, bind_connections, url, make_job):
    job, urls = make_job(), [url] if driver in ASYNC else [url, "sqlite://"]

    async def main():
        async with session_with_binds(driver, urls, bind_connections=bind_connections) as (session, _):
            await enqueue(driver, job, session, "rolled back")
            await resolved(session.rollback())
            await enqueue(driver, job, session, "committed")
            assert stored(job) == []
            await resolved(session.commit())

    asyncio.run(main())
    assert stored(job) == ["committed"]


@pytest.mark.parametrize("databases", [2, 0])
@pytest.mark.parametrize("driver", ["session+psycopg", "scoped+asyncpg"])
def test_a_session_whose_bind_is_unclear_is_refused(driver, databases, url, make_job):
    job = make_job()

    async def main():
        async with session_with_binds(driver, [url] * databases) as (session, tables):
            with pytest.raises(InvalidSetting, match=rf"found {databases}\). Pass session.connection\(bind_arguments="):
                await enqueue(driver, job, session, "refused")
            for table in tables[:1]:
                await enqueue(driver, job, await resolved(session.connection(bind_arguments={"clause": table})), "a")
            await resolved(session.commit())

    asyncio.run(main())
    assert stored(job) == (["a"] if databases else [])


def test_tables_with_another_id_are_refused(url, make_job):
    """That is how a database with the same name on another server appears."""
    job = make_job()
    job.enqueue_sync("own")
    with psycopg.connect(url) as connection:
        connection.execute("UPDATE tenure_job_meta SET id = 'other'")
        with pytest.raises(InvalidSetting, match="does not lead to the job tables"):
            job.options(connection=connection).enqueue_sync("lost")


async def test_a_job_starts_only_after_its_commit_and_delays_no_other(url, make_job):
    job = make_job(capacity=50)
    with psycopg.connect(url) as connection:
        async with job.app.open():
            await trio.to_thread.run_sync(job.options(connection=connection, lock="key").enqueue_sync, "inside")
            await job.result(await job.options(lock="key").enqueue("outside"))
            assert job.ran == ["outside"]
            connection.commit()
            await until(lambda: job.ran == ["outside", "inside"])


async def test_a_duplicate_keeps_the_waiting_job_from_starting_before_the_commit(url, make_job):
    job = make_job(concurrency=1)
    first = job.options(unique="key").enqueue_sync("first")
    with psycopg.connect(url) as connection:
        assert job.options(unique="key", connection=connection).enqueue_sync("second") == first
        async with job.app.open():
            await job.result(await job.enqueue("other"))
            assert job.ran == ["other"]
            connection.commit()
            await job.result(first)


@pytest.mark.parametrize("capacity", [50, 1_000_000])
def test_serializable_transactions_do_not_conflict(url, make_job, capacity):
    job = make_job(capacity=capacity)
    with psycopg.connect(url) as one, psycopg.connect(url) as other:
        one.isolation_level = other.isolation_level = psycopg.IsolationLevel.SERIALIZABLE
        for number, connection in enumerate([one, other] * 3):
            job.options(connection=connection, unique=number if number > 1 else None).enqueue_sync(str(number))
    assert stored(job) == [*"012345"]


def test_a_full_queue_fails_at_once_and_leaves_the_transaction_usable(url, make_job):
    job = make_job(capacity=1)
    first = job.enqueue_sync("first")
    with psycopg.connect(url) as connection:
        with pytest.raises(EnqueueFailed, match="its queue is full") as caught:
            job.options(connection=connection).enqueue_sync("refused")
        assert not caught.value.may_be_stored
        job.cancel_sync(first)
        job.options(connection=connection).enqueue_sync("second")
    assert stored(job) == ["first", "second"]


@pytest.mark.parametrize("name", ["first_by_name", "z_last_by_name"])
def test_a_batch_stores_nothing_if_any_of_its_queues_is_full(url, make_job, name):
    job = make_job()

    @job.app.job(name=name, capacity=1)
    async def full(value: str) -> None: ...

    for each in job, full:
        each.enqueue_sync("first")
    with psycopg.connect(url) as connection:
        calls = [each.options(connection=connection).prepare("refused") for each in (job, full, job)]
        with pytest.raises(EnqueueFailed, match="is full"):
            job.app.enqueue_many_sync(calls)
    assert (stored(job), stored(full)) == (["first"], ["first"])


def test_a_batch_keeps_its_order_and_options(url, make_job):
    job, noon = make_job(), datetime.now(UTC).replace(microsecond=0) + timedelta(days=1)
    with psycopg.connect(url) as connection:
        inside = job.options(connection=connection)
        options = {"unique": "b"}, {"unique": "a", "priority": -3}, {"unique": "b"}, {"lock": TEXT}, {"at": noon}
        ids = job.app.enqueue_many_sync([inside.options(**each).prepare(str(n) * n) for n, each in enumerate(options)])
        with pytest.raises(InvalidSetting, match="the same connection"):
            job.app.enqueue_many_sync([inside.prepare("a"), job.prepare("b")])
    assert [each.id for each in job.list_sync("waiting")] == [ids[3], ids[1], ids[0]]
    found = [*map(job.get_sync, ids)]
    assert [each.arguments["value"] for each in found] == ["", "1", "", "333", "4444"]
    assert (found[1].priority, found[4].state, found[4].scheduled_at) == (-3, "scheduled", noon)


@pytest.mark.parametrize("schema", ["jobs", "Jobs:a%s/é"])
def test_the_store_can_be_in_a_schema_outside_the_search_path(url, make_job, schema):
    sql(url, f'CREATE SCHEMA "{schema}"')
    job, in_public = make_job(f"{url}?options=-csearch_path=%22{quote(schema, safe='')}%22"), make_job()
    with psycopg.connect(url) as connection:
        job.options(connection=connection).enqueue_sync("jobs")
        assert connection.execute("SELECT current_schema()").fetchone() == ("public",)
        in_public.options(connection=connection).enqueue_sync("public")
    assert (stored(job), stored(in_public)) == (["jobs"], ["public"])


@pytest.mark.parametrize("pool_size", [1, 5])
def test_it_works_through_a_pooler_even_if_the_caller_has_its_last_connection(
    postgres, url, make_job, pool_size, caplog
):
    (direct := make_job(capacity=50)).enqueue_sync("0")
    with postgres.pooler(default_pool_size=pool_size) as endpoint:
        pooled = url.replace(postgres.endpoint, endpoint)
        job = make_job(f"{pooled}?timeout=1", capacity=50)
        with psycopg.connect(pooled, prepare_threshold=None) as connection:
            connection.execute("SELECT 1")
            for value in "123":
                job.options(connection=connection).enqueue_sync(value)
    assert stored(direct) == [*"0123"]
    assert pool_size > 1 or "cannot check its queues" in caplog.text


def test_an_error_of_the_driver_passes_through(url, make_job):
    with closing(psycopg.connect(url)) as connection:
        connection.read_only = True
        with pytest.raises(psycopg.errors.ReadOnlySqlTransaction):
            make_job().options(connection=connection).enqueue_sync("a")


def test_other_stores_and_other_objects_are_refused(url, make_job, tmp_path):
    with closing(sqlite3.connect(":memory:")) as connection, pytest.raises(InvalidSetting, match="after the commit"):
        make_job(f"sqlite:{tmp_path}/app.db").options(connection=connection).enqueue_sync("a")
    engine = sqlalchemy.create_engine("sqlite://", poolclass=sqlalchemy.NullPool)
    with pytest.raises(TypeError, match="pass the connection that has the transaction"):
        make_job().options(connection=engine).enqueue_sync("a")
    with (job := make_job()).app.testing(), pytest.raises(TypeError, match="pass the connection"):
        job.options(connection=engine).enqueue_sync("a")
    with engine.connect() as connection, pytest.raises(InvalidSetting, match="got one to sqlite"):
        make_job().options(connection=connection).enqueue_sync("a")


def test_after_a_disconnect_the_database_can_be_dropped_and_used_again(postgres, url, make_job):
    job, name = make_job(), url.rpartition("/")[2]
    for value in "ab":
        with psycopg.connect(url) as connection:
            job.options(connection=connection).enqueue_sync(value)
        assert stored(job) == [value]
        job.app.disconnect()
        sql(postgres.url(), f"DROP DATABASE {name}")
        sql(postgres.url(), f"CREATE DATABASE {name}")


def test_no_other_driver_is_imported(url):
    program = f"""if True:
        import sys, psycopg
        from actors.app import App
        job = App("shop", {url!r}).job(name="job")(lambda: None)
        with psycopg.connect({url!r}) as connection:
            job.options(connection=connection).enqueue_sync()
        print(sorted(sys.modules.keys() & {{"django", "asgiref", "sqlalchemy", "asyncpg", "psycopg2"}}))"""
    with Child("-c", program) as child:
        assert child.finish() == (0, "[]\n", "")
