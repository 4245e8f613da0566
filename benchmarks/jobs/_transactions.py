"""An enqueue with `connection=`, against an ordinary insert of the same 1 KiB by the same driver.

Each is the only statement of its transaction. No worker runs.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, closing
from functools import cache, partial
from importlib import import_module
from typing import Any, Final
from urllib.parse import urlsplit

from actors._jobs.table._control import run_blocking
from actors.app import App, Job
from benchmarks._common._harness import CaseFailed, Sample
from benchmarks._peers._jobs import argument
from benchmarks._peers._worker import Stopwatch
from benchmarks.jobs._deployment import Library
from tests._postgres import sql

type Write = Callable[[str], Awaitable[None]]
type OptionalJob = Job[[str], None] | None

_INSERT: Final = "INSERT INTO orders (note) VALUES ({}) RETURNING id"
_WARM_UP: Final = 50


def measure(driver: str, is_job: bool, library: Library, count: int) -> Sample:
    """Measure `count` transactions."""

    async def main() -> None:
        async with DRIVERS[driver](store.url, noop if is_job else None) as write:
            for _ in range(_WARM_UP):
                await write(argument())
            with watch:
                for _ in range(count):
                    await write(argument())

    with library.open_store() as store:
        sql(store.url, "CREATE TABLE orders (id bigserial PRIMARY KEY, note text NOT NULL)")
        app, watch = App("bench", store.url), Stopwatch()
        watch.server = store.server

        @app.job
        def noop(text: str) -> None: ...

        if "async" in driver:
            asyncio.run(main())
        else:
            run_blocking(main)
        [(rows,)] = sql(store.url, f"SELECT count(*) FROM {'tenure_jobs' if is_job else 'orders'}")
    if rows != count + _WARM_UP:
        raise CaseFailed(f"expected {count + _WARM_UP} rows (got {rows})")
    return Sample(count, watch.wall, watch.cpu)


@asynccontextmanager
async def _dbapi(module: str, url: str, job: OptionalJob) -> AsyncIterator[Write]:
    async def write(text: str) -> None:
        if job:
            job.options(connection=connection).enqueue_sync(text)
        else:
            with connection.cursor() as cursor:
                cursor.execute(_INSERT.format("%s"), (text,))
                cursor.fetchone()
        connection.commit()

    with closing(import_module(module).connect(url)) as connection:
        yield write


@asynccontextmanager
async def _asyncpg(url: str, job: OptionalJob) -> AsyncIterator[Write]:
    async def write(text: str) -> None:
        async with connection.transaction():
            if job:
                await job.options(connection=connection).enqueue(text)
            else:
                await connection.fetchval(_INSERT.format("$1"), text)

    connection = await import_module("asyncpg").connect(url)
    yield write
    await connection.close()


@asynccontextmanager
async def _sqlalchemy(is_async: bool, url: str, job: OptionalJob) -> AsyncIterator[Write]:
    from sqlalchemy import Column, Integer, Text, create_engine
    from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
    from sqlalchemy.orm import Session, declarative_base

    class Order(declarative_base()):
        __tablename__ = "orders"
        id, note = Column(Integer, primary_key=True), Column(Text)

    async def write(text: str) -> None:
        with Session(engine) as session, session.begin():
            job.options(connection=session).enqueue_sync(text) if job else session.add(Order(note=text))

    async def write_async(text: str) -> None:
        async with AsyncSession(engine) as session, session.begin():
            await job.options(connection=session).enqueue(text) if job else session.add(Order(note=text))

    engine: Any = create_async_engine(url.replace(":", "+asyncpg:", 1)) if is_async else create_engine(url)
    yield write_async if is_async else write
    await engine.dispose() if is_async else engine.dispose()


@cache
def _django_model() -> Any:
    import django
    from django.conf import settings
    from django.db import models

    settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.postgresql"}})
    django.setup()

    class Order(models.Model):
        note = models.TextField()

        class Meta:
            app_label, db_table = "bench", "orders"

    return Order


@asynccontextmanager
async def _django(url: str, job: OptionalJob) -> AsyncIterator[Write]:
    from django.db import connection, transaction

    async def write(text: str) -> None:
        with transaction.atomic():
            job.options(connection=connection).enqueue_sync(text) if job else model.objects.create(note=text)

    model, parts = _django_model(), urlsplit(url)
    connection.settings_dict.update(NAME=parts.path[1:], USER=parts.username, HOST=parts.hostname, PORT=parts.port)
    yield write
    connection.close()


DRIVERS: Final = {
    "psycopg": partial(_dbapi, "psycopg"),
    "psycopg2": partial(_dbapi, "psycopg2"),
    "asyncpg": _asyncpg,
    "django": _django,
    "sqlalchemy": partial(_sqlalchemy, False),
    "sqlalchemy_async": partial(_sqlalchemy, True),
}
