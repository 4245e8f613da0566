"""Ports for servers that cannot bind port 0 and report the result.

A port found by binding port 0 and closing the socket may go to any other socket before the server binds it. These ports
lie below the ephemeral range, so they stay free while a server starts or restarts.
"""

from __future__ import annotations

import os
import socket
from contextlib import suppress
from itertools import cycle, islice

# Each xdist worker has its own range. Taking ports in turn keeps the port of a stopped server from being reused, and
# starting at the process ID separates concurrent test runs.
_WORKER = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw")) % 12
_PORTS = range(20000 + 1000 * _WORKER, 21000 + 1000 * _WORKER)
_candidates = islice(cycle(_PORTS), os.getpid() % len(_PORTS), None)


def free_port() -> int:
    """Return an unused loopback port that this process has not returned recently."""
    for port in islice(_candidates, len(_PORTS)):
        with socket.socket() as probe, suppress(OSError):
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)  # ignore connections in TIME_WAIT
            probe.bind(("127.0.0.1", port))
            return port
    raise RuntimeError(f"no free port in {_PORTS}")


def free_ports(count: int) -> list[int]:
    """Return several distinct unused ports."""
    return [free_port() for _ in range(count)]
