"""Start Python programs as forks of an interpreter that has already imported Tenure.

Imports are most of the cost of a short program. The server forks twice, and this process adopts the second fork, so
that it can signal and wait for the program as for any other child.

A fork cannot show what a program imports or what happens during its imports, and all forks share a hash seed.
`can_fork` excludes the programs that would get other modules or interpreter settings, and those whose text shows that
they depend on their imports.
"""

import atexit
import builtins
import ctypes
import gc
import importlib
import inspect
import json
import os
import runpy
import socket
import sys
import threading
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from subprocess import PIPE, Popen
from types import ModuleType

ROOT = Path(__file__).resolve().parent.parent

_PACKAGES = ("lifecycle", "leases", "transport.link", "actors")
_COMPONENTS = ("actors.app", "actors.entities", "actors.mq", "actors.node")
_COMMANDS = tuple(f"actors.cli._commands.{name}" for name in ("_entities_actions", "_jobs_actions", "_run"))
_DEPENDS_ON_IMPORTS = ("sys.modules", "sys.meta_path", "atexit", "gevent")
_OPTIONS = frozenset({"cwd", "env", "stdin", "stdout", "stderr"})
_PR_SET_CHILD_SUBREAPER = 36
_MAX_MESSAGE = 1 << 17
_lock = threading.Lock()


def _read_at_startup(variables):
    prefixes = "PYTHON", "LC_", "LANG", "TZ", "LD_", "COVERAGE_"
    return {name: value for name, value in variables.items() if name.startswith(prefixes) and name != "PYTHONPATH"}


_ENVIRONMENT = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}


def _split(arguments):
    """Return the `-W` options of a command line, and the rest."""
    words, count = list(map(str, arguments)), 0
    while words[count] == "-W":
        count += 2
    return tuple(words[:count]), words[count:]


def _search_path(words, cwd, variables):
    """Return what Python would put before the standard library in `sys.path`."""
    first = {"-c": "", "-m": os.path.realpath(cwd)}.get(words[0], str(Path(cwd, words[0]).resolve().parent))
    extra = variables["PYTHONPATH"].split(os.pathsep) if variables.get("PYTHONPATH") else []
    return [first, *(os.path.abspath(Path(cwd, each)) for each in extra)]


def can_fork(arguments, options, preload=()) -> bool:
    """Return whether `ForkedProcess` can stand in for a new interpreter with these arguments and `Popen` options."""
    flags, words = _split(arguments)
    cwd, variables = options["cwd"], options["env"]
    streams = [options.get(name) for name in ("stdin", "stdout", "stderr")]
    if (
        sys.platform != "linux"
        or not options.keys() <= _OPTIONS
        or any(isinstance(each, int) and each >= 0 and os.isatty(each) for each in streams)
        or not (words[0] in ("-c", "-m") or Path(cwd, words[0]).is_file())
        or _read_at_startup(variables) != _read_at_startup(_ENVIRONMENT)
    ):
        return False
    source = words[1] if words[0] in ("-c", "-m") else Path(cwd, words[0]).read_text(errors="replace")
    if any(word in source for word in _DEPENDS_ON_IMPORTS):
        return False
    folders = {Path(cwd, each).resolve() for each in _search_path(words, cwd, variables)} - {ROOT}
    names = {path.name.removesuffix(".py") for folder in folders for path in folder.glob("*")}
    with _lock:
        return names.isdisjoint(_server(flags, preload).modules)


class ForkedProcess(Popen):
    """A `Popen` for a command that `can_fork` accepts. Its server also imports the modules in `preload`."""

    def __init__(self, command, preload=(), **options):
        self._preload = preload
        super().__init__(command, **options)

    def _execute_child(self, *arguments):
        given = inspect.signature(super()._execute_child).bind(*arguments).arguments
        flags, words = _split(self.args[1:])
        ends = [given[name] for name in ("p2cread", "p2cwrite", "c2pread", "c2pwrite", "errread", "errwrite")]
        streams = [own if end == -1 else end for own, end in enumerate((ends[0], ends[3], ends[5]))]
        variables = {name: os.fspath(value) for name, value in given["env"].items()}
        request = [words, os.path.abspath(given["cwd"]), variables]
        with _lock:
            self.pid = _server(flags, self._preload).fork(request, streams)
        self._child_created = True
        self._close_pipe_fds(*ends)


