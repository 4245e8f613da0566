"""The troubleshooting page quotes Tenure's actual errors and log messages."""

from __future__ import annotations

import errno
import logging
import re
import threading
from pathlib import Path

import pytest
import trio

from actors import Child, Inbox, Mailbox, MailboxFull, RestartLimitExceeded, one_for_one, open_system
from actors.testing import FailingFiles, run_virtual
from leases import ClaimLost, LeaseLost, MemoryStore, StoreUnavailable, open_leases
from lifecycle import LaneTaskTimedOut, PersistFailed, open_runtime, persist
from tools.conformance import ROOT

PAGE = (ROOT / "docs/operations/index.md").read_text()


def normalize(text: str) -> str:
    """Replace store URLs, file names and numbers with placeholders."""
    text = re.sub(r"\b(memory:\w+|(etcd|redis)://[\d.:]+(/\d)?)", "STORE", text)
    text = re.sub(r"(?<=')/[^']+(?=' was not replaced)", "FILE", text)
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
            await context.lanes.storage_io.run(read_disk, task_timeout=0.01)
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
