"""A store that lacks an index, a routine or a trigger is repaired at the start, or by `tenure migrate`."""

import json
import logging
import secrets
import sqlite3
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

import psycopg
import pytest
import trio

from actors import InvalidSetting
from actors.app import App, EnqueueFailed
from actors.cli import main
from actors.entities._admin._transfer import migrate_store
from leases import NO_LEASE, PermissionRefused, StoreUnavailable, open_store
from tests._polling import wait_for
from tests._postgres import sql

pytestmark = pytest.mark.system

ADVICE = "run `tenure migrate URL` as the schema's owner"
UNUSED_ROUTINES = "tenure_entity_load", "tenure_entity_due"  # A new store has them only for release 0.11.0.

# The name of each object, the statement that drops it, and all that a repair must bring back.
POSTGRES_OBJECTS = f"""
    SELECT relname::text,
        CASE WHEN indisprimary THEN format('ALTER TABLE %s DROP CONSTRAINT %s', indrelid::regclass, relname)
            ELSE 'DROP INDEX ' || relname END,
        concat(pg_get_indexdef(oid), indisprimary, indisvalid)
    FROM pg_index JOIN pg_class ON oid = indexrelid WHERE starts_with(relname, 'tenure_')
    UNION ALL
    SELECT proname, 'DROP ROUTINE ' || oid::regprocedure, concat(pg_get_functiondef(oid), proowner::regrole,
        ARRAY(SELECT unnest(coalesce(proacl, acldefault('f', proowner)))::text ORDER BY 1))
    FROM pg_proc WHERE starts_with(proname, 'tenure_') AND proname NOT IN {UNUSED_ROUTINES}
    UNION ALL
    SELECT typname, format('DROP DOMAIN %s CASCADE', typname), typowner::regrole::text
    FROM pg_type WHERE typtype = 'd' AND starts_with(typname, 'tenure_')
    ORDER BY 1"""
SQLITE_OBJECTS = """SELECT name, 'DROP ' || type || ' ' || name, sql FROM sqlite_master
    WHERE type IN ('index', 'trigger') AND sql IS NOT NULL ORDER BY name"""


def execute(url, statement):
    if url.startswith("postgresql"):
        return sql(url, statement)
    with closing(sqlite3.connect(url.removeprefix("sqlite:").partition("?")[0], isolation_level=None)) as connection:
        return connection.execute(statement).fetchall()


def objects(url):
    return execute(url, POSTGRES_OBJECTS if url.startswith("postgresql") else SQLITE_OBJECTS)


def drop(url, *names):
    for statement in [statement for name, statement, _ in objects(url) if name in names]:
        execute(url, statement)


@pytest.fixture
def tenure(capsys, caplog):
    caplog.set_level(logging.getLogger("tenure").level, "tenure")  # Restores the level that the commands change.

    def run(*arguments, status=0):
        capsys.readouterr()
        found = main(arguments)
        out, err = capsys.readouterr()
        assert found == status, err
        return err if status else out

    return run


@pytest.fixture
def database(tenure, postgres_url):
    tenure("migrate", postgres_url)
    return postgres_url


@pytest.fixture
def file(tenure, tmp_path):
    tenure("migrate", url := f"sqlite:{tmp_path}/shop.db?timeout=60")
    return url


@pytest.fixture(params=["database", "file"])
def url(request):
    return request.getfixturevalue(request.param)


@contextmanager
def shop(url):
    app = App("shop", store=url)

    @app.job
    async def ship(order: str = "") -> None: ...

    try:
        yield app, ship
    finally:
        app.disconnect()


def start(url):
    async def run():
        with shop(url) as (app, _):
            async with app.open(jobs="none"):
                pass

    trio.run(run)


def enqueue(url):
    with shop(url) as (_, ship):
        ship.enqueue_sync()


def new_role(url, privileges="SELECT, INSERT, UPDATE, DELETE"):
    role = f"role_{secrets.token_hex(4)}"
    sql(url, f"CREATE ROLE {role} LOGIN PASSWORD 'secret'; REVOKE CREATE ON SCHEMA public FROM PUBLIC")
    sql(url, f"GRANT {privileges} ON ALL TABLES IN SCHEMA public TO {role}")
    return role, url.replace("tenure@", f"{role}:secret@")


