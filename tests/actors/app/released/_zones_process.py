"""A process that stores or handles datetimes with a zone. It runs on this version and on the last release.

Its arguments are the store's URL, the path of a state file, and "write" or "serve". It prints each datetime that
it gets and each error as JSON, and EOF stops it.
"""

import json
import logging
import sys
from dataclasses import dataclass, field
from datetime import datetime
from math import inf
from zoneinfo import ZoneInfo

import trio
from pydantic import BaseModel

from actors import Call, Child, method, one_for_one, open_system
from actors.app import App
from actors.entities import Entity
from actors.metadata_io import open_state_file
from actors.mq import ChannelWorker, open_channels

AT = datetime(2026, 10, 25, 2, 30, fold=1, tzinfo=ZoneInfo("Europe/Berlin"))

app = App("shop")


def report(**event):
    print(json.dumps(event), flush=True)


def got(place, at):
    report(got=[place, repr(at)])


class ReportLogs(logging.Handler):
    def emit(self, record):
        report(logged=self.format(record))


class Booking(BaseModel):
    at: datetime | str = ""


@dataclass
class Visits:
    times: list[datetime] = field(default_factory=list)


@app.job(retries=0)
async def plain_job(at: datetime):
    got("plain_job", at)


@app.job(retries=0)
async def model_job(booking: Booking):
    got("model_job", booking.at)


@app.entity
class Room(Entity[Call["Room"], Visits]):
    @method
    def book(self) -> None:
        self.state.times.append(AT)

    @method
    def read(self) -> list[datetime]:
        return self.state.times


@app.entity
class Alarm(Entity[Call["Alarm"], int]):
    @method
    def set(self) -> None:
        self.remind("ring", Alarm.ring(AT), after=0.2, every=0.2)

    @method
    def ring(self, at: datetime) -> None:
        got("reminder", at)


async def handle(message):
    got("channel", message.decode(Visits).times[0])


async def write(url, path):
    async with app.open(store=url, jobs="none"), open_channels(url) as client, open_state_file(path, Visits) as file:
        await plain_job.enqueue(AT)
        await model_job.enqueue(Booking(at=AT))
        async with client.producer("visits", retention=inf) as producer:
            await producer.put(Visits([AT]))
        file.value.times.append(AT)
        await file.save()
        await app.ref(Room, "a").ask(Room.book())
        await app.ref(Alarm, "a").ask(Alarm.set())


async def serve(url, path):
    async with app.open(store=url), open_system() as system:
        client = await system.enter(open_channels(url))
        worker = ChannelWorker(client, "visits", handle, max_deliveries=1, retention=inf)
        await system.supervise(one_for_one(), Child(worker))
        got("state", *await app.ref(Room, "a").ask(Room.read()))
        async with open_state_file(path, Visits) as file:
            got("file", *file.value.times)
        await trio.to_thread.run_sync(sys.stdin.read)


if __name__ == "__main__":
    logging.getLogger().addHandler(ReportLogs(logging.WARNING))
    trio.run({"write": write, "serve": serve}[sys.argv[3]], *sys.argv[1:3])
