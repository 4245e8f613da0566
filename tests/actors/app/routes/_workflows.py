"""Workflows in which time passes. Their delays are short, because workers run them on a real clock."""

import time
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

from actors import Backoff, Request, handles
from actors.app import JobEnded, current_job
from actors.entities import Entity

DELAY = 0.05
FAN_OUT = 5


@dataclass
class Start(Request[list[str]]):
    """Enqueue a job `count` times, and cancel those that are left after `timeout`. The reply has their ids."""

    job: str
    count: int = 1
    delay: float = 0.0
    timeout: float = 600.0


@dataclass
class TimeOut:
    job: str
    ids: list[str]


@dataclass
class Repeat:
    pass


@dataclass
class Tick:
    pass


@dataclass
class Link:
    """Set the next of `left` reminders by the handler's own clock."""

    left: int
    deadline: datetime | None = None


@dataclass
class Events(Request[list[str]]):
    pass


class Workflow(Entity[Start | TimeOut | Repeat | Tick | Link | JobEnded | Events, list[str]]):
    def __init__(self, jobs):
        self.jobs = jobs

    @handles(Start)
    def start(self, msg):
        ids = [self.enqueue(self.jobs[msg.job].options(delay=msg.delay)) for _ in range(msg.count)]
        self.remind("timeout", TimeOut(msg.job, ids), after=msg.timeout)
        return ids

    @handles(TimeOut)
    async def time_out(self, msg):
        self.state.append("timeout")
        for id in msg.ids:
            await self.jobs[msg.job].cancel(id)

    @handles(JobEnded)
    def ended(self, msg):
        self.cancel_reminder("timeout")
        self.state.append(msg.result(self.jobs[msg.name]) if msg.state == "succeeded" else msg.error or msg.state)

    @handles(Repeat)
    def repeat(self, msg):
        self.remind("tick", Tick(), every=DELAY)

    @handles(Tick)
    def tick(self, msg):
        self.state.append("tick")
        if len(self.state) == 3:
            self.cancel_reminder("tick")

    @handles(Link)
    def link(self, msg):
        now = datetime.now(UTC)
        if msg.deadline is not None:
            self.state.append("expired" if now >= msg.deadline else "early")
        if msg.left:
            self.remind("link", Link(msg.left - 1, deadline := now + timedelta(seconds=DELAY)), at=deadline)

    @handles(Events)
    def events(self, msg):
        return self.state


class Workflows:
    """Registers `Workflow` and its jobs."""

    JOBS = ("flaky", "narrow", "spread", "relay", "stubborn", "limited")

    def __init__(self, app):
        @app.job(backoff=Backoff(DELAY), keep_result=60)
        def flaky() -> str:
            if (attempt := current_job().attempt) < 4:
                raise ConnectionError
            return f"attempt {attempt}"

        @app.job(capacity=2, keep_result=60)
        def narrow() -> str:
            return "done"

        @app.job(retries=0, keep_result=60)
        def spread() -> str:
            return " ".join(map(narrow.result_sync, [narrow.enqueue_sync() for _ in range(FAN_OUT)]))

        @app.job(retries=0, keep_result=60)
        async def relay() -> str:
            return f"got {await flaky.result(await flaky.enqueue())}"

        @app.job(retries=0)
        def stubborn() -> None:
            while not current_job().is_cancelled:
                time.sleep(0.005)
            raise InterruptedError

        @app.job(retries=0, process=True, timeout=0.2)
        def limited() -> None:
            time.sleep(60)

        self.jobs = {job.name: job for job in (flaky, narrow, spread, relay, stubborn, limited)}
        self.topic = app.topic("news", str)
        app.entity(Workflow, self.jobs)
