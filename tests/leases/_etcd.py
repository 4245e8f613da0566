"""Real etcd servers for tests: one member or a cluster, killed, paused, restarted, and always ended.

The default binary is `$TENURE_TEST_ETCD`, or else `etcd` on PATH. `$TENURE_TEST_ETCD_ALTERNATE` may name a second
version, on which the conformance tests are repeated. Each server listens on its own loopback ports and has its own data
directory, in memory if possible. The synchronous methods block, so that session fixtures can call them.
"""

import http.client
import os
import random
import shutil
import signal
import subprocess
import tempfile
import threading
import time
import urllib.parse
import weakref
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Literal, Self

import trio

from actors.testing import eventually
from tests._missing import skip_or_fail
from tests._ports import free_ports
from tests._scale import scaled
from tests._temp_dirs import quick_place

from ._certificates import Certificates
from ._etcd_queries import EtcdFailed, EtcdQueries

Binary = Literal["default", "alternate"]

READY = 30.0  # server timeout in seconds

# One thread and fewer garbage collections save CPU time, but hide races inside etcd.
_GO_SETTINGS = scaled({"GOMAXPROCS": "1", "GOGC": "400"}, {})


def find_etcd(binary: Binary) -> Path | None:
    """Return the etcd executable, or None. If no alternate binary is configured, return the default one."""
    alternate = os.environ.get("TENURE_TEST_ETCD_ALTERNATE") if binary == "alternate" else None
    name = alternate or os.environ.get("TENURE_TEST_ETCD") or "etcd"
    for folder in os.get_exec_path():
        if found := shutil.which(name, path=folder):
            with open(found, "rb") as file:
                if file.read(2) != b"#!":  # Signals sent to a wrapper script would not reach the server.
                    return Path(found).absolute()
    return None


def require_etcd(binary: Binary) -> Path:
    """Return the etcd executable. If there is none, skip the test, or fail it when CI is set."""
    path = find_etcd(binary)
    if path is None:
        skip_or_fail(f"etcd ({binary}) was not found: run `make servers`, or check the TENURE_TEST_ETCD variables")
    return path


