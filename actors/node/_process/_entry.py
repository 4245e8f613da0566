"""The program of an actor's process, which imports Tenure and runs `_main`. It is run by its file path."""

import atexit
import gc
from contextlib import suppress

lazy from actors.node._process._main import Setup


def main(link: int, log: int, setup: Setup) -> None:
    """Run until the actor has stopped. `link` and `log` are the descriptors of sockets to the parent."""
    set_process_name(setup["name"])
    # What this import creates lives as long as the process, so collections would only slow the start.
    gc.disable()
    from actors.node._process._main import run  # noqa: PLC0415 (while collections are off)

    gc.freeze()
    atexit.register(_prepare_exit)
    gc.enable()
    run(link, log, setup)


def _prepare_exit() -> None:
    """Frozen objects would keep the application's globals alive at the exit, so its open files would not be flushed."""
    gc.unfreeze()
    # Unfreezing reorders the objects, and the last collection could then close a file before flushing its buffer.
    # Python's own collection at this point restores their order, but not if the application has disabled it.
    if not gc.isenabled():
        gc.collect()


def set_process_name(name: str) -> None:
    """Set the name that `ps` and `top` show on Linux."""
    with suppress(OSError), open("/proc/self/comm", "wb") as file:
        file.write(name.encode()[:15])
