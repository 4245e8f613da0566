"""Workflows in Tenure with default settings. Each step is a `JobEnded` turn that enqueues an empty job."""

from dataclasses import dataclass
from functools import partial
from importlib.metadata import version

import trio
from _counter import WORKFLOWS, Workload, database, server_process
from _worker import Stopwatch, main

from actors import handles
from actors.app import App, JobEnded
from actors.entities import Entity


@dataclass
class Start:
    steps: int


async def measure(workload: Workload, url: str, watch: Stopwatch, n: int) -> int:
    app, each = App("steps", url), max(1, n // workload.keys)
    finished = trio.Semaphore(0)

    @app.job
    async def step() -> None: ...

    @app.entity
    class Workflow(Entity[Start | JobEnded, int]):
        @handles(Start)
        def start(self, msg: Start) -> None:
            self.state = msg.steps
            self.enqueue(step)

        @handles(JobEnded)
        def ended(self, msg: JobEnded) -> None:
            self.state -= 1
            if self.state:
                self.enqueue(step)
            else:
                finished.release()

    async def run_all(steps: int) -> None:
        async with trio.open_nursery() as nursery:
            for key in keys:
                nursery.start_soon(app.ref(Workflow, key).send, Start(steps))
            for _ in keys:
                await finished.acquire()

    keys = workload.caller_keys()
    async with app.open():
        await run_all(2)
        with watch:
            await run_all(each)
    return each * len(keys)


def run(workload: Workload, watch: Stopwatch, n: int) -> int:
    watch.server = server_process(workload)
    with database(workload, "sqlite:{}") as url:
        return trio.run(measure, workload, url, watch, n)


if __name__ == "__main__":
    main(version("tenure"), {name: partial(run, each) for name, each in WORKFLOWS.items()})
