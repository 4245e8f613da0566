"""The stores and exports that release 0.4.0 wrote open whole. tests/README.md describes them."""

import sqlite3
from contextlib import closing
from datetime import timedelta

import pytest
import time_machine
import trio

from actors._jobs.cron._ticks import read_record
from actors.app import current_job
from actors.app._entities._topic_relay import batch_key, decode_batch
from leases import open_store
from tests._polling import until
from tests._postgres import sql
from tests._subprocess import ROOT, Child, environment
from transport.wire._values import ValueCodec

from ._billing import AMOUNT, FROM_ENTITY, FUTURE, MISSED_TICK, RELEASE, WRITTEN, History, Note, billing

LOCKED = ["lock 1", "lock 2", "lock 3"]
HELD = ["held", "held with a delay", "held with a time", "held unique", "lock 2", "lock 3", "held copy"]
OVERLAPPING = ["first with its key", "extra in a transaction", "extra outside"]
DATA = [1, "é"]


@pytest.fixture
def folder():
    return ROOT / f"tests/formats/app-{RELEASE}"


@pytest.fixture
def labels(written_on):
    """The labels of all stored calls of `send` and `notify`, sorted."""
    extra = [*OVERLAPPING, "only extra"] if written_on == "postgres" else []
    return sorted([*HELD, *FROM_ENTITY, *extra, "run now", "unique", "lock 1"])


class Runs:
    """An app, and the attempts of its jobs."""

    def __init__(self, url, **options):
        self.billing, self.attempts, self.events = billing(url, self._run, **options), [], []

    async def _run(self, label, data):
        self.attempts.append((label, current_job().id, current_job().attempt, data))
        self.events.append(label)
        await trio.sleep(0.05)  # A job that ignored its lock key would start now.
        self.events.append(label)

    async def listed(self):
        return [*await self.billing.send.list(), *await self.billing.notify.list()]


async def history(ref, count):
    return await until(lambda: ref.ask(History()), accepts=lambda found: len(found) >= count)


async def test_each_job_is_listed_and_runs_once_with_its_arguments(restored, ids, labels):
    runs = Runs(restored)
    listed = sorted(await runs.listed(), key=lambda job: job.arguments["label"])
    runs.billing.app.disconnect()
    assert [job.arguments for job in listed] == [{"label": label, "data": DATA} for label in labels]
    jobs = dict(zip(labels, listed, strict=True))
    assert {label: job.id for label, job in jobs.items() if label != "held copy"} == {
        label: id for label, id in ids.items() if label != "django"
    }
    assert {label: job.priority for label, job in jobs.items() if job.priority} == {"held with a delay": 3}
    assert jobs["run now"].scheduled_at == FUTURE

    async with runs.billing.app.open():
        await until(runs.listed, accepts=lambda found: all(job.state == "succeeded" for job in found))
        ends = await history(runs.billing.invoice, 4)
        assert await history(runs.billing.ledger, 1) == ["told"]
    assert sorted(runs.attempts) == [(label, jobs[label].id, 1, DATA) for label in labels]
    for group in LOCKED, FROM_ENTITY:
        assert [each for each in runs.events if each in group] == sorted(group * 2)
    assert ends == [repr(AMOUNT), *(f"{ids[label]} succeeded" for label in FROM_ENTITY)]


async def test_unique_keys_match_held_and_extra_jobs(written_on, restored, ids, labels):
    runs, keys = Runs(restored), {"held": "held unique", "waiting": "unique"}
    if written_on == "postgres":
        keys |= {"overlap": "first with its key", "rollback": "only extra"}
    async with runs.billing.app.open(jobs="none"):
        for key, label in keys.items():
            assert await runs.billing.send.options(unique=key).enqueue(label, DATA) == ids[label]
        assert len(await runs.listed()) == len(labels)


@pytest.mark.parametrize("written_on", ["sqlite"])  # A test cannot set the clock of PostgreSQL.
async def test_held_jobs_wait_while_their_transaction_may_be_open(restored, labels):
    runs = Runs(restored)
    with time_machine.travel(WRITTEN + timedelta(seconds=10), tick=False):
        async with runs.billing.app.open():
            await until(lambda: len(runs.events) >= 2 * (len(labels) - len(HELD)))
    assert sorted(label for label, *_ in runs.attempts) == [label for label in labels if label not in HELD]


async def test_runs_that_an_operator_enqueued_replace_the_missed_tick(restored):
    runs = Runs(restored, has_schedule=True)

    def ticks():
        return [(label, data) for label, _, _, data in runs.attempts if label.startswith("report")]

    with time_machine.travel(WRITTEN + timedelta(minutes=1)):
        async with runs.billing.app.open(jobs="report"), open_store(restored) as store:
            await until(lambda: read_record(store, "billing", "report"), accepts=lambda record: record.last_tick)
            await until(lambda: len(ticks()) >= 2)
    assert ticks() == [("report-20210101T000000Z", MISSED_TICK), ("report-20210102T000000Z", WRITTEN)]


async def test_a_topic_does_not_repeat_the_messages_of_earlier_batches(restored):
    made, key, codec = Runs(restored).billing, batch_key("billing", "notes"), ValueCodec(Note, 1000)
    # A subscription would start only after the relay, so it could miss a repeat.
    async with open_store(restored) as store:
        stored = await store.get(key)
        async with store.watch(key, after=stored.mod_revision) as stream, made.app.open(jobs="none"):
            await made.invoice.send(Note("publish"))
            batch = (await stream.receive()).changes[0].item
    assert [entity for _, (entity, _) in decode_batch("", stored)] == [b"\xff", b"7"]
    assert [codec.decode(data) for _, (_, data) in decode_batch("", batch)] == [Note("publish")]


async def test_an_export_restores_a_message_and_a_result_that_its_job_does_not_keep(
    folder, written_on, tenure, tmp_path
):
    await tenure("entities", "import", url := f"sqlite:{tmp_path}/imported.db", folder / f"{written_on}.jsonl")
    made = Runs(url).billing
    async with made.app.open():
        assert [await history(each, 1) for each in (made.invoice, made.ledger)] == [[repr(AMOUNT)], ["told"]]


@pytest.mark.system
def test_a_held_django_task_runs_in_a_queue_that_has_no_job_of_its_own(restored, ids):
    program = f"from {__package__}._billing_tasks import run; run({ids['django']!r})"
    with Child("-c", program, env=environment() | {"TENURE_STORE": restored}) as child:
        status, _, errors = child.finish()
    assert status == 0, errors


def test_the_files_contain_held_and_extra_jobs(written_on, restored, ids):
    """No code under test opens the store here, so the columns stay those of the release."""
    query = "SELECT id, unique_key, round(at - enqueued_at) = 20 FROM tenure_jobs"
    if written_on == "sqlite":
        with closing(sqlite3.connect(restored.removeprefix("sqlite:"))) as file:
            rows = file.execute(query).fetchall()
    else:
        rows = sql(restored, query)
        assert {id: key for id, key, _ in rows if "\t" in (key or "")} == {
            ids["extra in a transaction"]: f"overlap\t{ids['extra in a transaction']}",
            ids["extra outside"]: "overlap\t",
            ids["only extra"]: f"rollback\t{ids['only extra']}",
        }
    label_of = {id: label for label, id in ids.items()}
    assert sorted(label_of.get(id, "held copy") for id, _, is_held in rows if is_held) == sorted([*HELD, "django"])