class EtcdServer(EtcdQueries):
    """An etcd process whose directory and ports persist across restarts.

    `arguments` override the default flags. `tls` enables TLS, and `client_certificates` requires them. See
    `EtcdCluster` for `peers`.
    """

    def __init__(
        self,
        binary: Binary = "default",
        *arguments: str,
        tls: Certificates | None = None,
        client_certificates: bool = False,
        name: str = "etcd",
    ) -> None:
        self.program = require_etcd(binary)
        self.arguments = arguments
        self.tls = tls
        self.client_certificates = client_certificates
        self.name = name
        self.token = "etcd-cluster"  # etcd's own default
        self.peers: Sequence[EtcdServer] = (self,)
        self.paused = False
        self.place = Path(tempfile.mkdtemp(prefix=f"tenure-{name}-", dir=quick_place()))
        self.log_file = self.place / "log"
        self.data = self.place / "data"
        self._processes: list[subprocess.Popen[bytes]] = []  # at most one
        self.choose_ports()
        # Also runs after a test failure, on garbage collection and at interpreter exit.
        self._end = weakref.finalize(self, _end, self._processes, self.place)

    def choose_ports(self) -> None:
        """Choose new ports. Valid only before the first start."""
        self.port, self.peer_port, self.metrics_port = free_ports(3)

    # -- connection details

    @property
    def endpoint(self) -> str:
        """Host and port."""
        return f"127.0.0.1:{self.port}"

    def url(self, prefix: str = "", *, proxy: str | None = None, **options: object) -> str:
        """Return the store URL with query options. `proxy` replaces the endpoint."""
        return store_url(proxy or self.endpoint, prefix, **options)

    @property
    def process_id(self) -> int:
        """The PID of the server."""
        return self._process.pid

    @property
    def running(self) -> bool:
        """Whether the process exists, even if paused."""
        return bool(self._processes) and self._processes[0].poll() is None

    @property
    def log(self) -> str:
        """Return the server's log."""
        return self.log_file.read_text(errors="replace") if self.log_file.exists() else ""

    # -- process control

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *args: object) -> None:
        self.stop()

    def start(self, within: float = READY) -> None:
        """Start the server and wait until it is ready, retrying on a port conflict."""
        is_new = not self.data.exists()
        for attempt in range(5):
            if attempt:
                self.choose_ports()
            self.launch(empty=is_new, same_identity=True)
            end = time.monotonic() + within
            while self.running and not self.healthy():
                if time.monotonic() > end:
                    raise self.failure(f"is not ready after {within:g} s")
                time.sleep(0.02)
            if self.running:
                return
            if "address already in use" not in self._last_log() or not is_new or len(self.peers) > 1:
                break
        raise self.failure("ended instead of being ready")

    def launch(self, *, empty: bool = False, same_identity: bool = False) -> None:
        """Start the process without waiting; see `ready`.

        `empty` wipes the data and changes the cluster ID, unless `same_identity` is true, as can happen after a
        restore.
        """
        assert not self.running
        if empty:
            shutil.rmtree(self.data, ignore_errors=True)
            if not same_identity:
                self.token = f"etcd-cluster-{random.randrange(2**32):08x}"
        inherited = {name: value for name, value in os.environ.items() if not name.startswith("ETCD_")}
        with self.log_file.open("ab") as log:
            log.write(b"---- start\n")
            self._processes[:] = [
                subprocess.Popen(
                    [*_bound_to_this_process(), str(self.program), *self._flags(), *self.arguments],
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=log,
                    env=_GO_SETTINGS | inherited,
                )
            ]
        self.paused = False

    async def ready(self, within: float = READY) -> None:
        """Wait until the server responds and has a leader."""

        async def healthy() -> bool:
            if not self.running:
                raise self.failure("ended instead of being ready")
            return await trio.to_thread.run_sync(self.healthy)

        await eventually(healthy, within=within, poll=0.02)

    def kill(self) -> None:
        """Send SIGKILL and wait for exit."""
        if self._processes:
            self._process.kill()
            self._process.wait(10)

    async def terminate(self, within: float = READY) -> None:
        """Send SIGTERM and wait for exit."""
        self._process.terminate()
        await eventually(lambda: not self.running, within=within)

    def pause(self) -> None:
        """Send SIGSTOP and wait until all threads have stopped. Connections stay open."""
        self._process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, self.process_id, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
        self.paused = True

    def resume(self) -> None:
        """SIGCONT."""
        self._process.send_signal(signal.SIGCONT)
        self.paused = False

    async def restart(self, *, empty: bool = False, same_identity: bool = False) -> None:
        """kill -9, start on the same directory, or on an empty one (see `launch`), and wait until it is ready."""
        self.kill()
        self.launch(empty=empty, same_identity=same_identity)
        await self.ready()

    def stop(self) -> None:
        """Stop the server and remove its directory. This is idempotent."""
        self._end()

    def failure(self, problem: str) -> EtcdFailed:
        """Return an error that includes the end of the server's log."""
        return EtcdFailed(f"{self.name} ({self.program}) {problem}\n{self._last_log()[-2000:]}")

    @property
    def _process(self) -> subprocess.Popen[bytes]:
        assert self._processes, f"{self.name} was not started"
        return self._processes[0]

    def _last_log(self) -> str:
        return self.log.rpartition("---- start\n")[2]

    def _flags(self) -> Iterator[str]:
        scheme = "http" if self.tls is None else "https"
        peer = "http://127.0.0.1:"
        members = ",".join(f"{member.name}={peer}{member.peer_port}" for member in self.peers)
        yield from ("--name", self.name, "--data-dir", str(self.data))
        yield from ("--listen-client-urls", f"{scheme}://{self.endpoint}")
        yield from ("--advertise-client-urls", f"{scheme}://{self.endpoint}")
        yield from ("--listen-peer-urls", f"{peer}{self.peer_port}")
        yield from ("--initial-advertise-peer-urls", f"{peer}{self.peer_port}")
        yield from ("--initial-cluster", members, "--initial-cluster-token", self.token)
        yield from ("--listen-metrics-urls", f"http://127.0.0.1:{self.metrics_port}")  # /health, never behind TLS
        # A lone member cannot lose its leadership, and a short timeout elects it sooner. A cluster uses etcd's
        # defaults, so that a loaded machine does not cause elections.
        heartbeat, election = ("50", "250") if len(self.peers) == 1 else ("100", "1000")
        yield from ("--heartbeat-interval", heartbeat, "--election-timeout", election)
        yield from ("--logger", "zap", "--log-outputs", "stderr", "--bcrypt-cost", "4")
        if self.tls is not None:
            server = self.tls.server()
            yield from ("--cert-file", str(server.cert), "--key-file", str(server.key))
            if self.client_certificates:
                yield from ("--client-cert-auth", "--trusted-ca-file", str(self.tls.ca))