class _Server:
    """The connection to a server, which ends when this process closes it."""

    def __init__(self, flags, preload):
        self._socket, other = socket.socketpair(type=socket.SOCK_SEQPACKET)
        with other:
            command = [sys.executable, *flags, "-m", __name__, str(other.fileno()), *preload]
            options = {"cwd": ROOT, "env": _ENVIRONMENT, "pass_fds": [other.fileno()]}
            # The programs inherit its `sys.stdin` and the others, which remember whether their files are seekable.
            self._process = Popen(command, stdin=PIPE, stdout=PIPE, stderr=PIPE, text=True, **options)
        atexit.register(self._process.communicate)
        atexit.register(self._socket.close)
        self.modules = {*self._receive(), "sitecustomize"}

    def _receive(self):
        reply = self._socket.recv(_MAX_MESSAGE)
        assert reply, f"the fork server has ended:\n{self._process.stderr.read()}"
        return json.loads(reply)

    def fork(self, request, streams):
        with _adopting_orphans():
            socket.send_fds(self._socket, [json.dumps(request).encode()], streams)
            pid = self._receive()
            self._receive()  # The first fork has ended.
        return pid


_server = cache(_Server)


@contextmanager
def _adopting_orphans():
    """Become the parent of descendants that lose theirs in the block. Later ones would remain as zombies."""
    prctl = ctypes.CDLL(None).prctl
    assert prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) == 0
    try:
        yield
    finally:
        prctl(_PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0)


def _serve(descriptor, *preload):
    """Fork for each request until the connection ends. Only a program returns, with its streams and its request."""
    for name in *_PACKAGES, *_COMPONENTS:
        package = importlib.import_module(name)
        for exported in package.__all__:  # The packages import their modules lazily.
            getattr(package, exported)
    for name in *_COMMANDS, *preload:
        importlib.import_module(name)
    gc.freeze()  # Otherwise each program's garbage collector copies every page.
    with socket.socket(fileno=int(descriptor)) as client:
        client.send(json.dumps([name for name in sys.modules if "." not in name and name != "__main__"]).encode())
        while True:
            request, streams, *_ = socket.recv_fds(client, _MAX_MESSAGE, 3)
            if not request:
                sys.exit()
            if not (first := os.fork()):
                if not (second := os.fork()):
                    return streams, *json.loads(request)
                client.send(str(second).encode())
                os._exit(0)
            for stream in streams:
                os.close(stream)
            os.waitpid(first, 0)
            client.send(b"null")


def _run(streams, words, cwd, variables):
    for descriptor, stream in enumerate(streams):
        os.dup2(stream, descriptor)
        os.close(stream)
    sys.modules["trio._core._run"]._r.seed()  # Otherwise all programs would run their tasks in the same order.
    os.chdir(cwd)
    os.environ.clear()
    os.environ.update(variables)
    sys.path[:1] = _search_path(words, cwd, variables)
    main = sys.modules["__main__"] = ModuleType("__main__")
    main.__builtins__ = builtins
    if words[0] == "-m":
        sys.argv = ["-m", *words[2:]]
        runpy._run_module_as_main(words[1])
    elif words[0] == "-c":
        sys.argv = ["-c", *words[2:]]
        exec(compile(words[1], "<string>", "exec", dont_inherit=True), vars(main))
    else:
        sys.argv, main.__file__ = words, os.path.join(cwd, words[0])
        exec(compile(Path(main.__file__).read_bytes(), main.__file__, "exec", dont_inherit=True), vars(main))


if __name__ == "__main__":
    _run(*_serve(*sys.argv[1:]))
