"""Run short programs in forks of an interpreter that has already imported Tenure.

Imports are most of the cost of such a program. A fork can hide a missing import, so the full run does not fork.
"""

from __future__ import annotations

import atexit
import gc
import importlib
import json
import os
import runpy
import signal
import sys
import threading
from functools import cache
from pathlib import Path
from subprocess import PIPE
from tempfile import TemporaryDirectory

from tests._scale import FULL
from tests._subprocess import TIMEOUT, collect, environment, start

_PRELOADED = ("lifecycle", "leases", "transport.link", "actors", "actors.entities", "actors.mq", "actors.node")
_ENVIRONMENT = environment()
_lock = threading.Lock()


def python(*arguments: str | Path, cwd: Path) -> tuple[int, str, str]:
    """Run `python -W error ARGUMENTS` to completion, and return its exit status, stdout and stderr.

    A script or `-m MODULE` runs in a fork. Other options, such as `-c`, always get a fresh interpreter.
    """
    words, variables = list(map(str, arguments)), environment()
    has_options = words[0].startswith("-") and words[0] != "-m"
    if FULL or has_options or _read_at_startup(variables) != _read_at_startup(_ENVIRONMENT):
        return collect(start(*arguments, cwd=cwd))
    with _lock, TemporaryDirectory() as place:
        server, output, errors = _server(), Path(place, "stdout"), Path(place, "stderr")
        print(json.dumps([words, str(cwd), variables, str(output), str(errors)]), file=server.stdin, flush=True)
        status = server.stdout.readline()
        assert status, f"the fork server has ended: {collect(server)}"
        assert int(status) != -signal.SIGALRM, f"the process did not finish within {TIMEOUT} s:\n{errors.read_text()}"
        return int(status), output.read_text(), errors.read_text()


def _read_at_startup(variables):
    return {name: value for name, value in variables.items() if name.startswith(("PYTHON", "LC_", "LANG", "TZ"))}


@cache
def _server():
    server = start("-m", __name__, stdin=PIPE, env=_ENVIRONMENT)
    atexit.register(server.communicate)
    return server


def _serve():
    """Fork for each request until stdin ends, and print the exit status. Only a child returns, with its request."""
    for name in _PRELOADED:
        package = importlib.import_module(name)
        for exported in package.__all__:  # The packages import their modules lazily.
            getattr(package, exported)
    gc.freeze()  # Otherwise each child's garbage collector copies every page.
    for line in sys.stdin:
        child = os.fork()
        if not child:
            return json.loads(line)
        print(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]), flush=True)
    sys.exit()


def _run(words, cwd, variables, output, errors):
    signal.alarm(int(TIMEOUT))
    for descriptor, path in enumerate((os.devnull, output, errors)):
        with open(path, "wb" if descriptor else "rb") as file:
            os.dup2(file.fileno(), descriptor)
    os.chdir(cwd)
    os.environ.clear()
    os.environ.update(variables)
    if words[0] == "-m":
        sys.path[0], sys.argv = cwd, words[1:]
        runpy.run_module(words[1], run_name="__main__", alter_sys=True)
    else:
        sys.path[0], sys.argv = str(Path(words[0]).resolve().parent), words
        runpy.run_path(words[0], run_name="__main__")


if __name__ == "__main__":
    _run(*_serve())
