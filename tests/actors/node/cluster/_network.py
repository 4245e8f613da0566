"""Simulated hosts: bridged network namespaces, with packet loss from nftables and latency from VDE."""

import os
import secrets
import shutil
import subprocess
import tempfile
import threading
import time
from collections.abc import Generator
from contextlib import ExitStack, contextmanager
from typing import Self

import pytest
import trio

from tests._missing import skip_or_fail
from tests._subprocess import TIMEOUT

TOOLS = {"ip": "iproute2", "nft": "nftables", "vde_switch": "vde-switch", "wirefilter": "vde-wirefilter"}


class Network:
    """A network of named hosts, removed on exit."""

    def __init__(self, *hosts: str) -> None:
        missing = [package for tool, package in TOOLS.items() if shutil.which(tool) is None]
        if missing:
            skip_or_fail(f"network namespaces need {' and '.join(missing)}: apt install {' '.join(missing)}")
        if os.geteuid() != 0:
            pytest.skip("hosts of their own need root, to make network namespaces")
        self._mark = f"tenure-{secrets.token_hex(3)}"
        self.hosts = hosts
        self._delays = ExitStack()

    def space(self, host: str) -> str:
        """Return a host's namespace."""
        return f"{self._mark}-{host}"

    def address(self, host: str) -> str:
        """Return a host's IP address."""
        return f"10.77.0.{self.hosts.index(host) + 1}"

    def __enter__(self) -> Self:
        switch = self.space("switch")
        try:
            made = subprocess.run(["ip", "netns", "add", switch], capture_output=True, text=True, check=False)
            if made.returncode:
                pytest.skip(f"this machine does not allow network namespaces: {made.stderr.strip()}")
            _ip("-n", switch, "link", "add", "name", "br0", "type", "bridge")
            _ip("-n", switch, "link", "set", "br0", "up")
            for number, host in enumerate(self.hosts):
                space, port = self.space(host), f"port{number}"
                _ip("netns", "add", space)
                _ip("-n", switch, "link", "add", "name", port, "type", "veth", "peer", "name", "eth0", "netns", space)
                _ip("-n", switch, "link", "set", port, "master", "br0", "up")
                _ip("-n", space, "link", "set", "lo", "up")
                _ip("-n", space, "link", "set", "eth0", "up")
                _ip("-n", space, "address", "add", f"{self.address(host)}/24", "dev", "eth0")
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self._delays.close()
        for host in (*self.hosts, "switch"):
            subprocess.run(["ip", "netns", "del", self.space(host)], capture_output=True, check=False)

    @contextmanager
    def inside(self, host: str) -> Generator[None]:
        """Move this thread, and the threads and processes that it starts, to a host. Wait for those threads on exit.

        Trio keeps an idle worker thread for 10 s. A later test that got one could not reach its own servers.
        """
        earlier = set(threading.enumerate())
        with open("/proc/thread-self/ns/net") as home, open(f"/run/netns/{self.space(host)}") as space:
            os.setns(space.fileno())
            try:
                yield
            finally:
                os.setns(home.fileno())
                for thread in set(threading.enumerate()) - earlier:
                    thread.join(TIMEOUT)
                    assert not thread.is_alive(), f"{thread.name} is still in the network namespace of {host}"

    async def spoil(self, host: str, *, comes: str = "accept", leaves: str = "accept") -> None:
        """Replace a host's nftables rules for incoming and outgoing packets."""
        rules = f"""
            table inet faults
            delete table inet faults
            table inet faults {{
                chain comes {{ type filter hook input priority 0; iif "lo" accept; {comes}; }}
                chain leaves {{ type filter hook output priority 0; oif "lo" accept; {leaves}; }}
            }}"""
        command = ["ip", "netns", "exec", self.space(host), "nft", "-f", "-"]
        await trio.run_process(command, stdin=rules.encode())

    def delay(self, host: str, milliseconds: int, jitter: int = 0) -> None:
        """Add latency and jitter to a host in both directions.

        Many kernels lack netem, so a user-space relay connects the host's own bridge to the switch.
        """
        number, switch = self.hosts.index(host), self.space("switch")
        near, far, bridge = f"near{number}", f"far{number}", f"br{number + 1}"
        _ip("-n", switch, "link", "add", "name", bridge, "type", "bridge")
        for tap, master in ((near, bridge), (far, "br0")):
            _ip("-n", switch, "tuntap", "add", "dev", tap, "mode", "tap")
            _ip("-n", switch, "link", "set", tap, "master", master, "up")
        _ip("-n", switch, "link", "set", bridge, "up")
        place = self._delays.enter_context(tempfile.TemporaryDirectory(prefix="tenure-wire-"))
        wire = f"{place}/wire"
        self._run("vde_switch", "--hub", "--tap", near, "--sock", wire)
        while not os.path.exists(f"{wire}/ctl"):
            time.sleep(0.01)
        self._run("wirefilter", "-v", f"{wire}:tap://{far}", "-d", f"{milliseconds}+{jitter}")
        _ip("-n", switch, "link", "set", f"port{number}", "master", bridge)

    def _run(self, *command: str) -> None:
        """Run a helper program until the network is removed, which closes its standard input."""
        command = ("ip", "netns", "exec", self.space("switch"), *command)
        quiet = subprocess.DEVNULL
        process = self._delays.enter_context(
            subprocess.Popen(command, stdin=subprocess.PIPE, stdout=quiet, stderr=quiet)
        )
        self._delays.callback(process.kill)


def _ip(*words: str) -> None:
    subprocess.run(["ip", *words], check=True, capture_output=True)
