"""The platform of real processes, servers and proxies."""

import json
import os
import shutil
import signal
import sys
import tempfile
import time
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from math import inf
from pathlib import Path
from subprocess import PIPE, run

import msgspec
import trio

from tests._missing import skip_or_fail
from tests._ports import free_port
from tests._postgres import require_postgres
from tests._releases import release_with_tests
from tests._subprocess import ROOT, environment
from tests._temp_dirs import quick_place
from tests.acceptance._application import Addresses
from tests.acceptance._events import Fault, Stall, decode, encode
from tests.acceptance._program import Launch
from tests.acceptance._stores import Stores
from tests.actors.entities._backup import assert_backup_restores
from tests.leases._etcd import require_etcd
from tests.leases._proxy import open_proxy
from tests.leases.payload._redis import require_redis

TENURE = str(Path(sys.executable).with_name("tenure"))
SLOW_REPLY = 0.3
SAMPLE_INTERVAL = 0.5
MIN_STALL = 0.02
# As in a container, the process gets its own loopback interface. The user namespace makes that possible without root.
IN_CONTAINER = ("unshare", "-n" if os.geteuid() == 0 else "-rn", "sh", "-c", 'ip link set lo up && exec "$@"', "sh")


def require_programs(scenario):
    """Skip the test if the scenario cannot run on this machine, or fail it when CI is set."""
    checks = {"postgresql": require_postgres, "etcd": lambda: require_etcd("default"), "redis": require_redis}
    for name in scenario.servers:
        checks[name]()
    if scenario.deployment == "containers" and (not shutil.which("unshare") or run([*IN_CONTAINER, "true"]).returncode):
        skip_or_fail("cannot create a network namespace with unshare and ip")


