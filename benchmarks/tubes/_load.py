"""A load generator that starts a server and takes commands as JSON lines.

`server` is the server's command line; the running server stops when it changes, or at end of input. `do` names a
workload in `LOADS`. The server is pinned to the first CPU and the clients to the last.
"""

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
from benchmarks.tubes._server import PROCESSORS, ServerProcess

#: Jobs put before the baseline memory reading, and jobs per write.
_WARMUP_JOBS, _BURST = 1000, 100

#: A job that fills the log quickly when it is put and deleted repeatedly.
_LARGE_PUT = b"put 0 0 600 32768\r\n" + bytes(32768) + b"\r\n"

Answer = dict[str, float]


@contextmanager
def watch(server: ServerProcess, answer: Answer) -> Generator[None]:
    """Record the block's wall time, server CPU time and client CPU time (`load`) in seconds."""
    wall, cpu, load = time.perf_counter(), server.cpu(), time.process_time()
    yield
    answer["load"] = time.process_time() - load
    answer["wall"] = time.perf_counter() - wall
    answer["cpu"] = server.cpu() - cpu


def work(
    server: ServerProcess, n: int, clients: int = 1, depth: int = 1, watched: int = 1, *, echo: bool = False
) -> Answer:
    """Run about `n` commands in cycles. Each client has its own tube and watches `watched` tubes."""
    steps: Callable[[int, int], Steps] = echoes if echo else cycles
    each = max(1, n // COMMANDS // clients // depth) * depth
    answer: Answer = {"n": each * clients * COMMANDS}
    with ExitStack() as stack:
        all_ = [Client(stack.enter_context(server.connect())) for _ in range(clients)]
        if not echo:
            for number, client in enumerate(all_):
                client.select_tubes(f"load-{number}", *(f"load-{number}-{more}" for more in range(1, watched)))
        with watch(server, answer):
            run(all_, [steps(each, depth) for _ in all_])
    return answer


def keep(server: ServerProcess, n: int) -> Answer:
    """Store `n` jobs and measure the memory per job."""
    answer: Answer = {"n": max(1, n // _BURST) * _BURST}
    with server.connect() as stream:
        client = Client(stream)
        run([client], [puts(_WARMUP_JOBS, _BURST)])
        before = server.resident()
        with watch(server, answer):
            run([client], [puts(n, _BURST)])
        answer["bytes_each"] = (server.resident() - before) / answer["n"]
    return answer


def replay(server: ServerProcess, n: int) -> Answer:
    """Store `n` jobs, restart the server, and measure the memory per job above that of the empty server."""
    answer: Answer = {"n": max(1, n // _BURST) * _BURST}
    before = server.resident()
    with server.connect() as stream, watch(server, answer):
        run([Client(stream)], [puts(n, _BURST)])
    server.restart()
    with server.connect() as stream:
        _until(Client(stream), b"current-jobs-ready", int(answer["n"]))
    answer["bytes_each"] = (server.resident() - before) / answer["n"]
    return answer


def compact(server: ServerProcess, n: int) -> Answer:
    """Store `n` jobs, then put and delete others until compaction has moved them all. Measures the slowest reply."""
    answer: Answer = {"n": 0, "stall_ms": 0.0}
    with server.connect() as stream:
        client = Client(stream)

        def timed(command: bytes, lines: int = 1) -> bytes:
            start = time.perf_counter()
            stream.sendall(command)
            reply = client.read(lines)
            answer["stall_ms"] = max(answer["stall_ms"], 1000 * (time.perf_counter() - start))
            answer["n"] += 1
            return reply

        run([client], [puts(n, _BURST)])
        last_file = _field(timed(b"stats\r\n", 2), b"binlog-current-index")
        with watch(server, answer):
            while _field(timed(b"stats\r\n", 2), b"binlog-oldest-index") <= last_file:
                for _ in range(_BURST):
                    if timed(b"delete " + timed(_LARGE_PUT).removeprefix(b"INSERTED ")) != b"DELETED\r\n":
                        raise CaseFailed("a job could not be put and deleted")
    return answer


def connect(server: ServerProcess, n: int) -> Answer:
    """Open `n` connections that each block in reserve, and measure the memory per connection."""
    answer: Answer = {"n": n}
    before = server.resident()
    with ExitStack() as stack, watch(server, answer):
        for _ in range(n):
            client = Client(stack.enter_context(server.connect()))
            client.select_tubes("idle")
            client.stream.sendall(b"reserve\r\n")
        _until(Client(stack.enter_context(server.connect())), b"current-waiting", n)
        answer["bytes_each"] = (server.resident() - before) / n
    return answer


def wait(server: ServerProcess, n: int, idle: int) -> Answer:
    """Process `n` jobs sequentially while `idle` clients block in reserve, half of them on unrelated tubes."""
    answer: Answer = {"n": n}
    with ExitStack() as stack:
        producer = Client(stack.enter_context(server.connect()))
        producer.select_tubes("busy")
        waiting: dict[int, Client] = {}
        poll = stack.enter_context(select.epoll())
        for number in range(idle):
            client = Client(stack.enter_context(server.connect()))
            client.select_tubes("busy" if number % 2 else f"idle-{number}")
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
                    raise CaseFailed(f"{len(events)} waiting clients woke for one job")
                worker = waiting[events[0][0]]
                job = worker.read(2).split(b" ", 2)[1]
                worker.stream.sendall(b"delete %s\r\nreserve\r\n" % job)
                worker.read(1)
    with server.connect() as stream:
        _until(Client(stream), b"current-connections", 1)  # keep disconnect costs out of the next case
    return answer


def _field(stats: bytes, name: bytes) -> int:
    """Return a numeric field of a `stats` reply."""
    return int(stats.partition(b"\n%s: " % name)[2].partition(b"\n")[0])


def _until(client: Client, name: bytes, wanted: int) -> None:
    """Poll `stats` until field `name` equals `wanted`."""
    end, output = time.monotonic() + 30, b""
    while time.monotonic() < end:
        client.stream.sendall(b"stats\r\n")
        output = client.read(2)
        if _field(output, name) == wanted:
            return
        time.sleep(0.01)
    raise CaseFailed(f"{name.decode()} did not reach {wanted} within 30 seconds: {output!r}")


LOADS: Final[Mapping[str, Callable[..., Answer]]] = {
    load.__name__: load for load in (work, keep, replay, compact, connect, wait)
}


class LoadRunner:
    """The owner of this process's current server."""

    def __init__(self) -> None:
        self._command: list[str] = []
        self._server: ServerProcess | None = None

    def execute(self, order: dict[str, Any]) -> Answer:
        """Run a workload, first restarting the server if its command line changed or `fresh` is set."""
        command, fresh, load = order.pop("server"), order.pop("fresh", False), LOADS[order.pop("do")]
        if self._server is None or fresh or command != self._command:
            self.close()
            self._command, self._server = command, ServerProcess(command)
        return load(self._server, **order)

    def close(self) -> None:
        """Stop the server."""
        if self._server is not None:
            self._server.close()
            self._server = None


def _on_sigterm(*_: object) -> None:
    """Exit on SIGTERM through an exception, so that the server is stopped."""
    sys.exit(1)


def main() -> None:
    """Serve commands until end of input. An error stops the server and becomes the reply."""
    os.sched_setaffinity(0, {PROCESSORS[-1]})
    hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))
    signal.signal(signal.SIGTERM, _on_sigterm)
    runner = LoadRunner()
    try:
        for line in iter(sys.stdin.readline, ""):
            answer: dict[str, Any]
            try:
                answer = runner.execute(json.loads(line))
            except (CaseFailed, OSError) as failure:
                runner.close()
                answer = {"error": f"{type(failure).__name__}: {failure}"}
            print(json.dumps(answer), flush=True)
    finally:
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        runner.close()


if __name__ == "__main__":
    main()
