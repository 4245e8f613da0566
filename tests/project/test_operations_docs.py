"""The operations pages quote Tenure's actual errors and log messages, and their commands work."""

import errno
import logging
import math
import os
import re
import shutil
import subprocess
import sys
import threading
from dataclasses import dataclass
from pathlib import Path

import pytest
import trio

from actors import Child, Inbox, Mailbox, MailboxFull, RestartLimitExceeded, handles, one_for_one, open_system
from actors.cli import main as tenure
from actors.entities import Entity, open_entities
from actors.keepalive import as_leader
from actors.mq import open_channels
from actors.testing import FailingFiles, run_virtual
from leases import ClaimLost, LeaseLost, MemoryStore, StoreUnavailable, open_leases
from lifecycle import LaneTaskTimedOut, PersistFailed, open_runtime, persist
from tests._missing import skip_or_fail
from tests._postgres import sql
from tests._subprocess import TIMEOUT, environment
from tests.project.tutorial_runner import DATABASE_URL, marked_blocks
from tools.conformance import ROOT

PAGE = (ROOT / "docs/operations/index.md").read_text()


def normalize(text: str) -> str:
    """Replace store URLs, file names, labels and numbers with placeholders."""
    text = re.sub(r"\b(memory:\w+|(etcd|redis)://[\d.:]+(/\d)?)", "STORE", text)
    text = re.sub(r"(?<=')/[^']+(?=' was not replaced)", "FILE", text)
    text = text.replace("(claim importer)", "(worker)")
    return re.sub(r"\d+(\.\d+)?", "N", text)


SHOWN = [
    normalize(line) for block in re.findall(r"^```text\n(.*?)^```$", PAGE, re.M | re.S) for line in block.splitlines()
]


def assert_quoted(event: BaseException | logging.LogRecord) -> None:
    """Assert that the page quotes this message, in full or up to a `...`."""
    if isinstance(event, logging.LogRecord):
        line = f"{event.levelname} {event.name}: {event.getMessage()}"
    else:
        line = f"{type(event).__name__}: {event}"
    assert any(normalize(line).startswith(shown.partition("...")[0]) for shown in SHOWN), f"not on the page: {line}"


async def feed(inbox: Inbox[int]) -> None:
    inbox.ready()
    raise ConnectionError("connection refused")


async def printer(inbox: Inbox[int]) -> None:
    async for _ in inbox:
        await trio.sleep(1)


def test_a_crash_loop(caplog: pytest.LogCaptureFixture) -> None:
    async def main() -> None:
        async with open_system() as system:
            await system.supervise(one_for_one(max_restarts=2, within=5), Child(feed, name="feed"))
            await trio.sleep(1)

    with pytest.raises(RestartLimitExceeded):
        run_virtual(main)
    crashes = [record for record in caplog.records if record.name == "tenure.actors"]
    assert len(crashes) == 4
    for record in crashes:
        assert_quoted(record)


async def device(inbox: Inbox[int], serial: str) -> None:
    async for _ in inbox:
        raise ConnectionError


@pytest.mark.actor_system(unread_failures=ConnectionError)
def test_failing_keys(caplog: pytest.LogCaptureFixture) -> None:
    async def main() -> None:
        async with open_system() as system:
            devices = await system.per_key(device, name="devices", max_keys=1)
            for number in range(9):
                devices.tell("a", number)
            with pytest.raises(MailboxFull) as full:
                devices.tell("b", 0)
            assert_quoted(full.value)
            await trio.sleep(60)

    run_virtual(main)
    assert_quoted(next(record for record in caplog.records if "restart limit" in record.message))


def test_a_new_leader(caplog: pytest.LogCaptureFixture) -> None:
    async def main() -> None:
        async with open_system() as system:
            leases = await system.enter(open_leases(MemoryStore().client("worker")))
            await system.supervise(one_for_one(), as_leader(leases.claim("poller"), Child(printer, name="poller")))
            await trio.sleep(1)

    caplog.set_level(logging.INFO, "tenure.actors")
    run_virtual(main)
    assert_quoted(next(record for record in caplog.records if "leader" in record.message))


def test_a_full_mailbox() -> None:
    async def main() -> None:
        async with open_system() as system:
            ref = await system.spawn(printer, name="printer", mailbox=Mailbox(3))
            with pytest.raises(MailboxFull) as full:
                for number in range(9):
                    ref.tell(number)
            assert_quoted(full.value)

    run_virtual(main)


async def test_a_stuck_thread() -> None:
    release = threading.Event()

    def read_disk() -> None:
        release.wait(30)

    async with open_runtime() as context:
        with pytest.raises(LaneTaskTimedOut) as late:
            await context.lanes.storage_io.run(read_disk, task_timeout=0.5)
        release.set()
    assert_quoted(late.value)


