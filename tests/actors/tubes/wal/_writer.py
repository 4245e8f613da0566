"""A subprocess that writes jobs to a log and prints each committed change until it is killed."""

import sys
import time
from pathlib import Path

import trio

from actors.tubes._datadir._ids import IdSequences
from actors.tubes._job_store._store import TubeStore
from actors.tubes._job_store._tube import ClientState
from actors.tubes._wal._open import open_log
from actors.tubes._wal._settings import LogLabel, LogSettings
from lifecycle import LocalFiles
from lifecycle._metadata import _writer as threads

LABEL = LogLabel(b"killed", 0)


def say(word: str, number: int) -> None:
    sys.stdout.write(f"{word} {number}\n")
    sys.stdout.flush()


async def main(directory: Path, policy: str) -> None:
    sync = "always" if policy == "always" else "never" if policy == "never" else 0.01
    settings = LogSettings(sync, 65_536, may_block=policy == "direct")
    log, saved = open_log(LocalFiles(), directory, LABEL, settings, now=trio.current_time(), wall=time.time())
    numbers = IdSequences()
    for _ in range(log.highest):
        numbers.job()
    store = TubeStore(numbers, log, now=trio.current_time())
    store.restore(saved)
    progress = trio.lowlevel.ParkingLot()
    log.on_commit = progress.unpark_all
    log.on_blocked = lambda seconds: say("direct", 0)

    async def durable() -> None:
        position = log.position
        log.end_batch()
        await trio.lowlevel.checkpoint()
        while log.durable < position:
            await progress.park()

    async def client(size: int) -> None:
        guest = ClientState(size)
        store.watch(guest, b"a")
        while True:
            for _ in range(3):
                assert await log.wait_for_space(size + 1)
                log.begin_batch()
                job = store.put(store.get_or_create(b"a"), 0, 0, 60, bytes(size))
                assert job is not None
                await durable()
                say("put", job.id)
            for _ in range(2):
                job = store.reserve(guest)
                if job is not None:
                    say("deleting", job.id)
                    log.begin_batch()
                    store.delete(guest, job.id)
                    await durable()
                    say("deleted", job.id)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(log.run, threads.in_a_thread, store.jobs)
        for number in range(8):
            nursery.start_soon(client, 50 * number)


if __name__ == "__main__":
    trio.run(main, Path(sys.argv[1]), sys.argv[2])
