"""The script that wrote `tests/formats/app-182ee1da`: `python -m tests.actors.app.released._write_billing NEW_FOLDER`.

Never replace the fixtures with its output. It runs the release's code as `_write` does, and stores what the earlier
fixtures lack. The docstrings of `Steps` list that.

    sqlite.db, postgres.sql        The stores
    sqlite.jsonl, postgres.jsonl   Their entity exports
    sqlite.json, postgres.json     The ids of their jobs, by label

The clock is set to January 2021, except for the jobs and entities on PostgreSQL. A held job has times from both the
client and the server, which must agree, so those are from December 31, 2026. No unfinished job or message expires.
"""

from __future__ import annotations

import json
import os
import sys
from datetime import UTC, datetime
from pathlib import Path
from unittest import mock

import psycopg
import time_machine
import trio

import actors
from actors.app._entities import _topic_relay
from actors.cli import main
from actors.entities._runtime._delivery import Deliveries
from tests.actors.app._support import until

from . import _billing
from ._billing import FROM_ENTITY, FUTURE, PAST, RELEASE, WRITTEN, Issue, billing
from ._write import compact, hide_machine, write_databases


class Steps:
    def __init__(self, url):
        self.url, self.ids = url, {}

    def billing(self, **options):
        return billing(self.url, None, **options)

    def enqueue(self, job, label, **options):
        self.ids[label] = job.options(**options).enqueue_sync(label, (1, "é"))

    def retry(self, target):
        _billing.app = self.billing(has_schedule=True).app  # The command knows a schedule only from its app.
        assert main(["jobs", f"{_billing.__name__}:app", "--retry", target]) == 0

    async def start_schedule(self):
        async with self.billing(has_schedule=True).app.open():
            await trio.sleep(3)

    def run_schedule_now(self):
        """Leave the missed tick, which the schedule's record does not have, and an extra run."""
        for _ in range(2):
            self.retry("report")

    def run_job_now(self):
        """Leave a job that is due long before its `scheduled_at`."""
        self.enqueue(self.billing().send, "run now", at=FUTURE)
        self.retry(self.ids["run now"])

    async def call_entity(self):
        """Leave what one turn has stored, as after a crash.

        That is more jobs than their queue's capacity, a message with the time at which it was sent, a `JobEnded` with
        a result that its job does not keep, and a topic's second batch with both messages still in the outbox.
        """
        made, relayed = self.billing(), []

        async def refuse_deletion(*, updated=(), consumed=()):
            return not consumed

        async def deliver(deliveries, partition, messages, is_awaited):
            if not relayed and (relay := deliveries._context.relays.get(messages[0].kind)):
                relayed.append(await relay(messages, refuse_deletion))
            return False

        with mock.patch.object(Deliveries, "deliver", deliver), mock.patch.object(_topic_relay, "MAX_BATCH_BYTES", 1):
            async with made.app.open(jobs="charge"):
                self.ids.update(zip(FROM_ENTITY, await made.invoice.ask(Issue()), strict=True))
                await until(lambda: relayed)
                await trio.sleep(3)

    def overlap_transactions(self):
        """On PostgreSQL, leave three jobs with one unique key, and an extra job whose first job was rolled back."""
        send = self.billing().send
        with psycopg.connect(self.url) as first, psycopg.connect(self.url) as second:
            self.enqueue(send, "first with its key", unique="overlap", connection=first)
            self.enqueue(send, "extra in a transaction", unique="overlap", connection=second)
            self.enqueue(send, "extra outside", unique="overlap")
            first.commit()
            second.commit()
            send.options(unique="rollback", connection=first).enqueue_sync("rolled back", None)
            self.enqueue(send, "only extra", unique="rollback", connection=second)
            first.rollback()

    def crash_in_atomic(self, ids_file):
        """Leave held jobs and a held Django task, and the held copy of a unique call that was merged. Never returns."""
        os.environ["TENURE_STORE"] = self.url
        from django.db import transaction

        from . import _billing_tasks

        send = self.billing().send
        self.enqueue(send, "unique", unique="waiting")
        self.enqueue(send, "lock 1", lock="account:7")
        with transaction.atomic(_billing_tasks.HOLDING_ALIAS):
            self.enqueue(send, "held")
            self.enqueue(send, "held with a delay", delay=5, priority=3)
            self.enqueue(send, "held with a time", at=PAST)
            self.enqueue(send, "held unique", unique="held")
            for label in "lock 2", "lock 3":
                self.enqueue(send, label, lock="account:7")
            assert send.options(unique="waiting").enqueue_sync("held copy", (1, "é")) == self.ids["unique"]
            self.ids["django"] = _billing_tasks.enqueue()
            ids_file.write_text(json.dumps(self.ids, indent=1) + "\n")
            os._exit(0)


def write_store(release, url, scratch, stem):
    assert Path(actors.__file__).is_relative_to(release)
    hide_machine(url)
    steps, is_sqlite = Steps(url), url.startswith("sqlite:")
    with time_machine.travel(datetime(2020, 6, 1, tzinfo=UTC)):
        trio.run(steps.start_schedule)
    with time_machine.travel(WRITTEN, tick=False):
        steps.run_schedule_now()
    if is_sqlite:
        time_machine.travel(WRITTEN).start()
    steps.run_job_now()
    trio.run(steps.call_entity)
    trio.run(compact, url)
    assert main(["entities", "export", url, f"{stem}.jsonl"]) == 0
    if not is_sqlite:
        steps.overlap_transactions()
    steps.crash_in_atomic(Path(f"{stem}.json"))


if __name__ == "__main__":
    if sys.argv[1] == "store":
        write_store(*sys.argv[2:])
    else:
        write_databases(RELEASE, __spec__.name, Path(sys.argv[1]))
