"""What the process of an actor runs first: it learns where to find modules, and to end with the program.

Run by its path, since it must run before the package can be found. The first line that comes by the lifeline is JSON;
what it holds is in `Setup` of `_main`. Nothing more is written to it: it ends when the program does.
"""

from __future__ import annotations

import fcntl
import json
import os
import select
import signal
import sys


def main(link: int, lifeline: int) -> None:
    """Start, with the numbers of both files."""
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, _ignore_signal)  # a terminal or a service manager sends them to everybody
    setup = json.loads(_read_line(lifeline))
    end_with(lifeline)
    os.set_inheritable(link, False)
    os.set_inheritable(lifeline, False)
    sys.path[:] = setup.pop("path")
    _set_process_name(setup["name"])
    from actors.node._process._main import run

    run(link, setup)


def _set_process_name(name: str) -> None:
    """What `ps` and `top` show, on Linux."""
    try:
        with open("/proc/self/comm", "wb") as file:
            file.write(name.encode()[:15])
    except OSError:
        pass


def _ignore_signal(number: int, frame: object) -> None:
    """The program decides who ends. Not ignored, since that would be inherited by what this process starts."""


def _read_line(fd: int) -> bytes:
    found = bytearray()
    while not found.endswith(b"\n"):
        part = os.read(fd, 1)
        if not part:
            sys.exit(0)
        found += part
    return bytes(found)


def end_with(lifeline: int) -> None:
    """Be killed, with all that this process has started, when the other end of the pipe is closed.

    Linux does it by a signal, so that also a call which never lets another thread run ends. (Its signal for the death
    of a parent is about the thread that has started the process, which may end long before.) Elsewhere a shell waits.
    """
    if hasattr(fcntl, "F_SETSIG"):
        fcntl.fcntl(lifeline, fcntl.F_SETOWN, -os.getpgrp())
        fcntl.fcntl(lifeline, fcntl.F_SETSIG, signal.SIGKILL)
        fcntl.fcntl(lifeline, fcntl.F_SETFL, fcntl.fcntl(lifeline, fcntl.F_GETFL) | os.O_ASYNC)
        poll = select.poll()  # select() fails for descriptors above 1023.
        poll.register(lifeline, select.POLLIN)
        if poll.poll(0):  # it had ended before
            os.killpg(0, signal.SIGKILL)
    else:
        stdin = [(os.POSIX_SPAWN_DUP2, lifeline, 0)]
        script = "trap '' INT TERM HUP; read line; kill -s KILL 0"
        os.posix_spawn("/bin/sh", ["sh", "-c", script], {}, file_actions=stdin)


if __name__ == "__main__":
    main(int(sys.argv[1]), int(sys.argv[2]))
