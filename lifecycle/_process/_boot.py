"""The entry script of every child process: tie its life to its parent's, make it like the parent, and run its program.

This script and the program are run by their file paths and import only the standard library, so a child that does not
need Tenure starts quickly. The arguments are the parent's release, the program's path, and the inherited descriptors.
The first of those is a pipe with one line of JSON, and the second is the lifeline, which the parent only keeps open.
"""

import faulthandler
import fcntl
import json
import os
import select
import signal
import sys
from importlib import import_module
from importlib.machinery import ModuleSpec, SourceFileLoader
from importlib.util import module_from_spec

RELEASE = "0.11.0"
"""The version in `pyproject.toml`. An upgrade can replace this file under a running parent, which passes its own."""

_tenure_parent_script = None
"""The result of `main_script` in the parent. This module stays `__main__` until the program imports that script."""


def main(release: str, program_path: str, *descriptors: str) -> None:
    """Call the `main` function of the program, with the arguments that the parent sends."""
    global _tenure_parent_script
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGUSR1):
        signal.signal(number, _ignore_signal)  # Terminals and service managers signal every process.
    if release != RELEASE:  # The parent's pickles name private classes and functions, which may have changed.
        sys.exit(
            f"Cannot start a child process: Tenure {RELEASE} was installed while the program was running."
            " Restart the program."
        )
    setup_fd, lifeline, *_ = inherited = [int(fd) for fd in descriptors]
    for fd in inherited:
        os.set_inheritable(fd, False)  # A subprocess that held one would hide the death of this process.
    end_with(lifeline)
    if sys.stderr is not None:  # pyright: ignore[reportUnnecessaryComparison]  # The parent may have closed it.
        faulthandler.enable()  # The parent learns only the number of a fatal signal.
    loader = SourceFileLoader("tenure_program", program_path)
    loader.exec_module(program := module_from_spec(ModuleSpec(loader.name, loader)))
    with open(setup_fd, "rb") as pipe:
        line = pipe.readline()
    if not line.endswith(b"\n"):
        return  # The parent has exited.
    setup = json.loads(line)
    sys.path[:], sys.argv[:] = setup["path"], setup["argv"]
    _tenure_parent_script = setup["script"]
    if (tracker := setup["resource_tracker"]) is not None:
        # A tracker of the child's own would delete each `SharedMemory` that the child has opened when the child exits.
        vars(import_module("multiprocessing.resource_tracker"))["_resource_tracker"]._fd = tracker
    program.main(*setup["arguments"])


def _ignore_signal(number: int, frame: object) -> None:
    """Do nothing; the parent controls shutdown. Unlike `SIG_IGN`, a handler is not inherited by subprocesses."""


def end_with(lifeline: int) -> None:
    """Arrange for this process group to be killed when the other end of `lifeline` closes.

    On Linux the kernel sends the signal, so it works during a call that holds the GIL. `PR_SET_PDEATHSIG` is unsuitable
    because it fires when the parent's spawning thread exits. On other systems a shell watches the pipe.
    """
    if hasattr(fcntl, "F_SETSIG"):
        fcntl.fcntl(lifeline, fcntl.F_SETOWN, -os.getpgrp())
        fcntl.fcntl(lifeline, fcntl.F_SETSIG, signal.SIGKILL)
        fcntl.fcntl(lifeline, fcntl.F_SETFL, fcntl.fcntl(lifeline, fcntl.F_GETFL) | os.O_ASYNC)
        poll = select.poll()  # select() fails for descriptors above 1023.
        poll.register(lifeline, select.POLLIN)
        if poll.poll(0):  # The parent has already exited.
            os.killpg(0, signal.SIGKILL)
    else:
        stdin = [(os.POSIX_SPAWN_DUP2, lifeline, 0)]
        script = "trap '' INT TERM HUP; read line; kill -s KILL 0"  # The child may outlive these signals.
        os.posix_spawn("/bin/sh", ["sh", "-c", script], {}, file_actions=stdin)


if __name__ == "__main__":
    main(*sys.argv[1:])
