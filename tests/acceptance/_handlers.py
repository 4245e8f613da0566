"""The body of every handler: do what the message says, and record the execution."""

import sys
import time
from collections import Counter
from contextlib import contextmanager
from math import inf

import trio

import actors
from actors import DoNotRetry
from tests.acceptance._events import APP_JOBS, SNOOZE, Ended, Started


class PlannedFailure(Exception):
    pass


class Handlers:
    def __init__(self, runtime):
        self._runtime = runtime
        self._starts = Counter()
        self.database = None

    async def run(self, work, follow_up=None):
        with self._execution(work) as action:
            if self._uses_database(work):
                await trio.to_thread.run_sync(self.database.run_job, work, actors.app.current_job().id)
            if action not in ("return", "block"):
                try:
                    await trio.sleep(inf if action == "hang" else work.seconds)
                except trio.Cancelled:
                    with trio.move_on_after(work.cleanup, shield=True):
                        await trio.sleep_forever()
                    raise
            if action == "kill":
                await self._runtime.kill()
            self._finish(work, action)
            if follow_up is not None:
                await follow_up()

    def run_sync(self, work):
        with self._execution(work) as action:
            if self._uses_database(work):
                self.database.run_job(work, actors.app.current_job().id)
            self._finish(work, action)

    def _uses_database(self, work):
        return self.database is not None and (work.unique or work.transaction or work.row)

    def _finish(self, work, action):
        if action == "block":
            time.sleep(work.seconds)
        elif action == "raise":
            raise PlannedFailure(work.id)
        elif action == "give up":
            raise DoNotRetry(work.id)
        elif action == "snooze":
            raise actors.app.Retry(after=SNOOZE, counts=False)
        elif action == "exit":
            sys.exit(2)

    @contextmanager
    def _execution(self, work):
        runtime, number = self._runtime, next(self._runtime.numbers)
        self._starts[work.id] += 1
        job = actors.app.current_job() if work.target in APP_JOBS else None  # Only an `App` imports that package.
        runtime.record(Started, number, work, *((job.id, job.attempt) if job else ()))
        try:
            yield "return" if runtime.config.is_fixed or 0 < work.times < self._starts[work.id] else work.action
        except BaseException as error:
            runtime.record(Ended, number, type(error).__name__)
            raise
        runtime.record(Ended, number, "ok")
