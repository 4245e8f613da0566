"""Blocking inserts on SQLite that share a transaction with other threads, or that a signal handler interrupts."""

import sqlite3
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from math import inf

import pytest

from actors._jobs.table._sqlite._blocking import BlockingSqlite
from leases import OutcomeUnknown
from leases._sql.sqlite._url import SqliteUrl
from leases.sqlite._database import Database
from leases.sqlite._transaction import Transaction
from tests.leases.sqlite._helpers import sql

from ._table import new


@pytest.mark.parametrize(
    ("error", "raised"), [(sqlite3.OperationalError, OutcomeUnknown), (KeyboardInterrupt, KeyboardInterrupt)]
)
def test_a_thread_whose_job_was_in_a_failed_commit_does_not_insert_it_again(tmp_path, monkeypatch, error, raised):
    """A worker may have finished the job by then, so that it would run twice."""
    others = []

    def wait_for_another_thread(database):
        if not others:
            others.append(pool.submit(store.insert, new("other"), inf))
            while not store._waiting:
                time.sleep(0.001)

    def commit_and_fail(transaction, commit=Transaction.commit):
        monkeypatch.undo()
        commit(transaction)
        raise error

    with closing(BlockingSqlite(SqliteUrl.parse(f"sqlite:{tmp_path}/shop.db"), "shop")) as store:
        store.insert(new("first"), inf)
        monkeypatch.setattr(Database, "prepare_write", wait_for_another_thread)
        monkeypatch.setattr(Transaction, "commit", commit_and_fail)
        with ThreadPoolExecutor() as pool, pytest.raises(raised):
            store.insert(new("own"), inf)
    assert isinstance(others[0].exception(), OutcomeUnknown)


def test_a_call_that_a_signal_handler_has_interrupted_starts_again(tmp_path, monkeypatch):
    def insert_like_a_handler(transaction, commit=Transaction.commit):
        monkeypatch.undo()
        assert store.insert(new("handler"), inf)
        commit(transaction)

    with closing(BlockingSqlite(SqliteUrl.parse(f"sqlite:{tmp_path}/shop.db"), "shop")) as store:
        store.insert(new("first"), inf)
        monkeypatch.setattr(Transaction, "commit", insert_like_a_handler)
        store.insert_all([new("a"), new("b")], inf)
    assert sorted(sql(tmp_path / "shop.db", "SELECT id FROM tenure_jobs")) == [("a",), ("b",), ("first",), ("handler",)]
