"""`tenure migrate`, and the other commands on PostgreSQL."""

import json
import logging
import math
import os
import secrets
import sys
from dataclasses import dataclass

import pytest
import trio

from actors import Request, handles, open_system
from actors.app import App, EnqueueFailed
from actors.cli import main
from actors.entities import Entity, EntitySettings, open_entities
from actors.mq import channels, open_channels
from actors.testing import eventually
from leases import MemberInfo, PermissionRefused, open_leases
from tests._ports import free_ports
from tests._postgres import sql
from tests._releases import extract_release


@dataclass
class Add(Request[int]):
    pass


@dataclass
class Count:
    value: int = 0


class Counter(Entity[Add, Count]):
    @handles(Add)
    def add(self, message: Add) -> int:
        self.state.value += 1
        return self.state.value


@pytest.fixture
def tenure(capsys, caplog):
    caplog.set_level(logging.getLogger("tenure").level, "tenure")  # Restores the level that the commands change.

    async def run(*arguments, status=0):
        capsys.readouterr()
        found = await trio.to_thread.run_sync(main, arguments)
        out, err = capsys.readouterr()
        assert found == status, err
        return out + err

    return run


def shop(url):
    app, ran = App("shop", store=url), []

    @app.job
    async def ship():
        ran.append(None)

    return app, ship, ran


async def run_job(url):
    app, ship, ran = shop(url)
    await ship.enqueue()
    async with app.open():
        await ship.enqueue()
        await eventually(lambda: len(ran) == 2, within=60)


async def use(url):
    """Run a job, a channel with a large message, and an entity."""
    await run_job(url)
    async with open_channels(url) as kv, kv.producer("jobs") as producer, kv.consumer("jobs") as consumer:
        await producer.put(bytes(10_000))
        message = await consumer.get()
        assert message.payload == bytes(10_000)
        await message.ack()
    async with (
        open_system() as system,
        open_entities(system, Counter, store=url, settings=EntitySettings(partitions=8)) as entities,
    ):
        assert await entities.ref(Counter, "a").ask(Add()) == 1


@pytest.mark.system
@pytest.mark.parametrize("way", ["command", "script"])
async def test_data_privileges_suffice_after_migrate(tenure, postgres, postgres_url, way):
    role = f"app_{secrets.token_hex(4)}"
    sql(postgres_url, f"CREATE ROLE {role} LOGIN PASSWORD 'secret'; REVOKE CREATE ON SCHEMA public FROM PUBLIC")
    url = postgres_url.replace("tenure@", f"{role}:secret@")
    assert "secret" not in await tenure("migrate", url, status=1)
    for _ in range(2):
        if way == "command":
            assert "8 partitions" in await tenure("migrate", postgres_url, "--partitions", "8")
        else:
            script = await tenure("migrate", "--sql", "--partitions", "8")
            (postgres.place / "tenure.sql").write_text(script)
            postgres.run("psql", "-X", "-v", "ON_ERROR_STOP=1", "-f", "tenure.sql", postgres_url.partition("?")[0])
    sql(postgres_url, f"GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO {role}")
    await use(url)
    assert json.loads(await tenure("migrate", url, "--json"))["entities"]["partitions"] == 8
    assert "partitions must be 8" in await tenure("migrate", postgres_url, "--partitions", "9", status=2)


@pytest.mark.system
@pytest.mark.parametrize("way", ["command", "script"])
async def test_migrate_gives_the_job_tables_the_privileges_of_an_earlier_release(tenure, postgres, tmp_path, way):
    owner, role = postgres.create_database(), f"app_{secrets.token_hex(4)}"
    released = extract_release("89f4a21d", tmp_path)
    command = [sys.executable, "-c", "from actors.cli import main; exit(main())", "migrate", owner]
    await trio.run_process(command, cwd=released, env=os.environ | {"PYTHONPATH": str(released)}, capture_stdout=True)
    sql(owner, f"CREATE ROLE {role} LOGIN PASSWORD 'secret'; REVOKE CREATE ON SCHEMA public FROM PUBLIC")
    sql(owner, f"GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO {role}")
    app, ship, _ = shop(url := owner.replace("tenure@", f"{role}:secret@"))
    with pytest.raises(EnqueueFailed, match=r"run `tenure migrate URL` as the schema's owner.*was not stored"):
        await ship.enqueue()
    with pytest.raises(PermissionRefused, match="run `tenure migrate URL` as the schema's owner"):
        async with app.open():
            pass
    if way == "command":
        await tenure("migrate", owner)
    else:
        sql(owner, (await tenure("migrate", "--sql")).encode())
    await run_job(url)


