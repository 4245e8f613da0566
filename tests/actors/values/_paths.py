"""Store or load paths in a job, an entity and a channel, with any release: `_paths.py COMMAND [register]`."""

import sys
from dataclasses import dataclass, field
from pathlib import Path
from typing import Generic, TypeVar

import trio

from actors import Call, method, open_system
from actors.app import App
from actors.entities import Entity, open_entities
from actors.mq import open_channels
from transport.wire import register_type

if "register" in sys.argv:
    register_type(Path, str)

T = TypeVar("T")
app = App("files", "sqlite:jobs.db")
done = trio.Event()


@dataclass
class Files:
    one: Path | None = None
    either: list[Path | str] = field(default_factory=list)
    sizes: dict[Path, int] = field(default_factory=dict)


@dataclass
class Batch(Generic[T]):
    items: list[T]


FILE = Path("a/b")
FILES = Files(FILE, [FILE, "a/b"], {FILE: 1})


class Folder(Entity[Call["Folder"], Files]):
    @method
    def swap(self, files: Files) -> Files:
        old, self.state = self.state, files
        return old


@app.job(retries=0)
async def convert(file: Path, files: Files) -> None:
    print("job", (file, files) == (FILE, FILES))
    done.set()


async def main(command: str) -> None:
    async with open_system() as system, open_entities(system, Folder, store="sqlite:entities.db") as entities:
        print("entity", await entities.ref(Folder, "a").ask(Folder.swap(FILES)) == FILES)
    async with open_channels("sqlite:channels.db") as kv:
        if command == "store":
            async with kv.producer("files", retention=3600) as producer, app.open(jobs=[]):
                await producer.put(Batch([FILE, FILES.either[1]]))
                await convert.enqueue(FILE, FILES)
        else:
            async with kv.consumer("files", retention=3600) as consumer:
                print("channel", (await consumer.get()).decode(Batch[Path | str]) == Batch(FILES.either))
            async with app.open():
                await done.wait()


trio.run(main, sys.argv[1])
