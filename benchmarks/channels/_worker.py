"""`python -m benchmarks.channels._worker`: producers or consumers in a process of their own, which can be killed.

It is ordered about in lines of JSON; see `_peers/_flow.py`.
"""

from __future__ import annotations

import json
import os
import sys
import time
from collections.abc import Iterator
from contextlib import AsyncExitStack
from typing import Any, cast

import trio

from benchmarks._peers._flow import Job, Notes
from benchmarks.channels._engines import ENGINES, Put, Take


class Side:
    """The members of this process at one channel, and what they have done."""

    def __init__(self, job: Job) -> None:
        self.job = job
        self.notes = Notes(job.members)
        self._ends = trio.Event()
        self._ended = trio.Event()
        self._puts: list[Put] = []

    async def run(self, task_status: trio.TaskStatus[None]) -> None:
        """Open all members, and close them in the end; consumers take meanwhile."""
        try:
            async with AsyncExitStack() as stack:
                engine = await stack.enter_async_context(ENGINES[self.job.engine](self.job))
                if self.job.role == "producer":
                    self._puts = [await stack.enter_async_context(engine.producer()) for _ in range(self.job.members)]
                    task_status.started()
                    await self._ends.wait()
                    return
                takes = [await stack.enter_async_context(engine.consumer()) for _ in range(self.job.members)]
                self.notes = Notes(self.job.members)
                async with trio.open_nursery() as nursery:
                    for member, take in enumerate(takes):
                        nursery.start_soon(self._consume, member, take)
                    task_status.started()
                    await self._ends.wait()
                    nursery.cancel_scope.cancel()
        finally:
            self._ended.set()

    async def _consume(self, member: int, take: Take) -> None:
        while True:
            bodies = await take()
            self.notes.got(member, bodies, stamped=self.job.is_stamped)

    async def put(self, order: dict[str, float]) -> None:
        """Every member puts its part, by several calls at a time."""
        self.notes = Notes(self.job.members)
        async with trio.open_nursery() as nursery:
            for member, put in enumerate(self._puts):
                batches = self.job.batches(order)
                for _ in range(self.job.calls):
                    nursery.start_soon(self._produce, member, put, batches)

    async def _produce(self, member: int, put: Put, batches: Iterator[int]) -> None:
        for batch in batches:
            if self.job.pause:
                await trio.sleep(self.job.pause)
            bodies, since = self.job.bodies(batch), time.monotonic()
            try:
                await put(bodies)
            except Exception as failure:
                self.notes.failures.append(f"{type(failure).__name__}: {failure}")
                return
            self.notes.put(member, batch, since)

    async def close(self) -> float:
        """Leave, and say when that began."""
        began = time.monotonic()
        self._ends.set()
        await self._ended.wait()
        return began


async def _obey() -> None:
    async with trio.open_nursery() as nursery:
        side: Side | None = None
        while line := await trio.to_thread.run_sync(sys.stdin.readline):
            order: dict[str, Any] = json.loads(line)
            answer: dict[str, object] = {}
            match order.pop("do"):
                case "who":
                    answer["pid"] = os.getpid()
                case "open":
                    side = Side(Job(**order))
                    await nursery.start(side.run)
                case "put" if side is not None:
                    await side.put(order)
                    answer = side.notes.answer()
                case "got" if side is not None:
                    answer = side.notes.answer()
                case "close" if side is not None:
                    answer["began"] = await side.close()
                case unknown:
                    answer["error"] = f"there is no order {unknown!r} now"
            _say(answer)
        nursery.cancel_scope.cancel()


def _say(answer: dict[str, object]) -> None:
    print(json.dumps(answer), flush=True)


def main() -> None:
    """What goes wrong is said too, and ends the process."""
    try:
        trio.run(_obey)
    except Exception as error:
        first: BaseException = error
        while isinstance(first, BaseExceptionGroup):
            first = cast("BaseExceptionGroup[BaseException]", first).exceptions[0]
        _say({"error": f"{type(first).__name__}: {first}"})


if __name__ == "__main__":
    main()
