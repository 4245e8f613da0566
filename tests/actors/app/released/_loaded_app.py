"""An app with every kind of work and default settings, which runs on this version and on the last release.

Workers run it with `tenure run`. As a script, it is a producer, whose arguments are its kind and its first number.
A `web` producer runs the app without serving jobs, and a `script` makes blocking calls without running it. Either
submits one piece of each kind of work for every second number, until SIGTERM. With the argument `read`, the script
prints the states of the entities instead, and with `cards` it prints those of the cards whose numbers follow.

The `web` producer also puts its numbers into a channel. With the argument `archive`, the script adds them to a state
file.

Processes print the ledger as JSON. A turn can be rolled back, so entities keep their part of it in their state.
"""

import json
import os
import signal
import sys
import time
from dataclasses import dataclass, field
from datetime import date
from itertools import count, takewhile

import trio

from actors import Request, handles
from actors.app import App, JobEnded, Retry, current_job
from actors.entities import Entity
from actors.metadata_io import open_state_file
from actors.mq import open_channels

ACCOUNTS = 7
STORE = os.environ.get("TENURE_STORE")
STEPS = ("placed", "reminded", "charged")

app = App("bank")


def report(**event):
    os.write(1, f"{json.dumps(event)}\n".encode())  # One write, because threads report too.


@app.job
def plain(number: int):
    time.sleep(0.1)
    report(ran=current_job().id)


@app.job
async def flaky(number: int):
    if current_job().attempt == 1:
        raise Retry(after=1)
    report(ran=current_job().id)


@app.job
async def locked(number: int):
    began = time.monotonic()
    await trio.sleep(0.02)
    report(ran=current_job().id, locked=[number, began, time.monotonic()])


@app.job
async def charge(number: int) -> int:
    await trio.sleep(0.05)
    report(charged=number)
    return number


@app.cron("* * * * * *")
async def tick():
    await trio.sleep(0.3)
    report(tick=current_job().scheduled_at.timestamp())


@dataclass
class Place(Request[int]):
    number: int


@dataclass
class Due:
    number: int


@dataclass
class Read(Request[list[str]]):
    pass


@app.entity
class Account(Entity[Place | Due | JobEnded | Read, list[str]]):
    @handles(Place)
    def place(self, msg):
        self.state.append(f"placed {msg.number}")
        self.enqueue(charge, msg.number)
        self.remind(f"due {msg.number}", Due(msg.number), after=1)
        return len(self.state)

    @handles(Due)
    def due(self, msg):
        self.state.append(f"reminded {msg.number}")

    @handles(JobEnded)
    def ended(self, msg):
        self.state.append(f"charged {msg.result(charge)}")

    @handles(Read)
    def read(self, msg):
        return self.state


@dataclass
class CardState:
    """Generated defaults. The process ID is like a date that differs between hosts, so it shows a lost state."""

    issued: date = field(default_factory=date.today)
    issuer: int = field(default_factory=os.getpid)
    uses: int = 0


@dataclass
class Use(Request[tuple[str, int, int]]):
    times: int


@app.entity
class Card(Entity[Use, CardState]):
    @handles(Use)
    def use(self, msg):
        self.state.uses += msg.times
        return self.state.issued.isoformat(), self.state.issuer, self.state.uses


def card_requests(number):
    """Yield a request that only reads a new card, and for every third number, one that changes an earlier card."""
    yield number, Use(0)
    if number >= 10 and number % 3 == 0:
        yield number - 10, Use(1)


def calls(number):
    return {
        "plain": plain,
        "delayed": plain.options(delay=1.5),
        "retrying": flaky,
        "unique": plain.options(unique=number // 8, delay=0.5),
        "locked": locked.options(lock=number % 2),
    }


def requests(number):
    """Yield a new request, and repeat an earlier one, which may be that of the previous producer."""
    for each in (number, number - 10):
        if each >= 0:
            yield each, app.ref(Account, str(each % ACCOUNTS))


async def web(numbers):
    async with app.open(jobs="none"), open_channels(STORE) as client, client.producer("receipts") as receipts:
        for number in numbers:
            await receipts.put(number)
            report(put=number)
            for kind, call in calls(number).items():
                report(accepted=await call.enqueue(number), kind=kind)
            for each, account in requests(number):
                report(reply=[each, await account.ask(Place(each), request_id=f"place {each}")])
            for each, use in card_requests(number):
                report(card=[each, await app.ref(Card, str(each)).ask(use)])
            report(submitted=number)
            await trio.sleep(0.2)


def script(numbers):
    for number in numbers:
        for kind, call in calls(number).items():
            report(accepted=call.enqueue_sync(number), kind=kind)
        for each, account in requests(number):
            report(reply=[each, account.ask_sync(Place(each), request_id=f"place {each}")])
        for each, use in card_requests(number):
            report(card=[each, app.ref(Card, str(each)).ask_sync(use)])
        report(submitted=number)
        time.sleep(0.2)


@dataclass
class Archive:
    numbers: list[int] = field(default_factory=list)


async def archive(rounds):
    async with (
        open_state_file("archive", Archive) as state,
        open_channels(STORE) as client,
        client.consumer("receipts") as receipts,
    ):
        report(restored=state.value.numbers)
        for _ in rounds:
            with trio.move_on_after(0.2) as idle:
                message = await receipts.get()
            if not idle.cancelled_caught:
                state.value.numbers.append(message.payload)
                await state.save()
                await message.ack()
                report(archived=message.payload)


def until_sigterm(first):
    """Return an iterator of every second number, which ends at SIGTERM."""
    signals = []
    signal.signal(signal.SIGTERM, lambda *_: signals.append(True))
    return takewhile(lambda _: not signals, count(first, 2))


if __name__ == "__main__":
    if sys.argv[1] == "web":
        trio.run(web, until_sigterm(int(sys.argv[2])))
    elif sys.argv[1] == "script":
        script(until_sigterm(int(sys.argv[2])))
    elif sys.argv[1] == "archive":
        trio.run(archive, until_sigterm(0))
    elif sys.argv[1] == "cards":
        report(cards={key: app.ref(Card, key).ask_sync(Use(0)) for key in sys.argv[2:]})
    else:
        report(steps=[step for key in range(ACCOUNTS) for step in app.ref(Account, str(key)).ask_sync(Read())])
