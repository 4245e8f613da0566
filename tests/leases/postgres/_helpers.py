"""Helpers for the tests of the PostgreSQL coordination store."""

from contextlib import closing, contextmanager, suppress

import psycopg
import pytest
import trio

from leases import NO_LEASE, OutcomeUnknown, StoreUnavailable, open_store

TIMEOUT = 60
"""Seconds. It only detects hangs, so it allows for a loaded machine."""


async def put(store, key, value=b""):
    return await store.put(key, value, lease=NO_LEASE)


async def connect(url):
    async with open_store(url) as store:
        await put(store, "connected")


async def fails(error, match, function, *arguments):
    with pytest.raises(error, match=match) as caught:
        await function(*arguments)
    return str(caught.value)


async def retry(function, *arguments):
    """Call an idempotent function until an outage is over."""
    with trio.fail_after(TIMEOUT):
        while True:
            with suppress(StoreUnavailable, OutcomeUnknown):
                return await function(*arguments)
            await trio.sleep(0.02)


async def receive(stream, count):
    changes = []
    with trio.fail_after(TIMEOUT):
        while len(changes) < count:
            changes += (await stream.receive()).changes
    return changes


@contextmanager
def writes_blocked(url):
    """Hold the lock that writers of keys need."""
    with closing(psycopg.connect(url.partition("?")[0])) as connection:
        lock = int.from_bytes(b"Tenu")
        connection.execute(f"SELECT pg_advisory_xact_lock({lock}, 'tenure_store'::regclass::oid::integer)")
        yield
        connection.rollback()


def losses(caplog):
    return sum("has lost committed data" in record.getMessage() for record in caplog.records)
