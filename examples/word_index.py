"""Stream text files through a pool of processes into a batched writer, which stores their word counts in SQLite.

`python -m examples.word_index [FOLDER] [--database FILE]`

A file is saved whole or not at all, and replaces its earlier counts, so you can repeat an interrupted run. Each file
that is skipped is named, and makes the exit status 1.
"""

import argparse
import io
import os
import re
import sqlite3
import sys
import unicodedata
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

import trio
from rich.progress import Progress

import actors
from actors import Actor, ActorCrashed, Mailbox, System, batched, keep_restarting, method
from actors.node import in_process

SUFFIXES = (".txt", ".md", ".py")
PART_SIZE = 1_000_000
"""The characters that a process counts before it reports. This is also the limit for one line."""
ATTEMPTS = 3
SCHEMA = """
CREATE TABLE IF NOT EXISTS files (path TEXT PRIMARY KEY, words INTEGER NOT NULL);
CREATE TABLE IF NOT EXISTS words (path TEXT, word TEXT, count INTEGER NOT NULL, PRIMARY KEY (path, word)) WITHOUT ROWID;
"""


@dataclass
class Part:
    words: Counter[str]
    position: int
    """The bytes of the file that have been read."""


@dataclass
class Document:
    path: str
    words: Counter[str]


@dataclass
class Tally:
    found: int = 0
    saved: int = 0
    skipped: int = 0

    def skip(self, path: Path, reason: object) -> None:
        self.skipped += 1
        print(f"skipped {str(path)!r}: {reason}", file=sys.stderr)


class Reader(Actor):
    """Counts words. It may block, because it has its own process."""

    @method(raises=(OSError, ValueError), ahead=2)  # A bad file does not crash the process.
    async def read(self, path: Path) -> AsyncIterator[Part]:
        try:
            with path.open("rb") as data, io.TextIOWrapper(data, "utf-8-sig") as file:
                while text := file.read(PART_SIZE):
                    rest_of_line = file.readline(PART_SIZE)
                    if len(rest_of_line) == PART_SIZE:
                        raise ValueError(f"it has a line of more than {PART_SIZE:,} characters")
                    text = unicodedata.normalize("NFC", text + rest_of_line).casefold()
                    if "\0" in text:
                        raise UnicodeError  # Binary data and UTF-16 can be valid UTF-8.
                    yield Part(Counter(re.findall(r"\w+", text)), data.tell())  # noqa: ASYNC119
        except UnicodeError:
            raise ValueError("it is not UTF-8 text. Save it as UTF-8.") from None


class Writer(Actor):
    """Saves many files in one transaction. It has no supervisor, so an error of the database ends the program."""

    mailbox = Mailbox(200)  # When it is full, the readers wait. A shutdown still writes all of it.

    def __init__(self, database: sqlite3.Connection, tally: Tally) -> None:
        self.database = database
        self.tally = tally

    @batched(100, linger=0.1)
    async def save(self, documents: list[Document]) -> None:
        await trio.to_thread.run_sync(self.write, documents)
        self.tally.saved += len(documents)

    def write(self, documents: list[Document]) -> None:
        with self.database as transaction:
            for each in documents:
                transaction.execute("REPLACE INTO files VALUES (?, ?)", (each.path, each.words.total()))
                transaction.execute("DELETE FROM words WHERE path = ?", (each.path,))
                rows = ((each.path, word, count) for word, count in each.words.items())
                transaction.executemany("INSERT INTO words VALUES (?, ?, ?)", rows)


def find_files(folder: Path, tally: Tally) -> dict[Path, int]:
    """Return the size of each text file under `folder`."""
    sizes: dict[Path, int] = {}
    for parent, _, names in folder.walk(on_error=lambda error: tally.skip(Path(error.filename), error.strerror)):
        for path in (parent / name for name in sorted(names) if name.lower().endswith(SUFFIXES)):
            tally.found += 1
            try:
                str(path).encode()  # A name that SQLite cannot store would fail the other files of its batch.
                if not path.is_file():
                    raise OSError("it is not a regular file")
                sizes[path] = path.stat().st_size
            except (OSError, UnicodeError) as error:
                tally.skip(path, error)
    return sizes


async def main(system: System, sizes: dict[Path, int], database: sqlite3.Connection, tally: Tally) -> None:
    async def count_words(path: Path) -> Counter[str]:
        words, position = Counter[str](), 0
        try:
            async with readers.stream(Reader.read(path)) as parts:
                async for part in parts:
                    words.update(part.words)
                    progress.advance(bar, part.position - position)
                    position = part.position
        finally:
            progress.advance(bar, -position)  # Another attempt begins at the start.
        return words

    async def index(path: Path) -> None:
        for _ in range(ATTEMPTS):
            try:
                words = await count_words(path)
            except ActorCrashed:
                print(f"the process that was reading {str(path)!r} has died", file=sys.stderr)
                continue
            except (OSError, ValueError) as error:
                tally.skip(path, error)
            else:
                await writer.send(Writer.save(Document(str(path), words)))
            break
        else:
            tally.skip(path, f"its process has died {ATTEMPTS} times")
        progress.advance(bar, sizes[path])

    writer = await system.spawn(Writer, database, tally, name="writer")
    size = min(os.process_cpu_count() or 1, 8)
    readers = await system.pool(in_process(Reader), size=size, strategy=keep_restarting(), name="readers")
    print(f"reading {len(sizes)} files in {size} processes", flush=True)
    with Progress() as progress:
        bar = progress.add_task("Indexing", total=sum(sizes.values()))
        await readers.for_each(index, sizes)
    await system.wait_idle()


def run() -> int:
    parser = argparse.ArgumentParser(prog="python -m examples.word_index", description="Count the words of text files.")
    suffixes = ", ".join(SUFFIXES)
    parser.add_argument("folder", type=Path, nargs="?", default=Path(__file__).parent, help=f"searched for {suffixes}")
    parser.add_argument("--database", type=Path, default="words.db")
    options = parser.parse_args()
    if not options.folder.is_dir():
        parser.error(f"{options.folder} is not a folder")
    tally = Tally()
    try:
        with closing(sqlite3.connect(options.database, check_same_thread=False)) as database:
            database.executescript(SCHEMA)
            actors.run(main, find_files(options.folder.resolve(), tally), database, tally)
    except* sqlite3.Error as errors:  # That of the writer arrives in a group.
        sys.exit(f"cannot write {options.database}: {errors.exceptions[0]}")
    except* KeyboardInterrupt:
        sys.exit(130)  # the usual status after Ctrl-C, without a traceback
    finally:
        print(f"saved {tally.saved} of {tally.found} files in {options.database}")
    return 1 if tally.skipped else 0


if __name__ == "__main__":  # The child processes import this script.
    sys.exit(run())