def test_lost_lease_and_store_outage(caplog: pytest.LogCaptureFixture) -> None:
    async def main() -> None:
        for held, lost in (("lease", LeaseLost), ("claim", ClaimLost)):
            client = MemoryStore().client("worker")
            async with open_leases(client) as leases:
                with pytest.raises(lost) as loss:
                    async with await leases.grant(5, label="worker") if held == "lease" else leases.claim("importer"):
                        client.partition()
                        with pytest.raises(StoreUnavailable):
                            await leases.store.get("a")
                        await trio.sleep_forever()
            assert_quoted(loss.value)

    run_virtual(main)
    records = [record for record in caplog.records if record.name == "tenure.leases.keepalive"]
    assert len(records) >= 4
    for record in records:
        assert_quoted(record)


def test_a_full_disk(tmp_path: Path) -> None:
    layer = FailingFiles(at=1, errno=errno.ENOSPC, only={"write"})
    with pytest.raises(PersistFailed) as full:
        persist(layer, tmp_path / "x", b"content")
    assert_quoted(full.value)


@dataclass
class AddItem:
    sku: str


class Cart(Entity[AddItem, list[str]]):
    @handles(AddItem)
    def add(self, msg: AddItem) -> None:
        self.state.append(msg.sku)


async def fill(url: str) -> None:
    """Store the entity and the channel that the pages use in their commands."""
    async with open_system() as system, open_entities(system, Cart, store=url) as entities:
        await entities.ref(Cart, "alice").send(AddItem("tea"))
    async with open_channels(url) as client, client.producer("emails", retention=math.inf) as emails:
        await emails.put("alice@example.org")


def shell(script: str, folder: Path) -> str:
    """Run a script that must succeed in every command, and return its output."""
    variables = {**environment(), "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"}
    command = ["bash", "-eo", "pipefail", "-c", script]
    done = subprocess.run(command, cwd=folder, env=variables, capture_output=True, text=True, timeout=TIMEOUT)
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.mark.system
@pytest.mark.parametrize(
    "script", marked_blocks("test_store_commands_run"), ids=lambda script: "-".join(re.findall(r"tenure (\w+)", script))
)
def test_store_commands_run(script: str, tmp_path: Path, request: pytest.FixtureRequest) -> None:
    trio.run(fill, f"sqlite:{tmp_path}/shop.db")
    assert shell(DATABASE_URL.sub(lambda _: request.getfixturevalue("postgres_url"), script), tmp_path)
    if "--copy-to" in script:
        url = request.getfixturevalue("postgres_url")
        copied = shell(f"tenure channels {url}; tenure entities show {url} Cart alice", tmp_path)
        assert "emails" in copied
        assert "tea" in copied


@pytest.mark.system
def test_postgresql_setup_and_grants(postgres) -> None:
    setup, grants = marked_blocks("test_postgresql_setup_and_grants")
    owner, app = (f"postgresql://{role}:secret@{postgres.endpoint}/shop" for role in ("shop", "app"))
    try:
        for statement in [*setup.splitlines(), "CREATE ROLE app LOGIN PASSWORD 'secret'"]:
            sql(postgres.url(), statement)
        assert tenure(["migrate", owner]) == 0
        sql(owner, grants)
        trio.run(fill, app)
        assert sql(owner, "SELECT kind FROM tenure_entity_states") == [("Cart",)]
    finally:
        sql(postgres.url(), "DROP DATABASE IF EXISTS shop WITH (FORCE)")
        sql(postgres.url(), "DROP ROLE IF EXISTS shop, app")


@pytest.mark.system
def test_sqlite_backup_commands_run(tmp_path: Path) -> None:
    if not shutil.which("sqlite3"):
        skip_or_fail("needs the sqlite3 program")
    commands = re.findall(r"\| `(sqlite3 .+?)` \|", (ROOT / "docs/operations/sqlite.md").read_text())
    trio.run(fill, f"sqlite:{tmp_path}/state.db")
    assert shell("\n".join([*commands, "sqlite3 restored.db < backup.sql"]), tmp_path) == "ok\n"
    for name in "backup.db", "restored.db":
        assert "emails" in shell(f"tenure channels sqlite:{name}", tmp_path)


@pytest.mark.system
def test_sample_export_can_be_imported(tmp_path: Path) -> None:
    section = (ROOT / "FORMATS.md").read_text().partition("### Export format")[2]
    export = section.partition("```text\n")[2].partition("```")[0]
    (tmp_path / "backup.jsonl").write_text(export)
    shell("tenure entities import sqlite:shop.db backup.jsonl", tmp_path)
    shown = shell("tenure entities show sqlite:shop.db Cart alice", tmp_path)
    assert "tea" in shown
    assert "expire" in shown
