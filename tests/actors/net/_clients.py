"""Connections and clients that the tests of `actors.net` share."""

import trio
import trio.testing

from actors import handles
from actors.net import Connection


class Echo(Connection[bytes]):
    """Answers each line, and writes what it is told. Adds its ref to `refs`."""

    def __init__(self, refs=None):
        self.refs = [] if refs is None else refs

    async def started(self):
        self.refs.append(self.context.ref)

    async def received(self, line):
        await self.write(line + b"\n")

    @handles(bytes)
    async def push(self, data):
        await self.write(data)


class Recorder(Echo):
    """Takes `seconds` for each line, adds it to `lines`, and answers it."""

    def __init__(self, lines, seconds=0, refs=None):
        super().__init__(refs)
        self.lines = lines
        self.seconds = seconds

    async def received(self, line):
        await trio.sleep(self.seconds)
        self.lines.append(line)
        await super().received(line)


def connect(server):
    """Return a client whose buffers are unlimited."""
    client, accepted = trio.testing.memory_stream_pair()
    server.attach(accepted)
    return client


def connect_unbuffered(server):
    """Return a client that blocks the server's sends until it reads."""
    client, accepted = trio.testing.lockstep_stream_pair()
    server.attach(accepted)
    return client


async def read_all(stream):
    """Raises `BrokenResourceError` at a reset, or if TLS ends without a close_notify."""
    return b"".join([data async for data in stream])


async def expect(stream, wanted):
    found = bytearray()
    while len(found) < len(wanted) and (data := await stream.receive_some(len(wanted) - len(found))):
        found += data
    assert found == wanted


async def assert_served(stream):
    await stream.send_all(b"hello\n")
    await expect(stream, b"hello\n")


def warnings_of(caplog):
    return [record.getMessage() for record in caplog.records if record.levelname == "WARNING"]
