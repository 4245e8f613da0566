"""The tube servers of the soak: a real process, or an in-process server in virtual time."""

import errno
import os
import signal
import subprocess
import sys
import tempfile
from collections.abc import AsyncGenerator, Callable, Generator
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, contextmanager, suppress
from math import inf
from pathlib import Path
from random import Random
from typing import Any, Protocol, TypeVar, TypeVarTuple
from unittest.mock import patch

import attrs
import trio

from actors import ActorCrashed, ActorStopped, System
from actors.testing import FaultPlan, eventually, open_test_system
from actors.tubes import TubeClient, TubesError
from actors.tubes._datadir import _fence
from actors.tubes._offline._check import check_directory
from actors.tubes._owner import _owner, _slot, _slots
from lifecycle import FileData, LocalFiles, OpenFile
from tests._ports import free_port
from tests.actors.tubes.server._programs import children_of
from tests.actors.tubes.server._servers import Served, serving
from tests.soak._ledger import Ledger
from tools.conformance import ROOT

T = TypeVar("T")
Ts = TypeVarTuple("Ts")

FILE_SIZE = 65_536


@attrs.frozen
class Policy:
    """The server's storage settings for one round."""

    slots: int
    sync: str
    """always, seconds or never."""
    is_small: bool
    """Whether the disk is small, and full now and then."""
    frontends: int = 0
    """The number of connection processes, in addition to one per owner; 0 runs everything in one process."""

    def __str__(self) -> str:
        processes = f", {self.frontends} frontends" if self.frontends else ""
        return f"{self.slots} slots{processes}, {self.sync}{', small disk' if self.is_small else ''}"


class SoakServer(Protocol):
    """A restartable server on one data directory. `life` counts its starts."""

    faults: tuple[str, ...]
    restarts: tuple[str, ...]
    """The faults that restart the server."""

    @property
    def life(self) -> int: ...

    async def connect(self) -> TubeClient:
        """Connect to the server. Raises `OSError` if it is down."""
        ...

    def excuses(self, life: int) -> bool:
        """Return whether a fault explains the loss of a connection to the given incarnation."""
        ...

    def may_refuse(self) -> bool:
        """Return whether the disk is full or was recently."""
        ...

    async def disturb(self, fault: str, dice: Random) -> None:
        """Inject a fault and wait until it is over."""
        ...


# -- real server


@contextmanager
def small_disk(path: Path, size: int) -> Generator[bool]:
    """Create a directory, mounted as a file system of `size` bytes unless that is 0.

    Yield False if mounting is not permitted.
    """
    path.mkdir()
    command = ["mount", "-t", "tmpfs", "-o", f"size={size}", "tmpfs", str(path)]
    try:
        done = bool(size) and subprocess.run(command, check=False, capture_output=True).returncode == 0
    except OSError:
        done = False
    try:
        yield done
    finally:
        if done:
            subprocess.run(["umount", "--lazy", str(path)], check=False)


