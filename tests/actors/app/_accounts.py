"""An app whose entities enqueue jobs and publish, for the tests of `JobEnded`, topics and blocking calls."""

from dataclasses import dataclass, field
from types import SimpleNamespace

import trio

from actors import Backoff, Request, handles
from actors.app import App, JobEnded, current_job
from actors.entities import Entity
from tests._polling import until
from tests._subprocess import TIMEOUT


@dataclass
class Start(Request[list[str]]):
    job: str
    actions: list[str]
    delay: float = 0.0
    lock: str | None = None


@dataclass
class Ends(Request[list[JobEnded]]):
    pass


@dataclass
class Line:
    number: int
    text: str = ""


@dataclass
class Add(Request[int]):
    """Count to `count` more, and publish each number."""

    count: int = 1
    text: str = ""
    key: str | None = None
    sleep: float = 0.0
    fails: bool = False


@dataclass
class Echo(Request[bytes]):
    data: bytes


@dataclass
class AccountState:
    total: int = 0
    ends: list[JobEnded] = field(default_factory=list)


def accounts(url, **options):
    """Return a new `App` with its parts. Two of them on one store behave like two processes."""
    app = App("bank", url, **options)
    made = SimpleNamespace(app=app, lines=app.topic("lines", Line), started=[], turns=[], kill=None)

    async def act(action):
        made.started.append(current_job().id)
        if action == "fail" or (action == "flaky" and current_job().attempt == 1):
            raise ValueError("declined: é \0 \ud800 \\ '")
        if action == "kill":
            made.kill()
        if action in ("hang", "kill"):
            await trio.sleep_forever()

    @app.job(name="überweisung", retries=1, backoff=Backoff(0.01, max=0.01), keep_result=60)
    async def pay(action: str) -> Line:
        await act(action)
        return Line(7, "x" * 999_900 if action == "large" else action)

    @app.job(retries=0)
    async def mail(action: str) -> None:
        await act(action)

    @app.entity
    class Account(Entity[Start | Ends | Add | Echo | JobEnded, AccountState]):
        stored_name = "Konto / é"

        @handles(Start)
        def start(self, msg):
            job = getattr(made, msg.job).options(delay=msg.delay, lock=msg.lock)
            return [self.enqueue(job, action) for action in msg.actions]

        @handles(JobEnded)
        def ended(self, msg):
            if msg.name == pay.name and msg.state == "succeeded" and len(text := msg.result(pay).text) > 1000:
                self.state.total = len(text)
            else:
                self.state.ends.append(msg)

        @handles(Ends)
        def ends(self, msg):
            return self.state.ends

        @handles(Add)
        async def add(self, msg):
            made.turns.append(msg)
            for _ in range(msg.count):
                self.state.total += 1
                self.publish(made.lines, Line(self.state.total, msg.text), key=msg.key)
            await trio.sleep(msg.sleep)
            if msg.fails:
                raise KeyError("planned")
            return self.state.total

        @handles(Echo)
        def echo(self, msg):
            return msg.data

    made.pay, made.mail, made.Account, made.ref = pay, mail, Account, lambda key="a": app.ref(Account, key)
    return made


async def eventually(read, accepts=bool, within=TIMEOUT):
    """Return the first result of `await read()` that is accepted."""
    return await until(read, within, accepts=accepts)


async def ends_of(ref, count):
    return await eventually(lambda: ref.ask(Ends()), lambda found: len(found) >= count)
