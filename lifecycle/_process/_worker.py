"""The parent's side of a worker process, for process lanes and for the child processes of an app's jobs."""

import os
import pickle
from typing import Self

import trio

from lifecycle._util._blocking_marks import blocking_call

from . import _worker_main
from ._child_process import ChildProcess
from ._worker_main import BEGUN, HEADER
lazy from ._connections import Connections
lazy from ._log_settings import LogSettings


class ReplyTooLarge(Exception):
    """A reply of `size` bytes exceeds the limit."""

    def __init__(self, size: int) -> None:
        super().__init__(size)
        self.size = size


class RemoteTraceback(Exception):
    """The worker's traceback, attached as the `__cause__` of the re-raised exception."""

    location: str | None = None
    """The result of `application_line` in the worker, if it has sent that."""

    def __str__(self) -> str:
        return f"\n{self.args[0]}"


class Worker:
    """A child process that runs calls, and its pipes for requests and replies."""

    def __init__(
        self, process: ChildProcess, requests: trio.lowlevel.FdStream, replies: trio.lowlevel.FdStream
    ) -> None:
        self.process: ChildProcess = process
        self.is_new: bool = True
        """Whether the worker has had no request yet."""
        self.began: bool = False
        """Whether the worker acknowledged the latest call. If it died before that, the call did not run."""
        self.is_busy: bool = True
        """Whether the worker is starting or lent."""
        self.in_service: trio.CancelScope = trio.CancelScope()
        """Cancelling it makes the pool end the worker."""
        self._requests = requests
        self._replies = replies
        self._unsent = bytearray()
        self._received = bytearray()

    @classmethod
    async def start(cls, connections: Connections, logs: tuple[int, LogSettings] | None = None) -> Self:
        """Start a worker whose calls can use `connections`. Raises `OSError`. Cancellation leaves no process behind.

        With `logs`, it sends its log records to that descriptor as soon as it has imported `logging`.
        """
        requests, requests_fd = connections.pipe_to_child()
        replies, replies_fd = connections.pipe_from_child()
        process = await ChildProcess.start(_worker_main, (requests_fd, replies_fd, logs), connections)
        return cls(process, requests, replies)

    def submit(self, request: bytes) -> None:
        """Set the request that `reply` sends. The previous one must have had its reply."""
        self.is_new = self.began = False
        self._unsent += HEADER.pack(len(request))
        self._unsent += request

    async def wait_begun(self) -> None:
        """Send the request, and wait until the worker acknowledges it. See `reply`."""
        with blocking_call("boot"):
            await self._flush()
            await self._read(len(BEGUN))
        self.began = True

    async def reply(self, limit: int) -> bytes:
        """Send the request, and return its reply. After a cancellation, another call continues where it stopped.

        Raises `ReplyTooLarge`, or `trio.BrokenResourceError` if the worker died.
        """
        await self.wait_begun()
        with blocking_call("process"):
            await self._read(start := len(BEGUN) + HEADER.size)
            (size,) = HEADER.unpack_from(self._received, len(BEGUN))
            if size > limit:
                raise ReplyTooLarge(size)
            await self._read(start + size)
        received, self._received = self._received, bytearray()
        return bytes(memoryview(received)[start:])

    async def exit(self) -> None:
        """Let an idle worker exit normally, and wait for that. Raises `trio.BrokenResourceError` if it died."""
        self.submit(b"")
        await self._flush()
        with blocking_call("exit"):
            await self.process.wait()

    async def _flush(self) -> None:
        # A cancelled `send_all` would not tell how much it has sent.
        await trio.lowlevel.checkpoint_if_cancelled()
        while self._unsent:
            try:
                del self._unsent[: os.write(self._requests.fileno(), self._unsent)]
            except BlockingIOError:
                await trio.lowlevel.wait_writable(self._requests)
            except OSError as error:
                raise trio.BrokenResourceError("the worker closed its request pipe") from error

    async def _read(self, size: int) -> None:
        while len(self._received) < size:
            part = await self._replies.receive_some()
            if not part:
                raise trio.BrokenResourceError("the worker closed its reply pipe")
            self._received += part

    async def kill_and_wait(self) -> int | None:
        """Kill the process, wait for it to exit, and return its status. Shielded from cancellation."""
        status = await self.process.kill_and_wait()
        self._requests.close()
        self._replies.close()
        return status


def encode_call(module: str, qualname: str, args: tuple[object, ...]) -> bytes:
    """Return the request for a call of a function. Raises the errors of `pickle`."""
    return pickle.dumps((module, qualname, pickle.dumps(args, pickle.HIGHEST_PROTOCOL)), pickle.HIGHEST_PROTOCOL)
