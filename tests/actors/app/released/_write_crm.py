"""The script that wrote `tests/formats/app-6c548342`: `python -m tests.actors.app.released._write_crm NEW_FOLDER`.

Never replace the fixtures with its output. It runs the release's code as `_write` does, and stores what the earlier
fixtures lack. Every value is `PROFILE`, which has the marks of secrets and union members.

    sqlite.db, postgres.sql        The stores
    sqlite.jsonl, postgres.jsonl   Their entity exports, with both kinds of generated request IDs
    sqlite.json, postgres.json     The ids of their jobs, by label
    source.db                      The store from which `--copy-to` has copied a queue into both
"""

from __future__ import annotations

import json
import os
import sys
from datetime import UTC, datetime
from math import inf
from pathlib import Path

import time_machine
import trio
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider

import actors
from actors.cli import main
from actors.mq import open_channels
from actors.tracing import OpenTelemetryTracer
from tests.actors.app._accounts import eventually
from tests.actors.app._support import until
from tests.actors.entities._backup import stored_rows

from ._crm import DECADES, PASSWORD, PROFILE, RELEASE, TRACE_ID, Count, Save, crm
from ._write import compact, hide_machine, write_databases


class Steps:
    def __init__(self, url):
        self.url, self.ids, self.started = url, {}, set()

    def crm(self, **options):
        return crm(self.url, self.run, capacity=1, tracer=OpenTelemetryTracer(TracerProvider()), **options)

    async def run(self, label, *_):
        self.started.add(label)
        if label in ("lock 1", "tick"):
            await trio.sleep_forever()

    async def enqueue(self, job, label, **options):
        self.ids[label] = await job.options(**options).enqueue(label, PROFILE, PASSWORD)

    async def roll_back(self):
        """Leave a channel message with the keys in its headers, and the marker of its transfer."""
        await self.enqueue(self.crm().rolled_back, "rolled back", lock="old", unique="old")
        assert await trio.to_thread.run_sync(main, ["migrate", self.url, "--jobs-to-channels"]) == 0

    async def change_schedule(self):
        for schedule in "0 0 1 2 *", "0 0 1 1 *":
            async with self.crm(schedule=schedule).app.open(jobs="report"):
                await trio.sleep(3)

    async def interrupt_jobs(self):
        """Leave a result, a tick, a job that was interrupted with its lock key, and jobs with keys behind it."""
        made = self.crm()
        with trio.CancelScope() as scope:
            async with made.app.open(jobs=["sync", "report"]):
                await self.enqueue(made.sync, "result")
                await made.sync.result(self.ids["result"])
                await self.enqueue(made.sync, "lock 1", lock="account:7")
                await until(lambda: {"lock 1", "tick"} <= self.started)
                await self.enqueue(made.sync, "lock 2", lock="account:7")
                await trio.sleep(2)
                scope.cancel()
        await self.enqueue(made.sync, "lock 3", lock="account:7")
        await self.enqueue(made.sync, "unique", unique="account:7")
        await self.enqueue(made.sync, "number", unique=7)
        await self.enqueue(made.sync, "long key", unique="é" * 2000)

    async def call_entities(self):
        """Leave outbox jobs, and replies to a request with an ID, to a forwarded one and to one from outside."""
        first, second, outside = self.crm(), self.crm(), self.crm()
        await self.enqueue(first.notify, "fills the queue")
        async with first.app.open(jobs="none"):
            await first.customer.ask(Save(PROFILE, notifies=True), request_id="saved")
            await outside.counter("outside").ask(Count(), timeout=DECADES)
            async with second.app.open(jobs="none"):
                for each in first, second:
                    await each.counter("forwarded").ask(Count(), timeout=DECADES)
        assert len((await trio.to_thread.run_sync(stored_rows, self.url))["replies"]) >= 3

    async def fail_message(self):
        async with (
            open_channels(self.url) as kv,
            kv.producer("profiles", max_deliveries=1, retention=inf) as producer,
            kv.consumer("profiles") as consumer,
        ):
            await producer.put(PROFILE)
            await (await consumer.get()).nack()
            await eventually(lambda: kv.dead_letters("profiles"))


def write_store(release, url, scratch, stem):
    assert Path(actors.__file__).is_relative_to(release)
    hide_machine(url)
    source = f"{scratch}/source.db"
    steps, span = Steps(url), trace.NonRecordingSpan(trace.SpanContext(TRACE_ID, 1, True, trace.TraceFlags(1)))
    with time_machine.travel(datetime(2020, 6, 1, tzinfo=UTC)) as clock, trace.use_span(span):
        if not Path(source).exists():
            Steps(f"sqlite:{source}").crm().copied.enqueue_sync("copied", PROFILE, PASSWORD)
        trio.run(steps.roll_back)
        assert main(["channels", f"sqlite:{source}", "--copy-to", url]) == 0
        trio.run(steps.change_schedule)
        clock.move_to(datetime(2021, 1, 2, tzinfo=UTC))
        for step in steps.interrupt_jobs, steps.call_entities, steps.fail_message:
            trio.run(step)
        trio.run(compact, url)
        os.environ["TENURE_STORE"] = url
        from ._crm_tasks import enqueue

        steps.ids["django"] = enqueue()
    assert main(["entities", "export", url, f"{stem}.jsonl"]) == 0
    Path(f"{stem}.json").write_text(json.dumps(steps.ids, indent=1) + "\n")


if __name__ == "__main__":
    if sys.argv[1] == "store":
        write_store(*sys.argv[2:])
    else:
        write_databases(RELEASE, __spec__.name, Path(sys.argv[1]))
