"""Ports for servers that cannot bind port 0 and report the result.

A port found by binding port 0 and closing the socket may go to any other socket before the server binds it. These ports
lie below the ephemeral range, and each process reserves a block of them, so they stay free while a server starts or
restarts, also during concurrent test runs.
"""

import os
import socket
from contextlib import suppress
from itertools import cycle, islice

_BLOCKS = [range(first, first + 125) for first in range(20000, 32500, 125)]


def _reserve_block() -> range:
    """Reserve a block of TCP ports until this process exits, by binding the UDP port with its first number."""
    for block in islice(cycle(_BLOCKS), os.getpid() % len(_BLOCKS), 2 * len(_BLOCKS)):
        with socket.socket(type=socket.SOCK_DGRAM) as lock, suppress(OSError):
            lock.bind(("127.0.0.1", block.start))
            lock.detach()
            return block
    raise RuntimeError(f"All {len(_BLOCKS)} blocks of test ports are reserved. Stop leftover test processes.")


# Reserving on first use would look like a leak to a test that counts file descriptors.
_PORTS = _reserve_block()
_candidates = cycle(_PORTS)  # Taking ports in turn keeps the port of a stopped server from being reused.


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