def test_migrate_creates_each_dropped_object_and_names_it(tenure, url):
    complete = objects(url)
    assert len(complete) > 20
    for name, statement, _ in complete:
        execute(url, statement)
        assert tenure("migrate", url).count(name) == 1
        assert objects(url) == complete, name
    assert "Created" not in tenure("migrate", url)


def test_a_store_without_the_unused_routines_needs_no_repair(tenure, database):
    sql(database, f"DROP FUNCTION {', '.join(UNUSED_ROUTINES)}")
    assert "Created" not in tenure("migrate", database)


def test_the_json_output_of_a_repair_has_the_same_keys(tenure, url):
    drop(url, "tenure_jobs_failed")
    assert json.loads(tenure("migrate", url, "--json")).keys() == {"store", "entities"}


@pytest.mark.parametrize("open_jobs", [start, enqueue])
def test_a_start_repairs_the_store_and_the_job_tables(url, open_jobs, caplog):
    complete = objects(url)
    drop(url, *(name for name, statement, _ in complete if "entity" not in name and "DOMAIN" not in statement))
    open_jobs(url)
    assert objects(url) == complete
    assert any(each.levelname == "WARNING" and "tenure_jobs_failed" in each.message for each in caplog.records)


def test_the_script_repairs_everything_and_keeps_owners_privileges_and_settings(tenure, postgres_url):
    owner, as_owner = new_role(postgres_url)
    user, _ = new_role(postgres_url)
    sql(postgres_url, f"GRANT CREATE ON SCHEMA public TO {owner}")
    tenure("migrate", as_owner)
    sql(postgres_url, f"GRANT EXECUTE ON ALL ROUTINES IN SCHEMA public TO {user}")
    complete = objects(postgres_url)
    drop(postgres_url, *(name for name, statement, _ in complete if "ROUTINE" not in statement))
    with psycopg.connect(postgres_url.partition("?")[0]) as connection:
        settings = "SELECT current_setting('search_path'), current_setting('lock_timeout')"
        before = connection.execute(settings).fetchall()
        connection.execute(tenure("migrate", "--sql").encode())
        assert connection.execute(settings).fetchall() == before
    assert objects(postgres_url) == complete


def test_a_restore_that_ended_before_the_indexes_is_completed(tenure, postgres, database):
    enqueue(database)
    restored = postgres.create_database()
    postgres.run("pg_dump", "-Fc", "-f", "repair.dump", database.partition("?")[0])
    postgres.run("pg_restore", "-d", restored, "--section=pre-data", "--section=data", "repair.dump")
    tenure("migrate", restored)
    assert objects(restored) == objects(database)
    with shop(restored) as (_, ship):
        assert len(ship.list_sync()) == 1


def test_no_index_is_built_while_pg_restore_is_connected(tenure, database):
    drop(database, "tenure_entity_states_pkey")
    with psycopg.connect(database.partition("?")[0], application_name="pg_restore"):
        assert "pg_restore is still running" in tenure("migrate", database, status=1)
    wait_for(lambda: not sql(database, "SELECT 1 FROM pg_stat_activity WHERE application_name = 'pg_restore'"))
    assert "tenure_entity_states_pkey" in tenure("migrate", database)


def test_entities_are_repaired_in_a_later_schema_of_the_search_path(database):
    complete = objects(database)
    drop(database, "tenure_entity_backlog", "tenure_entity_reminders")
    sql(database, "CREATE SCHEMA first")
    migrate_store(f"{database}&options=-csearch_path=first,public", None)
    assert objects(database) == complete


def test_a_newer_format_is_left_alone(tenure, url):
    drop(url, "tenure_jobs_failed")
    execute(url, "UPDATE tenure_job_meta SET format = 99")
    before = objects(url)
    assert "99" in tenure("migrate", url, status=1)
    assert objects(url) == before


# -- the rows


