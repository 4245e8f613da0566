"""Wake one Trio task from the worker thread, in one event loop pass less than `run_sync_soon` takes."""

from __future__ import annotations

import os
import weakref

import trio


class WakeupPipe:
    """A pipe for one waiter at a time. A wakeup for a cancelled waiter reaches the next one, which must wait again."""

    def __init__(self) -> None:
        self._reader, self._writer = os.pipe()
        for descriptor in self._reader, self._writer:
            os.set_blocking(descriptor, False)
            # A hung worker can outlive its store, and must not then write to a reused descriptor.
            weakref.finalize(self, os.close, descriptor).atexit = False

    def wake(self) -> None:
        """Wake the waiter. Thread-safe."""
        try:
            os.write(self._writer, b"\0")
        except BlockingIOError:  # A full pipe is already readable.
            pass

    async def wait(self) -> None:
        """Wait for a call of `wake`."""
        await trio.lowlevel.wait_readable(self._reader)
        os.read(self._reader, 256)
