"""A pipeline of two actors: a parser passes rows to a writer, which writes them in batches.

    python -m examples.pipeline

One line is invalid, and the database is down at first, but no valid row is lost. At Ctrl-C, the pipeline takes no more
lines, and writes those that it has accepted.
"""

import sys

import trio

import actors
from actors import Actor, Call, Child, Mailbox, Ref, System, batched, method, one_for_one

LINES = ("1", "2", "oops", "3", "4", "5", "6", "7", "8", "9", "10")
BATCH_SIZE = 3
MAX_DELAY = 0.5
"""Seconds that a row waits for its batch to fill."""


class Database:
    """Stands in for a database that refuses the first two connections."""

    def __init__(self) -> None:
        self.attempts = 0

    async def insert(self, rows: list[int]) -> None:
        await trio.sleep(0.05)
        self.attempts += 1
        if self.attempts <= 2:
            raise ConnectionError("connection refused")
        print("wrote", rows)


class Writer(Actor):
    def __init__(self, database: Database) -> None:
        self.database = database

    @batched(BATCH_SIZE, linger=MAX_DELAY)
    async def add(self, rows: list[int]) -> None:
        """Retry instead of raising, which would lose the rows."""
        while True:
            try:
                with trio.fail_after(5):
                    return await self.database.insert(rows)
            except (OSError, trio.TooSlowError) as error:
                print(f"cannot write {rows}, retrying: {error!r}")
                await trio.sleep(0.1)


class Parser(Actor):
    def __init__(self, writer: Ref[Call[Writer]]) -> None:
        self.writer = writer

    @method
    async def parse(self, line: str) -> None:
        try:
            row = int(line)
        except ValueError:
            print(f"skipped the invalid line {line!r}")
        else:
            await self.writer.send(Writer.add(row))


async def main(system: System) -> None:
    # `send` waits while a mailbox is full, so a slow database pauses the earlier stages (backpressure).
    writers = await system.supervise(one_for_one(), name="writers")
    writer = await writers.start(Child(Writer, Database(), name="writer", mailbox=Mailbox(2)))
    parsers = await system.supervise(one_for_one(), name="parsers")
    parser = await parsers.start(Child(Parser, writer, name="parser", mailbox=Mailbox(2)))
    for line in LINES:
        await parser.send(Parser.parse(line))
    await system.wait_idle()


if __name__ == "__main__":
    try:
        actors.run(main)
    except KeyboardInterrupt:
        sys.exit(130)  # the usual status after Ctrl-C, without a traceback
