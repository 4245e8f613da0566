"""The tables stay bounded, and an open snapshot does not add to the work per write."""

import psycopg
import pytest
import trio

from leases import NO_LEASE, Compacted, Compare, Delete, Put, open_payloads, open_store
from tests._postgres import sql, until

from ._helpers import put

pytestmark = pytest.mark.system

OTHERS = "FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'tenure'"


async def run_jobs(store, first, count):
    """Write as channels do: a new key and a counter for each job, and then delete the key."""

    async def run(task):
        for number in range(first + task, first + count, 50):
            key = f"log/{number:08}"
            await store.commit([Compare.absent(key)], [Put(key, b"job", lease=NO_LEASE), Put("n", b"", lease=NO_LEASE)])
            await store.commit([Compare.present("n")], [Delete(key)])

    async with trio.open_nursery() as nursery:
        for task in range(50):
            nursery.start_soon(run, task)


async def test_history_is_bounded_by_revisions_and_by_bytes(postgres_url, frequent_checks):
    async with open_store(postgres_url) as store:
        first = await put(store, "kept", b"value")
        await run_jobs(store, 0, 7500)
        await until(postgres_url, "SELECT 1 FROM tenure_log HAVING count(DISTINCT revision) BETWEEN 10000 AND 11500")
        with pytest.raises(Compacted):
            await store.get("kept", revision=first)
        for _ in range(100):
            await put(store, "large", bytes(2**20))
        await until(postgres_url, "SELECT 1 FROM tenure_log HAVING count(*) BETWEEN 60 AND 72")
        assert [item.key for item in (await store.range("")).items] == ["kept", "large", "n"]
    assert sql(postgres_url, "SELECT (SELECT count(*) FROM tenure_live), count(*) FROM tenure_floors") == [(3, 1)]


async def test_payloads_of_a_revoked_lease_are_deleted(postgres_url, frequent_checks):
    async with open_store(postgres_url) as store, open_payloads(store) as payloads:
        revoked, kept = [(await store.grant(1000)).id for _ in range(2)]
        await payloads.put(revoked, {f"{number}": (b"old",) for number in range(5000)})
        await payloads.put(kept, {"a": (b"kept",)})
        await store.revoke(revoked)
        await until(postgres_url, "SELECT 1 FROM tenure_payloads HAVING count(*) = 1")
        assert await payloads.get(kept, ["a"]) == {"a": (b"kept",)}


async def test_rows_read_per_job_do_not_grow_while_a_snapshot_is_open(postgres_url, no_checks):
    async def rows_read():
        await until(postgres_url, f"SELECT 1 WHERE NOT EXISTS (SELECT {OTHERS})")  # A backend reports when it exits.
        query = """SELECT (SELECT sum(idx_tup_read) FROM pg_stat_user_indexes) + sum(seq_tup_read)
            FROM pg_stat_user_tables"""
        return sql(postgres_url, query)[0][0]

    totals = []
    async with open_store(postgres_url):
        pass
    with psycopg.connect(postgres_url.partition("?")[0]) as dump:
        dump.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ")
        dump.execute("SELECT FROM tenure_log")
        for first in range(0, 3000, 1000):
            async with open_store(postgres_url) as store:
                await run_jobs(store, first, 1000)
            totals.append(await rows_read())
    assert 1000 < totals[-1] < 3 * 15 * 1000  # A job has five operations. Passing dead rows would read millions.
