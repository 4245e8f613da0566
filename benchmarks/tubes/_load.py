"""`python -m benchmarks.tubes._load`: a server and its clients, ordered about in lines of JSON.

`server` is its command: another one than before ends the running server, and so does the end of the input. The clients
have the last processor of this machine, the server the first. `do` names a load, a function of this module.
"""

from __future__ import annotations

import json
import os
import resource
import select
import signal
import sys
import time
from collections.abc import Callable, Generator, Mapping
from contextlib import ExitStack, contextmanager
from typing import Any, Final

from benchmarks._common._harness import CaseFailed
from benchmarks.tubes._clients import COMMANDS, PUT, Client, Steps, cycles, echoes, puts, run
from benchmarks.tubes._server import PROCESSORS, Server

#: So many jobs are put before the memory is read for the first time, and then so many in one write.
_FIRST, _BURST = 1000, 100

Answer = dict[str, float]


@contextmanager
def watch(server: Server, answer: Answer) -> Generator[None, None, None]:
    """Measure the block: seconds of the wall, of the server's processors, and `load`, those of the clients."""
    wall, cpu, load = time.perf_counter(), server.cpu(), time.process_time()
    yield
    answer["load"] = time.process_time() - load
    answer["wall"] = time.perf_counter() - wall
    answer["cpu"] = server.cpu() - cpu


def work(server: Server, n: int, clients: int = 1, depth: int = 1, watched: int = 1, *, echo: bool = False) -> Answer:
    """About `n` commands in cycles, by so many clients, each with a tube of its own and so many watched ones."""
    steps: Callable[[int, int], Steps] = echoes if echo else cycles
    each = max(1, n // COMMANDS // clients // depth) * depth
    answer: Answer = {"n": each * clients * COMMANDS}
    with ExitStack() as stack:
        all_ = [Client(stack.enter_context(server.connect())) for _ in range(clients)]
        if not echo:
            for number, client in enumerate(all_):
                client.settle(f"load-{number}", *(f"load-{number}-{more}" for more in range(1, watched)))
        with watch(server, answer):
            run(all_, [steps(each, depth) for _ in all_])
    return answer


def keep(server: Server, n: int) -> Answer:
    """Put `n` jobs that stay: `bytes_each` is the memory of one."""
    answer: Answer = {"n": max(1, n // _BURST) * _BURST}
    with server.connect() as stream:
        client = Client(stream)
        run([client], [puts(_FIRST, _BURST)])
        before = server.resident()
        with watch(server, answer):
            run([client], [puts(n, _BURST)])
        answer["bytes_each"] = (server.resident() - before) / answer["n"]
    return answer


def wait(server: Server, n: int, idle: int) -> Answer:
    """Put `n` jobs, one by one, while so many clients wait: half of them for these jobs, the others at tubes of their
    own. Each job is taken, deleted and its worker waits again before the next one is put."""
    answer: Answer = {"n": n}
    with ExitStack() as stack:
        producer = Client(stack.enter_context(server.connect()))
        producer.settle("busy")
        waiting: dict[int, Client] = {}
        poll = stack.enter_context(select.epoll())
        for number in range(idle):
            client = Client(stack.enter_context(server.connect()))
            client.settle("busy" if number % 2 else f"idle-{number}")
            client.stream.sendall(b"reserve\r\n")
            waiting[client.stream.fileno()] = client
            poll.register(client.stream, select.EPOLLIN)
        _until(producer, b"current-waiting", idle)
        with watch(server, answer):
            for _ in range(n):
                producer.stream.sendall(PUT)
                producer.read(1)
                events = poll.poll(60)
                if len(events) != 1:
                    raise CaseFailed(f"{len(events)} of the waiting clients were told of one job")
                worker = waiting[events[0][0]]
                job = worker.read(2).split(b" ", 2)[1]
                worker.stream.sendall(b"delete %s\r\nreserve\r\n" % job)
                worker.read(1)
    with server.connect() as stream:
        _until(Client(stream), b"current-connections", 1)  # so that no other load pays for their end
    return answer


def _until(client: Client, name: bytes, wanted: int) -> None:
    """Wait until the server's statistics show this number."""
    end, said = time.monotonic() + 30, b""
    while time.monotonic() < end:
        client.stream.sendall(b"stats\r\n")
        said = client.read(2)
        if b"\n%s: %d\n" % (name, wanted) in said:
            return
        time.sleep(0.01)
    raise CaseFailed(f"there was no {name.decode()}: {wanted} within 30 seconds: {said!r}")


LOADS: Final[Mapping[str, Callable[..., Answer]]] = {"work": work, "keep": keep, "wait": wait}


class Place:
    """The server of this process, if one runs."""

    def __init__(self) -> None:
        self._command: list[str] = []
        self._server: Server | None = None

    def obey(self, order: dict[str, Any]) -> Answer:
        """Put a load on the server that is wanted; a `fresh` one if that is asked for."""
        command, fresh, load = order.pop("server"), order.pop("fresh", False), LOADS[order.pop("do")]
        if self._server is None or fresh or command != self._command:
            self.close()
            self._command, self._server = command, Server(command)
        return load(self._server, **order)

    def close(self) -> None:
        """End the server."""
        if self._server is not None:
            self._server.close()
            self._server = None


def _end(*_: object) -> None:
    """Told to end in the middle of a load."""
    sys.exit(1)


def main() -> None:
    """Obey until the input ends. What goes wrong is the answer, and then the server is ended."""
    os.sched_setaffinity(0, {PROCESSORS[-1]})
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    signal.signal(signal.SIGTERM, _end)
    place = Place()
    try:
        for line in iter(sys.stdin.readline, ""):
            answer: dict[str, Any]
            try:
                answer = place.obey(json.loads(line))
            except (CaseFailed, OSError) as failure:
                place.close()
                answer = {"error": f"{type(failure).__name__}: {failure}"}
            print(json.dumps(answer), flush=True)
    finally:
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        place.close()


if __name__ == "__main__":
    main()
