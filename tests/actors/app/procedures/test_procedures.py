"""After each procedure, every workflow that was in flight finishes, and each of its steps takes effect once."""

import re
import shutil
import signal

import pytest
import trio

from tests._missing import skip_or_fail
from tests._postgres import PostgresServer
from tests.leases.postgres.test_cutover import Database
from tests.project.tutorial_runner import DATABASE_URL, marked_blocks
from tools.conformance import ROOT

from ._deployment import Deployment

pytestmark = [pytest.mark.system, pytest.mark.timeout(400)]
both_databases = pytest.mark.parametrize("shop", ["sqlite", "postgres"], indirect=True)


@pytest.fixture
def shop(request, tmp_path, postgres):
    url = "sqlite:shop.db" if request.param == "sqlite" else postgres.create_database()
    with Deployment(tmp_path, url, postgres.programs) as deployment:
        deployment.get_stuck()
        yield deployment


def restore(shop, back_up, restore):
    """Back up while the app runs, let it finish, and go back to the backup."""
    shop.shell(back_up)
    effects = (shop.folder / "effects").read_text()
    shop.cancel()
    shop.finish()
    shop.stop()
    shop.shell(restore)
    (shop.folder / "effects").write_text(effects)
    shop.cancel()
    shop.finish()


@pytest.mark.parametrize("shop", ["sqlite"], indirect=True)
@pytest.mark.parametrize("file", ["backup.db", "backup.sql"])
def test_workflows_continue_from_a_sqlite_backup(shop, file):
    if not shutil.which("sqlite3"):
        skip_or_fail("needs the sqlite3 program")
    page = (ROOT / "docs/operations/sqlite.md").read_text().replace("state.db", "shop.db")
    [back_up] = [each for each in re.findall(r"\| `(sqlite3 .+?)` \|", page) if file in each]
    [load] = re.findall(rf"`(cp {file} shop.db|sqlite3 shop.db < {file})`", page)
    restore(shop, back_up, f"mkdir old; mv shop.db shop.db-wal shop.db-shm old; {load}")


@pytest.mark.parametrize("shop", ["postgres"], indirect=True)
def test_workflows_continue_from_a_postgresql_dump(shop):
    [script] = marked_blocks("test_workflows_continue_from_a_postgresql_dump")
    restore(shop, *DATABASE_URL.sub(shop.variables["TENURE_STORE"], script).splitlines())


@pytest.mark.parametrize("shop", ["postgres"], indirect=True)
def test_workflows_continue_from_a_base_backup(shop, postgres):
    backup = PostgresServer(primary=postgres)
    (backup.place / "data/standby.signal").unlink()
    shop.stop()
    with backup:
        shop.variables["TENURE_STORE"] = shop.variables["TENURE_STORE"].replace(postgres.endpoint, backup.endpoint)
        shop.cancel()
        shop.finish()


def test_workflows_continue_after_a_cutover_by_logical_replication(tmp_path):
    with PostgresServer(wal_level="logical", wal_retrieve_retry_interval="50ms") as server:
        old, new = Database.create(server), Database.create(server)
        with Deployment(tmp_path, old.url) as shop:
            shop.get_stuck()
            new.subscribe(old)
            trio.run(new.finish_copy)
            shop.stop(signal.SIGTERM)
            shop.cancel()
            trio.run(new.unsubscribe, old)
            shop.shell(f"tenure migrate {new.url}")
            shop.variables["TENURE_STORE"] = new.url
            shop.finish()


@both_databases
def test_workflows_continue_with_another_partition_count(shop, postgres):
    source = shop.variables["TENURE_STORE"]
    target = "sqlite:new.db" if source.startswith("sqlite:") else postgres.create_database()
    [script] = marked_blocks("test_workflows_continue_with_another_partition_count")
    shop.stop()
    shop.cancel()
    assert "Warning" not in shop.shell(script.replace("sqlite:shop.db", source).replace("sqlite:new.db", target)).stderr
    shop.variables |= {"TENURE_STORE": target, "SHOP_PARTITIONS": re.search(r"--partitions (\d+)", script)[1]}
    shop.finish()


@both_databases
def test_workflows_continue_in_the_other_database(shop, postgres):
    [script] = [each for each in marked_blocks("test_store_commands_run") if "--copy-to" in each]
    source = shop.variables["TENURE_STORE"]
    target = postgres.create_database() if source.startswith("sqlite:") else "sqlite:new.db"
    shop.stop(signal.SIGTERM)
    shop.cancel()
    assert "Warning" not in shop.shell(DATABASE_URL.sub(target, script).replace("sqlite:shop.db", source)).stderr
    shop.variables["TENURE_STORE"] = target
    shop.finish()


@both_databases
def test_workflows_continue_after_a_deploy_that_changes_stored_data(shop):
    shop.stop(signal.SIGTERM)
    shop.cancel()
    shop.variables["SHOP_CHANGED"] = "1"
    shop.finish()


@both_databases
def test_an_import_without_the_jobs_says_so(shop):
    shop.stop(signal.SIGTERM)
    assert "back up the whole database" in shop.shell("tenure entities export shop:app backup.jsonl").stderr
    assert not shop.shell("tenure entities import shop:app backup.jsonl --replace").stderr
    assert "--copy-to" in shop.shell("tenure entities import sqlite:new.db backup.jsonl").stderr
    shop.cancel()
    shop.finish()
    shop.stop()
    shop.shell("""sed '1s/,"jobs":{[^}]*}//' backup.jsonl > released.jsonl""")
    for file in "backup.jsonl", "released.jsonl":
        warning = shop.shell(f"tenure entities import shop:app {file} --replace").stderr
        assert re.fullmatch(r"Warning: .* may wait forever .* restore a backup of the whole database\.\n", warning)