@attrs.define
class RealServer:
    """A `tenure tubes` process that is killed, terminated, paused and restarted."""

    disk: Path
    log: Path
    """What the servers write to their standard error."""
    policy: Policy
    ledger: Ledger
    port: int = attrs.field(factory=free_port)
    life: int = 0
    is_down: bool = True
    full_until: float = -inf
    process: trio.Process | None = None
    faults: tuple[str, ...] = ("kill -9", "SIGTERM", "SIGSTOP")
    restarts: tuple[str, ...] = ("kill -9", "SIGTERM")

    @property
    def directory(self) -> Path:
        return self.disk / "data"

    async def launch(self) -> None:
        flags = {"always": ["-f0"], "seconds": ["-f50"], "never": ["-F"]}[self.policy.sync]
        command = [
            sys.executable, "-m", "actors.cli", "tubes", "-l", "127.0.0.1", "-p", str(self.port),
            "-b", str(self.directory), "--slots", str(self.policy.slots), "-s", str(FILE_SIZE), *flags,
            *(["--processes", str(self.policy.frontends)] if self.policy.frontends else []),
        ]  # fmt: skip
        with self.log.open("ab") as log:
            self.process = await trio.lowlevel.open_process(command, cwd=ROOT, stderr=log)
        self.life += 1
        with trio.fail_after(120):
            while True:
                with suppress(OSError):
                    async with await self.connect() as client:
                        await client.stats()  # returns after recovery
                        break
                if self.process.poll() is not None:
                    raise RuntimeError(f"the server has ended with {self.process.returncode}: {self.said()}")
                await trio.sleep(0.02)
        self.is_down = False

    def said(self) -> str:
        """Return the end of the server log."""
        return self.log.read_text(errors="replace")[-6000:]

    async def end(self, number: signal.Signals) -> None:
        """Send a signal and wait for the exit."""
        assert self.process is not None
        self.is_down = True
        if (status := self.process.poll()) is not None:
            self.ledger.violation(f"the server exited unexpectedly with {status}: {self.said()}")
            return
        self.process.send_signal(number)
        with trio.fail_after(60):
            status = await self.process.wait()
        if status != (0 if number == signal.SIGTERM else -number):
            self.ledger.violation(f"the server has ended with {status} after {number.name}: {self.said()}")

    async def connect(self) -> TubeClient:
        return await TubeClient.connect(f"127.0.0.1:{self.port}")

    def excuses(self, life: int) -> bool:
        return self.is_down or life != self.life

    def may_refuse(self) -> bool:
        return trio.current_time() < self.full_until

    async def disturb(self, fault: str, dice: Random) -> None:
        assert self.process is not None
        match fault:
            case "SIGSTOP":
                self.process.send_signal(signal.SIGSTOP)
                await trio.sleep(dice.uniform(0.1, 2.0))
                self.process.send_signal(signal.SIGCONT)
            case "full disk":
                await self._fill(dice.uniform(0.5, 4.0), is_ended=dice.random() < 0.4)
            case "death of an owner":
                await self._kill_one(f"owner-{dice.randrange(self.policy.slots)}")
            case "death of a frontend":
                await self._kill_one(f"frontend-{dice.randrange(self.policy.frontends)}")
            case _:
                await self.end(signal.SIGKILL if fault == "kill -9" else signal.SIGTERM)
                await trio.sleep(dice.uniform(0, 0.5))
                await self.launch()

    async def _kill_one(self, name: str) -> None:
        """Kill one server process, which may close existing connections."""
        assert self.process is not None
        parent = self.process.pid
        pid = children_of(parent).get(name)
        if pid is None:
            return  # it is restarting
        self.is_down = True
        os.kill(pid, signal.SIGKILL)
        await eventually(lambda: children_of(parent).get(name, pid) != pid, within=60)
        self.life += 1
        self.is_down = False

    def failures(self) -> bool:
        """Return whether the log shows a failure other than the injected kills."""
        said = self.log.read_text(errors="replace")
        return said.count("Traceback") > said.count("crashed: ProcessDied")

    async def _fill(self, seconds: float, *, is_ended: bool) -> None:
        """Fill the disk temporarily, sometimes across a restart."""
        ballast, self.full_until = self.disk / "ballast", inf
        end = trio.current_time() + seconds
        with ballast.open("ab", buffering=0) as file:
            while trio.current_time() < end:
                with suppress(OSError):
                    while file.write(bytes(4096)):
                        pass
                await trio.sleep(0.1)
                if is_ended:
                    is_ended = False
                    await self.disturb("kill -9", Random(0))
        ballast.unlink()
        self.full_until = trio.current_time() + 15

    def check(self) -> None:
        """Check that a clean shutdown left an intact directory without finished jobs."""
        found = check_directory(LocalFiles(), self.directory)
        if found.problem is not None or any(slot.damage or slot.jobs for slot in found.slots):
            self.ledger.violation(f"invalid data directory after shutdown: {found}"[:2000])


@asynccontextmanager
async def real_server(policy: Policy, ledger: Ledger, dice: Random) -> AsyncGenerator[SoakServer]:
    """Run a server process for the duration of the block."""
    with tempfile.TemporaryDirectory(prefix="soak-") as path:
        disk = Path(path, "disk")
        with small_disk(disk, 256 * FILE_SIZE * policy.is_small) as is_small:
            place = RealServer(disk, Path(path, "said"), policy, ledger)
            place.directory.mkdir()
            if policy.frontends:
                place.faults += ("death of an owner", "death of a frontend") * 2
            if is_small:
                place.faults += 2 * ("full disk",)
            elif policy.is_small:
                ledger.say("no file system can be mounted here: the disk is never full")
            try:
                await place.launch()
                yield place
                await place.end(signal.SIGTERM)
                place.check()
            finally:
                if place.process is not None:
                    place.process.kill()
                    with trio.CancelScope(shield=True):
                        await place.process.wait()
                if place.failures():
                    ledger.violation(f"the server logged a failure: {place.said()}")


# -- simulated server


class SimulatedDisk:
    """Real files with injected disk-full and I/O errors. It skips fsync, because power loss is not simulated."""

    def __init__(self) -> None:
        self.files = LocalFiles()
        self.is_full = False
        self.is_failing = False
        self.failures = 0

    def __getattr__(self, name: str) -> Any:
        found = getattr(self.files, name)
        if name in ("create", "open"):
            return lambda *args, **options: _SimulatedFile(self, found(*args, **options))
        return (lambda path: None) if name == "sync_directory" else found

    def write(self, file: OpenFile, end: int) -> None:
        """Inject any pending fault into a write that ends at this offset."""
        if self.is_failing:
            self.is_failing = False
            self.failures += 1
            raise OSError(errno.EIO, os.strerror(errno.EIO), str(file.path))
        if self.is_full and end > file.status().size:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), str(file.path))


