"""A killable producer or consumer process. See `_peers/_flow.py` for its control protocol."""

import json
import os
import sys
import time
from collections.abc import Iterator
from contextlib import AsyncExitStack
from typing import Any, cast

import trio

from benchmarks._peers._flow import FlowStats, Job
from benchmarks.channels._engines import ENGINES, Put, Take


class Endpoints:
    """This process's producers or consumers on one channel, and their statistics."""

    def __init__(self, job: Job) -> None:
        self.job = job
        self.stats = FlowStats(job.members)
        self._close_requested = trio.Event()
        self._closed = trio.Event()
        self._puts: list[Put] = []

    async def run(self, task_status: trio.TaskStatus[None]) -> None:
        """Open all members and keep them open until `close`. Consumers receive in the meantime."""
        try:
            async with AsyncExitStack() as stack:
                engine = await stack.enter_async_context(ENGINES[self.job.engine](self.job))
                if self.job.role == "producer":
                    self._puts = [await stack.enter_async_context(engine.producer()) for _ in range(self.job.members)]
                    task_status.started()
                    await self._close_requested.wait()
                    return
                takes = [await stack.enter_async_context(engine.consumer()) for _ in range(self.job.members)]
                self.stats = FlowStats(self.job.members)
                async with trio.open_nursery() as nursery:
                    for member, take in enumerate(takes):
                        nursery.start_soon(self._consume, member, take)
                    task_status.started()
                    await self._close_requested.wait()
                    nursery.cancel_scope.cancel()
        finally:
            self._closed.set()

    async def _consume(self, member: int, take: Take) -> None:
        while True:
            bodies = await take()
            self.stats.got(member, bodies, stamped=self.job.is_stamped)

    async def put(self, order: dict[str, float]) -> None:
        """Put each producer's share of the messages, with several calls in flight."""
        self.stats = FlowStats(self.job.members)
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
                self.stats.failures.append(f"{type(failure).__name__}: {failure}")
                return
            self.stats.put(member, batch, since)

    async def close(self) -> float:
        """Close all members and return the time at which closing started."""
        began = time.monotonic()
        self._close_requested.set()
        await self._closed.wait()
        return began


async def _serve_commands() -> None:
    async with trio.open_nursery() as nursery:
        side: Endpoints | None = None
        while line := await trio.to_thread.run_sync(sys.stdin.readline):
            order: dict[str, Any] = json.loads(line)
            answer: dict[str, object] = {}
            match order.pop("do"):
                case "who":
                    answer["pid"] = os.getpid()
                case "open":
                    side = Endpoints(Job(**order))
                    await nursery.start(side.run)
                case "put" if side is not None:
                    await side.put(order)
                    answer = side.stats.answer()
                case "got" if side is not None:
                    answer = side.stats.answer()
                case "close" if side is not None:
                    answer["began"] = await side.close()
                case unknown:
                    answer["error"] = f"unexpected command {unknown!r}"
            _reply(answer)
        nursery.cancel_scope.cancel()


def _reply(answer: dict[str, object]) -> None:
    print(json.dumps(answer), flush=True)


def main() -> None:
    """Serve commands. On an error, report it as a reply and exit."""
    try:
        trio.run(_serve_commands)
    except Exception as error:
        first: BaseException = error
        while isinstance(first, BaseExceptionGroup):
            first = cast("BaseExceptionGroup[BaseException]", first).exceptions[0]
        _reply({"error": f"{type(first).__name__}: {first}"})


if __name__ == "__main__":
    main()