def add_duplicates(url):
    """Return the ids of three jobs that have one unique key, oldest first, and of a job with another."""
    with shop(url) as (_, ship):
        ids = [ship.options(unique=key).enqueue_sync(key) for key in ("c", "b", "a", "other")]
    drop(url, "tenure_jobs_by_unique_key", "tenure_jobs_unique")
    key = f"(SELECT unique_key FROM tenure_jobs WHERE id = '{ids[2]}')"
    execute(url, f"UPDATE tenure_jobs SET unique_key = {key} WHERE id <> '{ids[3]}'")
    execute(url, f"UPDATE tenure_jobs SET failures = 0 WHERE id = '{ids[0]}'")  # It is now last in PostgreSQL's heap.
    return ids


def assert_the_oldest_has_the_key(url, ids):
    with shop(url) as (_, ship):
        assert [ship.options(unique=key).enqueue_sync() for key in ("a", "other")] == [ids[0], ids[3]]
        assert {job.id for job in ship.list_sync()} == {*ids}


def test_duplicates_all_stay_and_the_oldest_keeps_the_key(url):
    ids = add_duplicates(url)
    start(url)
    assert_the_oldest_has_the_key(url, ids)


def test_an_invalid_index_is_replaced(database):
    complete, ids = objects(database), add_duplicates(database)
    with pytest.raises(psycopg.errors.UniqueViolation):
        sql(database, "CREATE UNIQUE INDEX CONCURRENTLY tenure_jobs_by_unique_key ON tenure_jobs (app, unique_key)")
    start(database)
    assert objects(database) == complete
    assert_the_oldest_has_the_key(database, ids)


def test_duplicates_of_a_primary_key_are_reported_and_kept(tenure, database):
    enqueue(database)
    drop(database, "tenure_jobs_pkey")
    sql(database, "INSERT INTO tenure_jobs SELECT * FROM tenure_jobs")
    error = tenure("migrate", database, status=1)
    assert "tenure_jobs_pkey" in error
    assert "restore a backup" in error
    assert sql(database, "SELECT count(*) FROM tenure_jobs") == [(2,)]


@pytest.mark.parametrize("event", ["insert", "update", "delete"])
def test_a_restored_count_trigger_recounts_the_jobs(tenure, file, event):
    with shop(file) as (_, ship):
        ids = [ship.enqueue_sync() for _ in range(2)]
        drop(file, f"tenure_jobs_count_{event}")
        ids += [ship.options(delay=60).enqueue_sync() for _ in range(5)]
    execute(file, f"UPDATE tenure_jobs SET state = 7 WHERE id IN ('{ids[2]}', '{ids[3]}')")  # failed
    execute(file, f"DELETE FROM tenure_jobs WHERE id = '{ids[0]}'")
    counts = "SELECT waiting, scheduled, running, failed FROM tenure_job_queues"
    assert execute(file, counts) != [(1, 3, 0, 2)]
    tenure("migrate", file)
    assert execute(file, counts) == [(1, 3, 0, 2)]


@pytest.mark.parametrize("trigger", ["apply_put", "apply_delete", "count_history"])
async def test_a_restored_trigger_makes_up_for_the_writes_that_it_missed(tmp_path, trigger):
    async with open_store(url := f"sqlite:{tmp_path}/shop.db?timeout=60") as store:
        for key in "changed", "deleted":
            await store.put(key, b"old", lease=NO_LEASE)
        drop(url, trigger)
        for key in "changed", "added":
            await store.put(key, b"new", lease=NO_LEASE)
        await store.delete("deleted")
        await store.put("leased", b"", lease=(lease := await store.grant(60)).id)
        await store.revoke(lease.id)
    async with open_store(url) as store:
        assert {item.key: item.value for item in (await store.range("")).items} == {"added": b"new", "changed": b"new"}
        await store.compact((await store.status()).revision)
    assert execute(url, "SELECT history_size FROM meta") == [(0,)]


# -- locks and time


def slow_down_index_builds(url, seconds):
    sql(
        url,
        f"""CREATE FUNCTION slow() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep({seconds}); END';
        CREATE EVENT TRIGGER slow ON ddl_command_end WHEN TAG IN ('CREATE INDEX') EXECUTE FUNCTION slow()""",
    )


@pytest.mark.parametrize("open_jobs", [start, enqueue])
def test_a_repair_and_the_wait_for_it_outlast_the_timeout(database, open_jobs):
    complete = objects(database)
    drop(database, "tenure_jobs_failed", "tenure_job_meta_pkey")
    slow_down_index_builds(database, 12)
    with ThreadPoolExecutor() as threads:
        first = threads.submit(open_jobs, url := database.replace("timeout=60", "timeout=3"))
        wait_for(lambda: sql(database, "SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'"))
        start(url)
        first.result()
    assert objects(database) == complete