class _SimulatedFile:
    def __init__(self, disk: SimulatedDisk, file: OpenFile) -> None:
        self._disk = disk
        self._file = file

    def __getattr__(self, name: str) -> Any:
        return getattr(self._file, name)

    def __enter__(self) -> _SimulatedFile:
        return self

    def __exit__(self, *error: object) -> None:
        self._file.close()

    def preallocate(self, size: int) -> None:
        self._disk.write(self._file, size)
        self._file.preallocate(size)

    def write(self, data: FileData, offset: int) -> None:
        self._disk.write(self._file, offset + len(data))
        self._file.write(data, offset)

    def sync(self, *, data_only: bool = False) -> None:
        pass


class SimulatedServer:
    """An in-process server with actor crashes and disk faults."""

    def __init__(self, directory: Path, policy: Policy, system: System, seed: int) -> None:
        self.directory = directory
        self.policy = policy
        self.disk = SimulatedDisk()
        self.faults: tuple[str, ...] = ("crash of an owner", "crash of the frontend", "disk error", "restart")
        self.restarts: tuple[str, ...] = ("restart",)
        if policy.is_small:
            self.faults += 2 * ("full disk",)
        self.owners = FaultPlan(seed, delay=0.001 * (seed % 2), longest=0.3)
        self.frontends = FaultPlan(seed)
        self.sessions = FaultPlan(seed, crash=0.01)
        self._system = system
        self._starts = 0
        self._full_until = -inf
        self._served: Served | None = None
        self._block = AsyncExitStack()

    @property
    def life(self) -> int:
        plans = self.owners, self.frontends, self.sessions
        return self._starts + self.disk.failures + sum(map(_crashes, plans))

    def excuses(self, life: int) -> bool:
        return self._served is None or life != self.life

    async def launch(self) -> None:
        sync = {"always": "always", "seconds": 0.05, "never": "never"}[self.policy.sync]
        server = serving(
            self._system,
            self.policy.slots,
            directory=self.directory,
            sync=sync,
            file_size=FILE_SIZE,
            owners=self.owners,
            frontends=self.frontends,
            sessions=self.sessions,
        )
        self._served = await self._block.enter_async_context(server)
        self._starts += 1

    async def end(self) -> None:
        self._served = None
        self._starts += 1
        await self._block.aclose()

    async def connect(self) -> TubeClient:
        if self._served is None:
            raise ConnectionRefusedError
        try:
            return await self._served.connect()
        except (ActorCrashed, ActorStopped) as error:
            raise ConnectionResetError from error

    def may_refuse(self) -> bool:
        return trio.current_time() < self._full_until

    async def disturb(self, fault: str, dice: Random) -> None:
        assert self._served is not None
        match fault:
            case "restart":
                await self.end()
                await trio.sleep(dice.uniform(0, 0.5))
                await self.launch()
            case "full disk":
                self.disk.is_full, self._full_until = True, inf
                await trio.sleep(dice.uniform(0.5, 4.0))
                self.disk.is_full, self._full_until = False, trio.current_time() + 2
            case "disk error":
                self.disk.is_failing = True
                await trio.sleep(dice.uniform(1, 2))
                self.disk.is_failing = False
            case _:
                plan = self.owners if fault == "crash of an owner" else self.frontends
                self._served.away = dice.choice((0.0, 0.5))
                before = _crashes(plan)
                plan.odds["crash"] = dice.choice((1.0, 0.01))
                with trio.move_on_after(2):
                    await eventually(lambda: _crashes(plan) > before)
                plan.odds["crash"] = 0.0
                await trio.sleep(1)

    def check(self) -> None:
        assert self._served is not None
        self._served.check()


def _crashes(plan: FaultPlan) -> int:
    return sum(fault.kind == "crash" for fault in plan.log)


@asynccontextmanager
async def simulated_server(policy: Policy, ledger: Ledger, dice: Random) -> AsyncGenerator[SoakServer]:
    """Run an in-process server for the duration of the block."""
    pauses = Random(dice.random())

    async def at_once(fn: Callable[[*Ts], T], /, *args: *Ts) -> T:
        """Run blocking work in virtual time, without a thread."""
        await trio.sleep(pauses.choice((0, 0.0001, 0.01)))
        return fn(*args)

    def lane(*args: object) -> object:
        return at_once

    with tempfile.TemporaryDirectory(prefix="soak-") as path, ExitStack() as stack:
        seed = dice.getrandbits(32)
        async with open_test_system(seed=seed, unread_failures=(TubesError, OSError)) as system:
            place = SimulatedServer(Path(path), policy, system, seed)
            for module, name, played in (
                (_owner, "DrainingLane", lane),
                (_slots, "DrainingLane", lane),
                (_fence, "LocalFiles", lambda: place.disk),
                (_slot, "wall_time", lambda: 1e9 + trio.current_time()),
            ):
                stack.enter_context(patch.object(module, name, played))
            await place.launch()
            yield place
            await place.end()
