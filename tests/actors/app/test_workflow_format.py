"""Version 1 of job ends, topics and stored requests, in `tests/formats/workflows-1`.

`python -m tests.actors.app.test_workflow_format FOLDER` wrote it.
"""

import shutil
import sqlite3
import sys
import tempfile
import threading
import time
from contextlib import closing
from functools import partial
from pathlib import Path
from unittest import mock

import pytest
import trio

from actors.app._entities._topic_relay import batch_key, decode_batch
from actors.entities import EntitySettings
from leases import open_store
from tests._postgres import PostgresServer, sql
from tests._subprocess import ROOT
from tests.actors.entities._backup import assert_backup_restores
from tests.actors.jobs.table._table import open_table
from transport.wire._values import ValueCodec

from ._accounts import Add, Line, Start, accounts, ends_of, eventually
from ._job_table import FAILURE, dump

FOLDER = ROOT / "tests/formats/workflows-1"
LINE = ValueCodec(Line, 1000)


async def write(url):
    """Leave three ends, a job in the table and one in the outbox, a batch, a line in the outbox, and a request."""
    bank = accounts(url, jobs="none", entity_settings=EntitySettings(request_window=1e9))
    async with bank.app.open(), bank.lines.subscribe("a") as lines:
        ids = await bank.ref().ask(Start("pay", ["succeeded", "failed", "cancelled", "table"]))
        await bank.ref().ask(Add(text="batch"))
        await anext(lines)
        await trio.sleep(1)
    with mock.patch("actors.entities._runtime._delivery.Deliveries.deliver", mock.AsyncMock(return_value=False)):
        async with bank.app.open():
            await bank.ref().ask(Start("pay", ["outbox"]))
            await bank.ref().ask(Add(text="outbox"))
    async with open_table(url) as table:
        worker = await table.worker((bank.pay.name,), await table.other_client("bank"))
        first, second = await worker.claim(2, bank.pay.name)
        await worker.settle([first], "succeeded", result=LINE.encode(Line(7, "ended")), keep=60)
        await worker.settle([second], "failed", failure=FAILURE)
        await worker.session.leave({})
    await bank.pay.cancel(ids[2])
    threading.Thread(target=partial(bank.ref().ask_sync, Add(text="request"), timeout=1e9), daemon=True).start()


@pytest.mark.parametrize("kind", ["sqlite", "postgresql"])
async def test_version_1_continues_its_workflows_topics_and_requests(kind, request, tmp_path):
    url = f"sqlite:{shutil.copy(FOLDER / 'bank.db', tmp_path)}"
    if kind == "postgresql":
        sql(url := request.getfixturevalue("postgres").create_database(), (FOLDER / "postgres.sql").read_bytes())
    await trio.to_thread.run_sync(assert_backup_restores, url)
    bank, key = accounts(url), batch_key("bank", "lines")
    async with open_store(url) as store:
        batches = [await store.get(key)]
        async with store.watch(key, after=batches[0].mod_revision) as stream, bank.app.open():
            ends = await ends_of(bank.ref(), 5)
            await eventually(lambda: bank.ref().ask(Add(0)), lambda total: total == 3)
            while len(lines := [line for each in batches for _, line in decode_batch("", each)]) < 3:
                batches += [each.item for each in (await stream.receive()).changes]
    assert [(key, LINE.decode(data).text) for key, data in lines] == [(b"a", x) for x in ("batch", "outbox", "request")]
    assert [(each.state, each.error) for each in ends[1:3]] == [("failed", FAILURE.error), ("cancelled", None)]
    assert {each.result(bank.pay).text for each in (ends[0], *ends[3:])} == {"ended", "table", "outbox"}


if __name__ == "__main__":
    (folder := Path(sys.argv[1])).mkdir()
    with tempfile.TemporaryDirectory() as place, PostgresServer() as server:
        for url in f"sqlite:{place}/bank.db", server.create_database():
            trio.run(write, url)
            time.sleep(2)
        with closing(sqlite3.connect(f"{place}/bank.db")) as file:
            file.execute("VACUUM INTO ?", (str(folder / "bank.db"),))
        (folder / "postgres.sql").write_text(dump(server, url))
