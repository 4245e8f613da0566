"""Child processes and direct access to the database file."""

import shutil
import sqlite3
import subprocess
import sys
from contextlib import asynccontextmanager, closing, contextmanager
from pathlib import Path

import trio

from tests._missing import skip_or_fail

CHILD = (sys.executable, str(Path(__file__).with_name("_child.py")))


def sql(path, statement):
    with closing(sqlite3.connect(path, isolation_level=None)) as connection:
        return connection.execute(statement).fetchall()


def restore_from_dump(tool, source, target):
    if tool == "iterdump":
        with closing(sqlite3.connect(source)) as old, closing(sqlite3.connect(target)) as new:
            # Older versions of SQLite quote infinity as a word that they cannot read.
            new.executescript("\n".join(old.iterdump()).replace(",Inf,", ",9e999,"))
    elif shutil.which("sqlite3"):
        subprocess.run(["sqlite3", target], input=subprocess.check_output(["sqlite3", source, ".dump"]), check=True)
    else:
        skip_or_fail("the sqlite3 shell is not installed")


@contextmanager
def write_lock(path):
    with closing(sqlite3.connect(path, isolation_level=None)) as connection:
        connection.execute("BEGIN IMMEDIATE")
        yield


@asynccontextmanager
async def child(*arguments):
    """Run a function of _child.py, and kill it at the end of the block."""
    process = await trio.lowlevel.open_process([*CHILD, *arguments], stdout=subprocess.PIPE)
    async with process.stdout:
        try:
            yield process
        finally:
            process.kill()
            with trio.CancelScope(shield=True):
                await process.wait()


async def read_lines(process, count):
    output = b""
    while output.count(b"\n") < count:
        data = await process.stdout.receive_some()
        assert data, "the child exited early"
        output += data
    return output
