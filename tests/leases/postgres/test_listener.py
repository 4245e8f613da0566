"""A LISTEN connection that has gone silent is replaced, and no other is."""

import logging
import os
import signal
from contextlib import asynccontextmanager

import pytest
import trio

from leases import open_store
from leases._sql.postgres import _listener
from leases.postgres import _maintenance
from tests._postgres import sql, until

from ._helpers import TIMEOUT, put, receive

pytestmark = [pytest.mark.system, pytest.mark.usefixtures("frequent_checks")]

LISTENER = "SELECT pid FROM pg_stat_activity WHERE datname = current_database() AND query LIKE '%LISTEN tenure'"


@pytest.fixture
def replacements(caplog):
    caplog.set_level(logging.INFO, "tenure.leases.postgres")
    return lambda: caplog.text.count("Replacing the LISTEN connection")


@asynccontextmanager
async def watching(url):
    """Yield a writer, and a function that has it make a change and waits until another client's watch has it."""
    async with (
        open_store(url) as store,
        open_store(f"{url}&application_name=writer") as writer,
        store.watch("", after=(await store.status()).revision) as stream,
    ):

        async def change():
            await put(writer, "key")
            await receive(stream, 1)

        with trio.fail_after(TIMEOUT):
            yield writer, change


async def test_a_silent_connection_is_replaced_each_time(postgres_url, monkeypatch, replacements):
    monkeypatch.setattr(_listener, "HINT_PATIENCE", 0.2)
    async with watching(postgres_url) as (_, change):
        for _ in range(2):
            await until(postgres_url, f"{LISTENER} AND state = 'idle'")
            await until(postgres_url, f"SELECT 1 FROM ({LISTENER}) listeners HAVING count(*) = 1")
            await change()
            [(backend,)], before = sql(postgres_url, LISTENER), replacements()
            os.kill(backend, signal.SIGSTOP)
            try:
                while replacements() == before:
                    await trio.sleep(0.3)
                    await change()
                await until(postgres_url, f"{LISTENER} AND pid <> {backend}")
            finally:
                os.kill(backend, signal.SIGCONT)
        monkeypatch.setattr(_maintenance, "CHECK_INTERVAL", 3600)
        for _ in range(2):  # Only hints are left to wake the watch.
            await trio.sleep(0.5)
            await change()


async def test_a_late_hint_costs_no_connection(postgres_url, monkeypatch, mock_clock, replacements):
    monkeypatch.setattr(_listener, "HINT_PATIENCE", 25)
    mock_clock.rate = 1
    async with watching(postgres_url) as (_, change):
        await until(postgres_url, f"{LISTENER} AND state = 'idle'")
        [(backend,)] = sql(postgres_url, LISTENER)
        os.kill(backend, signal.SIGSTOP)
        try:
            for _ in range(3):
                await trio.sleep(0.5)
                await change()
        finally:
            os.kill(backend, signal.SIGCONT)
        await change()
        await trio.sleep(0.5)
        mock_clock.jump(26)
        await change()
        assert (sql(postgres_url, LISTENER), replacements()) == ([(backend,)], 0)


async def test_a_store_without_watches_misses_no_hint(postgres_url, monkeypatch, replacements):
    monkeypatch.setattr(_listener, "HINT_PATIENCE", 0)
    monkeypatch.setattr(_maintenance, "CHECK_INTERVAL", 3600)
    async with open_store(postgres_url) as idle, watching(postgres_url) as (_, change):
        await until(postgres_url, f"{LISTENER} AND state = 'idle'")
        for _ in range(2):
            await change()
            await idle._maintenance.check()
            await trio.sleep(0.1)
    assert replacements() == 0


async def test_replacements_slow_down_while_no_writer_sends_hints(postgres_url, monkeypatch, replacements):
    monkeypatch.setattr(_listener, "HINT_PATIENCE", 0.1)
    async with watching(postgres_url) as (writer, change):
        writer._session.notifier._resume_at = float("inf")
        await until(postgres_url, LISTENER)
        began = trio.current_time()
        while replacements() < 5:
            await change()
            await trio.sleep(0.05)
        assert trio.current_time() - began > 0.1 * (2**5 - 1)


async def test_a_pooler_that_forwards_no_notification_gets_no_new_connection(
    postgres, postgres_url, monkeypatch, replacements
):
    monkeypatch.setattr(_listener, "HINT_PATIENCE", 0.01)
    with postgres.pooler("transaction") as pooler:
        async with watching(f"{postgres_url.replace(postgres.endpoint, pooler)}&listen=on") as (_, change):
            await until(postgres_url, "SELECT 1 FROM pg_stat_activity WHERE application_name = 'tenure'")
            await trio.sleep(0.3)
            for _ in range(6):
                await change()
                await trio.sleep(0.3)
    assert replacements() == 0
