"""Start copies of `_service.py` on one store, inject faults, and check what the copies have promised."""

import json
import signal
import sqlite3
import subprocess
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

import pytest
import trio

from actors.metadata_io import open_state_file
from leases import open_store
from tests._polling import wait_for
from tests._subprocess import TIMEOUT, Child, environment

MODULE = "tests.actors.composing._service"
COMMANDS = {"tenure run": ("-m", "actors.cli", "run", f"{MODULE}:serve"), "actors.run": ("-m", MODULE)}
PRELOAD = "actors.keepalive", "actors.metadata_io", "actors.scheduled", "actors.tubes", "leases.etcd", "psycopg"

SHORT_TTL = 5
"""Seconds, for the tests that wait for a lease to expire. It is the least that a channel on etcd accepts."""


def read_state_file(path: Path) -> list[str]:
    async def read():
        async with open_state_file(path, list[str]) as file:
            return file.value

    return trio.run(read)


def wait_while_running(child: Child, condition) -> None:
    """Poll `condition`, and fail at once if `child` has exited without meeting it."""

    def is_met():
        if child.process.poll() is None:
            return condition()
        status, _, errors = child.finish()
        assert condition(), f"the process exited with status {status}:\n{errors}"
        return True

    wait_for(is_met, describe=lambda: "".join(child.lines[-20:] + child.errors[-60:]))


@contextmanager
def locked_database(path: Path):
    """Hold the write lock of a SQLite file, which is an outage for every other process."""
    with closing(sqlite3.connect(path, timeout=TIMEOUT, isolation_level=None)) as connection:
        connection.execute("BEGIN IMMEDIATE")
        yield


@contextmanager
def small_disk(path: Path, size: str):
    """Mount a tmpfs at the new directory `path`, or skip the test."""
    path.mkdir()
    mounted = subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size}", "tmpfs", path], capture_output=True)
    if mounted.returncode != 0:
        pytest.skip(f"cannot mount a tmpfs: {mounted.stderr.decode().strip()}")
    try:
        yield
    finally:
        subprocess.run(["umount", "--lazy", path], check=True)


class FullDisk:
    """Takes all free space of a `small_disk` for a `with` block."""

    def __init__(self, path: Path) -> None:
        self._path = path / "filler"

    def __enter__(self):
        self.fill()
        return self

    def __exit__(self, *_: object) -> None:
        self._path.unlink()

    def fill(self) -> None:
        """Take the space that is free now. A save that was in progress frees the blocks of the file it replaces."""
        with self._path.open("ab", buffering=0) as file, pytest.raises(OSError, match="No space left"):
            while True:
                file.write(bytes(1 << 16))


class Service(Child):
    """A process of the service. `settings` are those of `_service.Settings`, and `switches` are on from the start."""

    def __init__(self, folder: Path, *, command="tenure run", within=None, switches=(), **settings) -> None:
        self.state_file, self._switches = Path(settings["state_file"]), folder
        folder.mkdir()
        for switch in switches:
            self.turn_on(switch)
        variables = environment() | {"SERVICE": json.dumps(settings | {"switches": folder}, default=str)}
        options = () if within is None else ("--within", str(within))
        super().__init__(*COMMANDS[command], *options, env=variables, preload=PRELOAD)

    def turn_on(self, switch: str) -> None:
        (self._switches / switch).touch()

    def turn_off(self, switch: str) -> None:
        (self._switches / switch).unlink()

    def details(self, event: str) -> list:
        """Return the detail of each report of `event` so far."""
        return [detail for name, detail in self.events() if name == event]

    def wait_until(self, condition) -> None:
        wait_while_running(self, condition)

    def wait_for_event(self, event: str, count: int = 1) -> None:
        """Wait until the process has reported `event` at least `count` times."""
        self.wait_until(lambda: len(self.details(event)) >= count)

    def wait_for_more(self, event: str, count: int = 2) -> None:
        self.wait_for_event(event, len(self.details(event)) + count)

    def pause_at(self, switch: str) -> None:
        """Turn on `switch`, and wait until it has stopped something."""
        self.turn_on(switch)
        self.wait_until(lambda: switch in self.details("paused"))

    def begin_shutdown(self) -> None:
        self.signal(signal.SIGTERM)
        self.wait_for_event("stopping")

    def expect_exit(self, *statuses: int) -> str:
        """Check the exit status, the transaction's end, and that the file has each recorded order. Return stderr."""
        status, _, errors = self.finish()
        assert status in statuses, errors
        assert bool(self.details("committed")) == (status == 0), errors
        assert set(self.details("recorded")) <= set(read_state_file(self.state_file))
        return errors

    def stop(self) -> None:
        self.signal(signal.SIGTERM)
        self.expect_exit(0)


class Deployment(ExitStack):
    """The processes of one test, which are killed at the end of a `with` block. `outage` returns a context manager."""

    def __init__(self, folder: Path, url: str, outage) -> None:
        super().__init__()
        self.folder, self.url, self.outage = folder, url, outage
        self.ttl: int | None = None
        self.services: list[Service] = []

    def launch(self, name: str = "east", **options) -> Service:
        """Start a process whose state file is in the directory `name`."""
        folder = self.folder
        shared = {"url": self.url, "ttl": self.ttl, "leader_file": folder / "leader"}
        own = {"state_file": folder / name / "recorded"}
        service = Service(folder / f"switches-{len(self.services)}", **shared | own | options)
        self.services.append(self.enter_context(service))
        return service

    def start(self, name: str = "east", **options) -> Service:
        """Like `launch`, but wait until the actors have started."""
        service = self.launch(name, **options)
        service.wait_for_event("ready")
        return service

    def start_leader_and_standby(self, **leader_options) -> tuple[Service, Service]:
        leader = self.start("east", **leader_options)
        leader.wait_for_event("confirmed")
        standby = self.start("west")
        standby.wait_until(lambda: self.count_contenders() == 2)
        return leader, standby

    def count_contenders(self) -> int:
        """Return the number of processes that hold the leader's lock or wait for it."""

        async def count():
            async with open_store(self.url) as store:
                return await store.count("claims/intake/")

        return trio.run(count)

    def orders(self, event: str) -> set[str]:
        return {order for service in self.services for order in service.details(event)}

    def check_no_order_is_lost(self) -> None:
        """After all processes have ended, let a new one empty the channel, and compare the files with the promises."""
        confirmed = self.orders("confirmed")
        assert confirmed
        last = self.start(takes_orders=False)
        last.wait_until(lambda: confirmed <= self.orders("recorded"))
        last.stop()
        files = [read_state_file(path) for path in {service.state_file for service in self.services}]
        assert confirmed <= {order for file in files for order in file}
        assert not any(service.details("overlap") for service in self.services)

    def leaders(self) -> list[Service]:
        """Return the process of each term in order. All processes of a machine share the monotonic clock."""
        runs = [(time, service) for service in self.services for time in service.details("leading")]
        ordered = [service for _, service in sorted(runs, key=lambda run: run[0])]
        return [service for service, before in zip(ordered, [None, *ordered], strict=False) if service is not before]