def test_processes_that_start_together_repair_once(url):
    complete = objects(url)
    drop(url, *(name for name, statement, _ in complete if "DOMAIN" not in statement))
    command = [sys.executable, "-c", "from actors.cli import main; exit(main())", "migrate", url]
    with ThreadPoolExecutor(4) as threads:
        outputs = threads.map(lambda _: subprocess.check_output(command, text=True), range(4))
        assert "".join(outputs).count("tenure_jobs_failed") == 1
    assert objects(url) == complete


def test_a_repair_gives_up_on_a_locked_table(tenure, database):
    drop(database, "tenure_jobs_failed")
    with psycopg.connect(database.partition("?")[0]) as connection:
        connection.execute("LOCK TABLE tenure_jobs IN ROW EXCLUSIVE MODE")
        error = tenure("migrate", database.replace("timeout=60", "timeout=2"), status=1)
        with pytest.raises(psycopg.errors.LockNotAvailable):
            sql(database, tenure("migrate", "--sql").encode())
    assert "lock timeout" in error
    assert "tenure_jobs_failed" in error


# -- the errors until then


@pytest.mark.parametrize("name", ["tenure_jobs_by_unique_key", "tenure_live_pkey", "tenure_grant_1"])
def test_a_role_that_may_not_repair_is_told_what_is_missing(tenure, database, name):
    _, restricted = new_role(database)
    drop(database, name)
    with pytest.raises(PermissionRefused, match=f"missing {name}, {ADVICE}"):
        start(restricted)
    with pytest.raises(EnqueueFailed, match=f"missing {name}, {ADVICE}"):
        enqueue(restricted)
    tenure("migrate", database)
    start(restricted)


@pytest.mark.parametrize(
    "damage",
    [
        "DROP ROUTINE tenure_write_transactions_1",
        "DROP DOMAIN tenure_lock_timeout CASCADE",
        "DELETE FROM tenure_run; DROP INDEX tenure_live_by_lease",
    ],
)
async def test_an_open_store_repairs_nothing_and_works_after_migrate(tenure, postgres_url, damage):
    async with open_store(postgres_url) as store:
        sql(postgres_url, damage)
        damaged = objects(postgres_url)
        with pytest.raises(StoreUnavailable, match=ADVICE):
            await store.put("key", b"", lease=NO_LEASE)
        assert objects(postgres_url) == damaged
        await trio.to_thread.run_sync(tenure, "migrate", postgres_url)
        await store.put("key", b"", lease=NO_LEASE)


def test_an_open_file_names_the_missing_index(tenure, file):
    with shop(file) as (_, ship):
        ship.enqueue_sync()
        drop(file, "tenure_jobs_locked")
        with pytest.raises(EnqueueFailed, match=r"tenure_jobs_locked.*run `tenure migrate URL`"):
            ship.options(lock="a").enqueue_sync()
        tenure("migrate", file)
        ship.options(lock="a").enqueue_sync()
        assert len(ship.list_sync()) == 2


@pytest.mark.parametrize("prefix", ["tenure_jobs_by_unique_key", "tenure_job_enqueue"])
def test_an_enqueue_in_a_transaction_repairs_nothing_and_says_what_to_do(tenure, database, prefix):
    with shop(database) as (_, ship), psycopg.connect(database.partition("?")[0], autocommit=True) as connection:
        ship.options(connection=connection).enqueue_sync()
        job = ship.options(unique="new", connection=connection)
        drop(database, *(name for name, *_ in objects(database) if name.startswith(prefix)))
        damaged = objects(database)
        with pytest.raises((EnqueueFailed, InvalidSetting), match=ADVICE):
            job.enqueue_sync()
        with pytest.raises(EnqueueFailed, match=rf"lacks (the index {prefix}|a routine); .*{ADVICE}"):
            job.enqueue_sync()
        assert objects(database) == damaged
        tenure("migrate", database)
        assert job.enqueue_sync() == job.enqueue_sync()
