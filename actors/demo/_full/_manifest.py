"""The manifest: the durable record of each file's checksum."""

import hashlib
import json
from pathlib import Path

import trio

from actors.demo._errors import FileError
from actors.demo._files import opened, reason_of
from lifecycle import MetadataReceipt
lazy from actors.mq import Message
lazy from lifecycle import MetadataWriter

UNREADABLE = "unreadable: "


async def checksum(root: Path, path: str) -> str:
    """Return a file's SHA-256 in hexadecimal, or `UNREADABLE` followed by the reason."""

    def read() -> str:
        digest = hashlib.sha256()
        with opened(root, path) as fd, open(fd, "rb", closefd=False) as file:
            while block := file.read(1 << 20):
                trio.from_thread.check_cancelled()
                digest.update(block)
        return digest.hexdigest()

    try:
        return await trio.to_thread.run_sync(read)
    except OSError as error:
        return UNREADABLE + reason_of(error)
    except FileError as error:
        return UNREADABLE + str(error)


class Manifest:
    """Checksums by path, which `writer` saves in `file`."""

    def __init__(self, writer: MetadataWriter, file: Path) -> None:
        self.writer = writer
        self.saved: dict[str, str] = {}
        self._received: dict[str, str] = {}
        self._file = file
        self._lock = trio.Lock()

    async def record(self, message: Message) -> None:
        """Add a worker's result, and return once it is durable. Concurrent calls share one fsync."""
        assert isinstance(message.payload, bytes)
        path, digest = json.loads(message.payload)
        self._received[path] = digest
        async with self._lock:
            if path not in self.saved:
                entries = dict(self._received)
                receipt = self.writer.submit_next("manifest", self._file, json.dumps(entries).encode())
                assert isinstance(receipt, MetadataReceipt), "the file has no other writer"
                await receipt.durable()
                self.saved = entries

    async def load(self) -> dict[str, str]:
        """Read the checksums back from disk."""
        found = await self.writer.load("manifest", self._file)
        return {} if found is None else json.loads(found.data)