async def test_migrate_accepts_only_stores_with_tables(tenure, tmp_path):
    url = f"sqlite:{tmp_path}/shop.db"
    await tenure("migrate", url)
    hint = "Searched cluster 'default'. For an app's jobs, pass MODULE:APP, or add --cluster APP_NAME.\n"
    assert await tenure("channels", url) == "No channels found.\n" + hint
    await tenure("entities", "list", url)
    for arguments in [], [url, "--sql"], ["embedded:"], ["etcd://root:secret@localhost"]:
        assert "secret" not in await tenure("migrate", *arguments, status=2)


@pytest.mark.system
async def test_commands_that_read_create_no_tables(tenure, postgres_url):
    for arguments in ["nodes"], ["channels"], ["channels", "jobs", "--purge"], ["channels", "--copy-to", postgres_url]:
        assert "no coordination store" in await tenure(arguments[0], postgres_url, *arguments[1:], status=2)
    assert await channels(postgres_url) == ()
    assert not sql(postgres_url, "SELECT FROM pg_tables WHERE schemaname = 'public'")


@pytest.mark.system
async def test_channels_and_nodes(tenure, postgres_schema):
    url = postgres_schema
    async with open_channels(url) as kv, kv.producer("jobs", retention=60, max_deliveries=1) as producer:
        await producer.put_many([b"poison" * 1000, b"bad", b"good"])
        async with kv.consumer("jobs") as consumer:
            for _ in range(2):
                await (await consumer.get()).nack()
    assert "STORED" in await tenure("channels", url, "--payload", url)
    first, _ = json.loads(await tenure("channels", url, "jobs", "--dead-letters", "--json"))
    for arguments, text in (
        (["--set", "capacity=9"], "capacity=9"),
        (["--retention", "inf"], "inf"),
        (["--redrive", "--id", first["id"]], ": 1."),
        (["--purge-dead-letters"], ": 1."),
        (["--purge"], ": 2."),
    ):
        assert text in await tenure("channels", url, "jobs", *arguments)
    assert (await channels(url))[0].settings.retention == math.inf
    await tenure("channels", url, "jobs", "--delete")
    assert await channels(url) == ()
    async with open_leases(url) as leases, leases.join(MemberInfo("east", "tcp://127.0.0.1:1"), cluster="tenure"):
        assert "east" in await tenure("nodes", url)


@pytest.mark.system
@pytest.mark.parametrize("form", ["nobody:secret@{}/postgres?", "{}/postgres?user=nobody&password=secret&"])
async def test_no_command_prints_a_password(tenure, postgres, tmp_path, form):
    source, (port,) = f"sqlite:{tmp_path}/a.db", free_ports(1)
    await tenure("migrate", source)
    for endpoint, option in (postgres.endpoint, ""), (f"127.0.0.1:{port}", "timeout=0.1"):
        url = f"postgresql://{form.format(endpoint)}{option}".rstrip("?&")
        for arguments in ["nodes"], ["channels"], ["migrate"], ["channels", source, "--copy-to"]:
            assert "secret" not in await tenure(*arguments, url, status=1)
    for arguments in (
        ["nodes", source],
        ["migrate", source],
        ["channels", source],
        ["entities", "list", source, "T"],
        [],
    ):
        assert "secret" not in await tenure(*arguments, url, status=2)


@pytest.mark.system
@pytest.mark.parametrize("app", [None, "tests.actors.cli._app:app"])
async def test_tubes_locks_its_directory(postgres_schema, tmp_path, monkeypatch, app):
    (port,) = free_ports(1)
    monkeypatch.setenv("TENURE_STORE", postgres_schema if app else "")
    options = ["-l", "127.0.0.1", "-p", str(port), "-b", str(tmp_path), "--claim-in", app or postgres_schema]
    async with open_leases(postgres_schema) as leases, trio.open_nursery() as nursery:
        process = await nursery.start(trio.run_process, [sys.executable, "-m", "actors.cli", "tubes", *options])

        async def is_serving():
            try:
                await (await trio.open_tcp_stream("127.0.0.1", port)).aclose()
            except OSError:
                return False
            return True

        await eventually(is_serving, within=60)
        assert await leases.store.count("claims/")
        process.terminate()