class Program:
    """One `tenure run` process, with a proxy for each server."""

    def __init__(self, platform, process, proxies, page):
        self.process, self.proxies = process, proxies
        self._platform, self._page = platform, page
        self._name = None
        self._lines, self._unsent = trio.open_memory_channel(inf)

    async def feed(self):
        with suppress(trio.BrokenResourceError):
            async for line in self._unsent:
                await self.process.stdin.send_all(line)

    async def measure_stalls(self):
        """Record the time that the event loop waits for a CPU. A busy process waits much longer than a heartbeat."""
        previous = inf
        with suppress(OSError):  # It has exited, or the kernel keeps no statistics.
            while True:
                waited = self._seconds_waited()
                if self._name and waited - previous > MIN_STALL:
                    self._platform.write(Stall(waited - previous, process=self._name))
                previous = waited
                await trio.sleep(SAMPLE_INTERVAL)

    async def launch(self, name, config):
        self._name = name
        addresses = self._platform.addresses({store: proxy.endpoint for store, proxy in self.proxies.items()}, name)
        self.send(Launch(name, config, addresses, str(self._platform.history_file)))

    def send(self, command):
        self._lines.send_nowait(msgspec.json.encode(command) + b"\n")

    def terminate(self):
        self.process.terminate()

    def kill(self):
        self.process.kill()

    async def wait(self):
        return await self.process.wait()

    def _seconds_waited(self):
        return int(Path(f"/proc/{self.process.pid}/schedstat").read_text().split()[1]) / 1e9

    def cpu_seconds(self):
        fields = Path(f"/proc/{self.process.pid}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    async def is_ready(self):
        try:
            stream = await trio.open_tcp_stream("127.0.0.1", self._page)
        except OSError:  # It is exiting.
            return False
        async with stream:
            await stream.send_all(b"GET /readyz HTTP/1.1\r\nHost: localhost\r\n\r\n")
            return (await stream.receive_some()).startswith(b"HTTP/1.1 200")


class RealPlatform:
    """Create it with `open_platform`."""

    def __init__(self, scenario, folder, data, history, nursery):
        self.deployment = scenario.deployment
        self.history_file = folder / "history.jsonl"
        self.stores = Stores(data)
        self._scenario, self._folder, self._history, self._nursery = scenario, folder, history, nursery
        self._position = 0
        self._tubes = f"127.0.0.1:{free_port()}"
        self._spares = []

    def write(self, event):
        self._history.write(encode(event) + b"\n")

    def read(self):
        """Return the events since the last call."""
        descriptor = self._history.fileno()
        data = os.pread(descriptor, os.fstat(descriptor).st_size - self._position, self._position)
        complete = data[: data.rfind(b"\n") + 1]
        self._position += len(complete)
        return map(decode, complete.splitlines())

    def addresses(self, endpoints, process="operator"):
        sqlite, sentinel = f"sqlite:{self.stores.sqlite}", self.stores.sentinel
        etcd = f"etcd://{endpoints['etcd']}/shop" if "etcd" in endpoints else None
        redis = f"redis://{endpoints['redis']}/0" if "redis" in endpoints else None
        postgres = endpoints.get("postgresql")
        postgres = postgres and f"postgresql://tenure@{postgres}/postgres?application_name={process}"
        if sentinel:  # Redis replicates asynchronously, so without min-replicas a failover drops acknowledged writes.
            redis = f"redis+sentinel://{sentinel.endpoint}/main?min-replicas=1"
        cluster = postgres if self.deployment == "postgresql" else etcd
        return Addresses(self._tubes, etcd or postgres or sqlite, postgres or sqlite, redis, cluster)

    async def count_connections(self):
        """Return the number of PostgreSQL sessions of each process, by name."""
        return (
            await self.stores.count_connections()
            if "postgresql" in self.stores.servers and not self.stores.pooler
            else {}
        )

    async def prepare(self):
        """Start processes that wait after their imports."""
        for _ in range(self._scenario.processes):
            self._spares.append(await self._nursery.start(self._run_program))

    async def spawn(self):
        return self._spares.pop() if self._spares else await self._nursery.start(self._run_program)

    async def _run_program(self, task_status):
        commit = self._scenario.commit
        root = release_with_tests(commit) if commit else ROOT
        page = free_port() if self._scenario.has_probes else None
        command = [TENURE, "run", f"tests.acceptance._program:{self._scenario.part}"]
        command += ["--page", f"127.0.0.1:{page}"] if page else []
        async with AsyncExitStack() as stack:
            proxies = {
                name: await stack.enter_async_context(open_proxy(self.stores.pooler or server.endpoint))
                for name, server in self.stores.servers.items()
            }
            self.stores.proxies += [proxy for name, proxy in proxies.items() if name == "postgresql"]
            with (self._folder / "stderr.log").open("ab") as log:
                process = await trio.lowlevel.open_process(
                    [*(IN_CONTAINER if self.deployment == "containers" else ()), *command],
                    cwd=root,
                    env=environment() | ({"PYTHONPATH": str(root)} if commit else {}),
                    stdin=PIPE,
                    stdout=PIPE,
                    stderr=log,
                    start_new_session=True,  # Otherwise a paused process gets SIGHUP when the invoking shell exits.
                )
            try:
                imported = await process.stdout.receive_some()
                assert imported, f"the application did not start; see {log.name}"
                assert not commit or imported.startswith(bytes(root)), f"it imported {imported}, not {commit}"
                program = Program(self, process, proxies, page)
                task_status.started(program)
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(program.feed)
                    nursery.start_soon(program.measure_stalls)
                    await process.wait()
                    nursery.cancel_scope.cancel()
            finally:
                process.kill()
                with trio.CancelScope(shield=True):
                    await process.wait()
                    await process.stdin.aclose()
                    await process.stdout.aclose()

    @asynccontextmanager
    async def fault(self, kind, program, store):
        if program is None:
            async with self.stores.fault(kind, store):
                yield
        elif kind == "pause":
            since = time.monotonic()
            program.process.send_signal(signal.SIGSTOP)
            yield
            if await self.stores.is_sqlite_locked():  # It was paused while it wrote, so no process could commit.
                self.write(Fault("failed commits", since, "sqlite"))
            program.process.send_signal(signal.SIGCONT)
        else:
            proxy = program.proxies[store]
            if kind == "reset":
                proxy.cut()
            elif kind == "lost reply":
                with trio.move_on_after(10):
                    await proxy.cut_answer().done.wait()
            elif kind == "slow replies":
                proxy.delay = SLOW_REPLY
            else:
                assert kind == "partition", kind
                proxy.blackhole()  # Its buffered requests arrive afterward.
            yield
            proxy.heal()

    def _entity_store(self):
        return self.addresses({name: server.endpoint for name, server in self.stores.servers.items()}).entities

    async def check_backup(self):
        """Export and import the entities, once all processes have stopped."""
        if self._scenario.part != "workers":
            await trio.to_thread.run_sync(assert_backup_restores, self._entity_store())

    async def entity_dead_letters(self):
        """Return the work ID and the error of each dead reminder, as `tenure entities` shows them."""
        url = self._entity_store()

        async def tenure(*arguments):
            done = await trio.run_process([TENURE, "entities", *arguments, "--json"], capture_stdout=True)
            return json.loads(done.stdout)

        listed = await tenure("list", url, "--dead-letters")
        shown = [await tenure("show", url, each["type"], each["key"]) for each in listed]
        return [(each["message"]["work"]["id"], each["error"]) for entity in shown for each in entity["dead_letters"]]


@asynccontextmanager
async def open_platform(scenario, folder):
    """Start the servers of a scenario. On exit, kill them and all processes. `folder` gets the history and the log."""
    async with AsyncExitStack() as stack:
        data = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="tenure-acceptance-", dir=quick_place())))
        history = stack.enter_context((folder / "history.jsonl").open("a+b", buffering=0))
        servers = await stack.enter_async_context(AsyncExitStack())
        nursery = await stack.enter_async_context(trio.open_nursery())
        platform = RealPlatform(scenario, folder, data, history, nursery)
        options = {"with_sentinel": scenario.deployment == "sentinel", "with_pooler": scenario.has_pooler}
        await platform.stores.start(servers, scenario.servers, **options)
        yield platform
        for each in platform.stores.deadlocks():
            platform.write(each)
        nursery.cancel_scope.cancel()
