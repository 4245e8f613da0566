"""PostgreSQL: the migration from format 1, with processes of that format still connected."""

import psycopg
import pytest
import trio

from actors import InvalidSetting
from actors.entities._stores._common import FENCED_RELEASE
from actors.entities._stores._open import open_entity_store
from leases import PermissionRefused
from tests._postgres import sql
from tests.actors.entities.stores._data import assert_holds_sample, sample, write
from tests.actors.entities.stores._postgres import connect, fails, locked, until_blocked
from tools.conformance import ROOT

OLD_ACQUIRE = "CALL tenure_entity_acquire(NULL, '{Cart/0,Order/0}')"
OLD_COMMIT = f"CALL tenure_entity_commit(NULL, '{{Cart/0}}', '{{1}}'{', NULL' * 28})"


@pytest.fixture
def url(postgres_url):
    sql(postgres_url, (ROOT / "tests/formats/entities-1/postgres.sql").read_bytes())
    return postgres_url


async def test_concurrent_migrations_fence_an_old_process(url, mock_clock):
    async def acquire_meanwhile():
        await fails(psycopg.Error, "upgraded_to_format_2", trio.to_thread.run_sync, sql, url, OLD_ACQUIRE)

    async with trio.open_nursery() as nursery:
        with locked(url, "SELECT FROM tenure_entity_partitions FOR SHARE"):  # as in a commit of the old process
            for _ in range(3):
                nursery.start_soon(assert_holds_sample, f"{url}&options=-cdefault_transaction_isolation=serializable")
            await until_blocked(url, 3)
            nursery.start_soon(acquire_meanwhile)
            await until_blocked(url, 4)
    assert sql(url, OLD_COMMIT) == [(["Cart/0"],)]
    with pytest.raises(psycopg.Error, match=FENCED_RELEASE):
        sql(url, OLD_ACQUIRE)


async def test_another_partition_count_migrates_nothing(url, mock_clock):
    with pytest.raises(InvalidSetting, match="must be 8"):
        async with open_entity_store(url, 4):
            pass
    assert sql(url, "SELECT format FROM tenure_entity_meta") == [(1,)]


async def test_owners_and_privileges_carry_over(url, mock_clock):
    sql(
        url,
        """CREATE USER "old; app" PASSWORD 'secret'; CREATE USER old_owner;
        ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON ROUTINES FROM PUBLIC;
        ALTER TABLE tenure_entity_states OWNER TO old_owner;
        GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO "old; app" """,
    )
    application = url.replace("tenure@", "old%3B%20app:secret@")
    await fails(PermissionRefused, "run `tenure migrate URL` as their owner", connect, application)
    await assert_holds_sample(url)
    await write(application, sample(8))
    assert sql(url, "SELECT tableowner FROM pg_tables WHERE tablename = 'tenure_entity_hosts'") == [("old_owner",)]