class EtcdCluster:
    """A local etcd cluster."""

    def __init__(self, size: int = 3, binary: Binary = "default", *arguments: str) -> None:
        self.members = [EtcdServer(binary, *arguments, name=f"member-{n}") for n in range(size)]
        ports = iter(free_ports(3 * size))
        for member in self.members:
            member.port, member.peer_port, member.metrics_port = next(ports), next(ports), next(ports)
            member.peers = self.members

    @property
    def endpoints(self) -> list[str]:
        """Host and port of every member."""
        return [member.endpoint for member in self.members]

    def url(self, prefix: str = "", **options: object) -> str:
        """The URL of the store, with all endpoints."""
        return store_url(",".join(self.endpoints), prefix, **options)

    @property
    def running(self) -> list[EtcdServer]:
        """The members that are neither dead nor paused."""
        return [member for member in self.members if member.running and not member.paused]

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *args: object) -> None:
        self.stop()

    def start(self, within: float = READY) -> None:
        """Start all members, and wait until each answers and knows a leader."""
        end = time.monotonic() + within
        for member in self.members:
            member.launch()
        for member in self.members:
            while not member.healthy():
                if not member.running or time.monotonic() > end:
                    raise member.failure("is not ready")
                time.sleep(0.02)

    async def leader(self, within: float = READY) -> EtcdServer:
        """Return the leader once a majority agrees on it."""
        found = await eventually(self._leader, within=within, poll=0.05)
        assert found is not None
        return found

    async def _leader(self) -> EtcdServer | None:
        leaders: list[str] = []
        by_id: dict[str, EtcdServer] = {}
        for member in self.running:
            try:
                status = await member.call("/v3/maintenance/status", {})
            except EtcdFailed, OSError, http.client.HTTPException:
                continue
            by_id[status["header"]["member_id"]] = member
            leaders.append(status.get("leader", "0"))
        agreed = [leader for leader in by_id if leaders.count(leader) > len(self.members) // 2]
        return by_id[agreed[0]] if agreed else None

    async def kill_leader(self) -> EtcdServer:
        """Kill the leader with SIGKILL and return it."""
        leader = await self.leader()
        leader.kill()
        return leader

    async def pause_leader(self) -> EtcdServer:
        """Pause the leader with SIGSTOP and return it."""
        leader = await self.leader()
        leader.pause()
        return leader

    async def followers(self) -> list[EtcdServer]:
        """Return the running members other than the leader."""
        leader = await self.leader()
        return [member for member in self.running if member is not leader]

    async def ready(self, within: float = READY) -> None:
        """Wait until every running member answers and knows a leader."""
        for member in self.running:
            await member.ready(within)

    def stop(self) -> None:
        """Stop all members. This is idempotent."""
        for member in self.members:
            member.stop()


def store_url(endpoints: str, prefix: str = "", **options: object) -> str:
    """The URL of a store on etcd."""
    query = urllib.parse.urlencode({name.replace("_", "-"): value for name, value in options.items()})
    return f"etcd://{endpoints}/{urllib.parse.quote(prefix)}{'?' if query else ''}{query}"


def _bound_to_this_process() -> list[str]:
    """Wrap a command so that the kernel kills it when this process dies.

    Call it from the main thread, because the signal is tied to the parent thread.
    """
    program = shutil.which("setpriv")
    if program is None or threading.current_thread() is not threading.main_thread():
        return []
    return [program, "--pdeathsig", "KILL"]


def _end(processes: list[subprocess.Popen[bytes]], place: Path) -> None:
    for process in processes:
        process.kill()  # works on a paused process, and is a no-op on a reaped one
        process.wait(10)
    shutil.rmtree(place, ignore_errors=True)
