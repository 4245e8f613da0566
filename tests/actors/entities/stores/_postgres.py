"""Helpers for the tests of the PostgreSQL store."""

import traceback
from contextlib import closing, contextmanager

import psycopg
import pytest
from msgspec.structs import replace

from tests._postgres import until
from tests.actors.entities.stores._data import batch, put, write


def put_in_batch(data):
    """Return a write that needs the procedure."""
    return replace(put(data), consumed=[b"missing"])


both_commit_paths = pytest.mark.parametrize("put", [put, put_in_batch], ids=["statement", "procedure"])


async def until_blocked(url, count):
    waiting = "FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'"
    await until(url, f"SELECT 1 {waiting} HAVING count(*) = {count}")


@contextmanager
def locked(url, statement="SELECT FROM tenure_entity_states FOR UPDATE"):
    with closing(psycopg.connect(url.partition("?")[0])) as connection:
        connection.execute(statement)
        yield
        connection.rollback()


async def fails(error, match, function, *arguments):
    with pytest.raises(error, match=match) as caught:
        await function(*arguments)
    return "".join(traceback.format_exception(caught.value, limit=0))


async def connect(url):
    await write(url, batch())
