"""Group commit, compaction, watches and a hung disk."""

import sqlite3
import threading
from contextlib import AsyncExitStack
from functools import partial

import pytest
import trio
import trio.testing

from leases import (
    NO_LEASE,
    Compacted,
    Delete,
    LeaseNotFound,
    OutcomeUnknown,
    Put,
    ServerError,
    StoreClosed,
    StoreUnavailable,
    open_payloads,
    open_store,
)
from leases.sqlite import _keyspace
from leases.sqlite._transaction import Transaction

from ._helpers import sql, write_lock


async def test_queued_writes_share_one_synchronous_commit_and_fail_separately(url, path, monkeypatch):
    commits = []

    def commit(self, original=Transaction.commit):
        commits.append(self.connection.execute("SELECT * FROM pragma_synchronous, pragma_journal_mode").fetchone())
        original(self)

    async def invalid_write():
        with pytest.raises(LeaseNotFound):
            await store.commit([], [Put("a", b"", lease=NO_LEASE), Put("b", b"", lease=7)])

    async with open_store(url) as store:
        monkeypatch.setattr(Transaction, "commit", commit)
        async with trio.open_nursery() as nursery:
            with write_lock(path):
                nursery.start_soon(invalid_write)
                for number in range(50):
                    nursery.start_soon(partial(store.put, str(number), b"", lease=NO_LEASE))
                await trio.testing.wait_all_tasks_blocked()
        assert sorted(item.mod_revision for item in (await store.range("")).items) == list(range(2, 52))
    assert commits == [(2, "wal")]  # 2 is FULL


async def write_as_one_group(path, *writes):
    """Return the type of each write's error, or None."""
    errors = [None] * len(writes)

    async def run(index):
        try:
            await writes[index]()
        except (ServerError, OutcomeUnknown) as error:
            errors[index] = type(error)

    async with trio.open_nursery() as nursery:
        with write_lock(path):
            for index in range(len(writes)):
                nursery.start_soon(run, index)
            await trio.testing.wait_all_tasks_blocked()
    return errors


async def test_a_write_that_rolls_its_group_back_fails_alone(url, path):
    async with open_store(url) as store:
        put = partial(store.put, "a", b"", lease=NO_LEASE)
        invalid = partial(store.write_sql_, "write", "DELETE FROM missing", ())
        assert await write_as_one_group(path, put, invalid, put) == [None, ServerError, None]
        assert (await store.get("a")).version == 2


async def test_a_group_whose_commit_fails_is_not_written_again(url, path, monkeypatch):
    def commit(self, original=Transaction.commit):
        original(self)
        raise sqlite3.OperationalError("disk I/O error")

    async with open_store(url) as store:
        monkeypatch.setattr(Transaction, "commit", commit)
        put = partial(store.put, "a", b"", lease=NO_LEASE)
        assert await write_as_one_group(path, put, put) == [OutcomeUnknown] * 2
        assert (await store.get("a")).version == 2


async def test_batched_deletes_keep_their_order_and_individual_results(url):
    async with open_store(url) as store:
        before = await store.commit([], [Put(key, b"", lease=NO_LEASE) for key in "abc"])
        assert (await store.commit([], [Delete(key) for key in "cxacb"])).answers == (1, 0, 1, 0, 1)
        async with store.watch("", after=before.revision) as stream:
            assert [change.key for change in (await stream.receive()).changes] == list("cab")


