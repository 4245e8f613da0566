"""A FastAPI endpoint that asks an actor, and one that does not, under uvicorn with 64 keep-alive connections."""

import contextlib
import selectors
import socket
import subprocess
import sys
import time
from collections.abc import Generator
from functools import partial

from benchmarks._common._harness import Case, CaseFailed, Sample
from benchmarks._common._processes import ROOT

CONNECTIONS = 64
TIMEOUT = 30.0


@contextlib.contextmanager
def cases() -> Generator[list[Case]]:
    """Run the server for the duration of the block. The cases are skipped if it cannot start."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        address, fd = listener.getsockname(), listener.fileno()
        command = [sys.executable, "-m", "benchmarks.actors._aio_server", str(fd)]
        server = subprocess.Popen(command, cwd=ROOT, pass_fds=[fd])
    with server:
        try:
            yield [
                Case(f"aio.{path}", "aio", 6400, partial(_measure, address, path), optional=True)
                for path in ("plain", "ask", "queued")
            ]
        finally:
            server.kill()


def _measure(address: tuple[str, int], path: str, n: int) -> Sample:
    """Send `n` requests, one in flight per connection. The sample's CPU time is the server's."""
    n = max(n, CONNECTIONS)
    try:
        with contextlib.ExitStack() as stack, selectors.DefaultSelector() as selector:
            clients = [stack.enter_context(socket.create_connection(address, TIMEOUT)) for _ in range(CONNECTIONS)]
            cpu, wall = _server_cpu(clients[-1]), time.perf_counter()
            for client in clients:
                selector.register(client, selectors.EVENT_READ, client)
                _send(client, path)
            done = 0
            while done < n:
                if not (ready := selector.select(TIMEOUT)):
                    raise TimeoutError("no response")
                for key, _ in ready:
                    _receive(key.data)
                    done += 1
                    if done + CONNECTIONS <= n:
                        _send(key.data, path)
            return Sample(n, time.perf_counter() - wall, _server_cpu(clients[-1]) - cpu)
    except OSError as error:
        raise CaseFailed(f"uvicorn is not responding (it comes with the extra `test`): {error}") from error


def _server_cpu(client: socket.socket) -> float:
    _send(client, "cpu")
    return _receive(client)


def _send(client: socket.socket, path: str) -> None:
    client.sendall(f"GET /{path} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())


def _receive(client: socket.socket) -> float:
    """Read a response whose body is `{"value": NUMBER}`, and return the number."""
    response = b""
    while not response.endswith(b"}"):
        data = client.recv(4096)
        response += data
        if not data or not response.startswith(b"HTTP/1.1 200"):
            raise CaseFailed(f"Unexpected response: {response!r}")
    return float(response[response.rindex(b":") + 1 : -1])