@pytest.mark.system
async def test_history_is_bounded_by_revisions(url, path):
    async def churn(key):
        for _ in range(60):
            await store.put(key, b"", lease=NO_LEASE)
            await store.delete(key)

    async def watch_quiet_prefix(task_status):
        async with store.watch("quiet", after=first) as stream:
            task_status.started()
            assert [change.key for change in (await stream.receive()).changes] == ["quiet"]

    async with open_store(url) as store, trio.open_nursery() as watchers:
        first = await store.put("old", b"kept", lease=NO_LEASE)
        await watchers.start(watch_quiet_prefix)
        async with store.watch("", after=first) as lagging:
            async with trio.open_nursery() as nursery:
                for number in range(100):
                    nursery.start_soon(churn, str(number))
            with pytest.raises(Compacted):
                await lagging.receive()
        last = await store.put("quiet", b"", lease=NO_LEASE)
        assert (await store.get("old", revision=last - 10_000)).value == b"kept"
        async with store.watch("", after=last - 2500) as stream:  # several batches
            revisions = []
            while last not in revisions:
                revisions += [change.revision for change in (await stream.receive()).changes]
        assert revisions == list(range(last - 2499, last + 1))
    assert sql(path, "SELECT count(*) FROM changes")[0][0] < 10_500


async def test_files_stay_bounded_under_churn(url, path, monkeypatch):
    monkeypatch.setattr(_keyspace, "HISTORY_BYTES", 2**20)
    async with open_store(url) as store, open_payloads(url) as payloads:
        for _ in range(60):
            lease = (await store.grant(1000)).id
            await store.put("a", bytes(250_000), lease=lease)
            await payloads.put(lease, {"a": (bytes(250_000),)})
            await store.revoke(lease)
        assert sum(file.stat().st_size for file in path.parent.iterdir()) < 8 * 2**20


async def test_many_watches_each_get_their_own_changes(url):
    async with AsyncExitStack() as stack:
        store, writer = [await stack.enter_async_context(open_store(url)) for _ in range(2)]
        streams = [await stack.enter_async_context(store.watch(f"{number}/", after=1)) for number in range(20)]
        for stream in streams:
            with trio.move_on_after(0.005):
                await stream.receive()
        for number, stream in enumerate(streams):
            await writer.put(f"{number}/a", b"", lease=NO_LEASE)
            with trio.fail_after(10):
                assert [change.key for change in (await stream.receive()).changes] == [f"{number}/a"]


async def test_hung_commit_has_an_unknown_outcome(url, monkeypatch, mock_clock):
    resume, token = threading.Event(), trio.lowlevel.current_trio_token()

    def commit(self, original=Transaction.commit):
        if not resume.is_set():  # The timeout starts only now, so it cannot expire before the commit.
            token.run_sync_soon(setattr, mock_clock, "rate", 1)
        resume.wait(30)
        original(self)

    async with open_store(url) as reader, open_store(f"{url}?timeout=1") as store:
        monkeypatch.setattr(Transaction, "commit", commit)
        with pytest.raises(OutcomeUnknown, match="disk"):
            await store.put("in flight", b"", lease=NO_LEASE)
        with pytest.raises(StoreUnavailable, match="disk"):
            await store.put("queued", b"", lease=NO_LEASE)
        mock_clock.rate = 0
        resume.set()
        await reader.put("later", b"", lease=NO_LEASE)
        assert [item.key for item in (await store.range("")).items] == ["in flight", "later"]


async def test_close_fails_queued_writes(url, path):
    async def write():
        with pytest.raises(StoreClosed):
            await store.put("a", b"", lease=NO_LEASE)

    async with open_store(url) as store, trio.open_nursery() as nursery:
        with write_lock(path):
            nursery.start_soon(write)
            await trio.testing.wait_all_tasks_blocked()
            await store.aclose()
    async with store:
        assert await store.count("") == 0


@pytest.mark.skipif(sqlite3.sqlite_version_info < (3, 27), reason="needs VACUUM INTO")
async def test_online_backup_and_vacuum_keep_data_and_history(url, path):
    backup = path.with_name("backup.db")
    async with open_store(url) as store:
        revisions = [await store.put("a", value, lease=NO_LEASE) for value in (b"1", b"2", b"3")]
        await store.compact(revisions[1])
        sql(path, f"VACUUM INTO '{backup}'")
        sql(path, "VACUUM")
        async with open_store(f"sqlite:{backup}") as restored:
            for client in (store, restored):
                assert await client.put("a", b"4", lease=NO_LEASE) == revisions[2] + 1
                assert (await client.get("a", revision=revisions[1])).value == b"2"
