"""The bank of entities in three real processes, on etcd and PostgreSQL or on one shared SQLite file.

Each round has a rolling restart, a timed failover, and random faults. The whole history is checked at the end.
"""

from __future__ import annotations

import select
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from random import Random

import attrs
import msgspec
import trio

from tests._postgres import PostgresServer
from tests.actors.entities._bank import INJECTED, AccountState, Attempt, check_history, is_settled
from tests.leases._etcd import EtcdServer
from tests.soak._bank_service import TIMEOUT, TTL
from tools.conformance import ROOT

MAX_FAILOVER = TTL + 2


class BankProcess:
    """A restartable `_bank_service`."""

    def __init__(self, name, folder, urls):
        self.name, self.folder, self.urls = name, folder, urls
        self.starts = 0
        self.start()

    def start(self):
        self.starts += 1
        history = self.folder / f"{self.name}{self.starts}.history"
        command = [sys.executable, "-m", "tests.soak._bank_service", self.name, history, *self.urls]
        with (self.folder / "log").open("ab") as log:
            self.child = subprocess.Popen(command, cwd=ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log)

    def run(self, command):
        """Call a method of the service, and return its result as JSON."""
        self.child.stdin.write(f"{command}\n".encode())
        self.child.stdin.flush()
        assert select.select([self.child.stdout], [], [], 2 * TIMEOUT)[0], f"{command} timed out on {self.name}"
        reply = self.child.stdout.readline()
        assert reply, f"process {self.name} exited during {command}"
        return reply

    def stop(self):
        self.child.terminate()
        status = self.child.wait(2 * TIMEOUT)
        self.close()
        assert status == 0, f"process {self.name} exited with status {status}"

    def close(self):
        with self.child:
            self.child.kill()

    @contextmanager
    def killed(self):
        assert self.child.poll() is None, f"process {self.name} exited by itself"
        self.close()
        yield
        self.start()

    @contextmanager
    def paused(self):
        self.child.send_signal(signal.SIGSTOP)
        yield
        self.child.send_signal(signal.SIGCONT)


@attrs.define
class BankSoak:
    processes: list[BankProcess]
    outages: dict
    """Functions that return a context manager for a store outage, by name."""
    random: Random
    max_fault_seconds: float
    counts: Counter = attrs.Factory(Counter)
    failovers: list[float] = attrs.Factory(list)
    rolling_restarts: list[tuple[float, float]] = attrs.Factory(list)

    def wait_until_serving(self):
        for process in self.processes:
            process.run("probe")
        time.sleep(self.random.uniform(0.1, 0.3) * self.max_fault_seconds)

    def rolling_restart(self):
        started = time.monotonic()
        for process in self.processes:
            process.stop()
            process.start()
            process.run("probe")
        self.wait_until_serving()
        self.rolling_restarts.append((started, time.monotonic()))
        self.counts["rolling restarts"] += 1
        for process in self.processes:  # The next fault must not fail a request that counts toward this restart.
            process.run("finish_requests")

    def failover(self):
        victim, survivor = self.random.sample(self.processes, 2)
        started = time.monotonic()
        with victim.killed():
            survivor.run("probe")
            self.failovers.append(time.monotonic() - started)
        self.wait_until_serving()

    def inject_faults(self):
        """Inject each kind of fault once. Half of the store outages overlap a fault of a process."""
        of_processes = {"kill -9": BankProcess.killed, "SIGSTOP": BankProcess.paused}
        plans = [[name] for name in of_processes]
        plans += [[*self.random.sample(list(of_processes), self.random.randrange(2)), name] for name in self.outages]
        self.random.shuffle(plans)
        for plan in plans:
            victim = self.random.choice(self.processes)
            with ExitStack() as stack:
                for name in plan:
                    stack.enter_context(of_processes[name](victim) if name in of_processes else self.outages[name]())
                    self.counts[f"faults: {name}"] += 1
                time.sleep(self.random.uniform(0, self.max_fault_seconds))
            self.wait_until_serving()

    def audit(self):
        """Stop the requests, and return all accounts once the reminders and the outbox have drained."""
        for process in self.processes:
            process.run("stop_requests")
        deadline = time.monotonic() + TIMEOUT
        while True:
            statements = msgspec.json.decode(self.processes[0].run("statements"), type=dict[str, AccountState])
            if is_settled(statements) or time.monotonic() > deadline:
                return statements
            time.sleep(1)

    def check_rolling_restarts(self, attempts):
        for start, end in self.rolling_restarts:
            during = [each for each in attempts if start <= each.started <= end]
            failed = [each for each in during if each.error and INJECTED not in each.error]
            assert not failed, f"a rolling restart failed {len(failed)} requests: {failed[:3]}"
            self.counts["requests during rolling restarts"] += len(during)


@contextmanager
def _outage(stop, start):
    stop()
    yield
    start()


def _start_servers(stack):
    """Start PostgreSQL and etcd, and return their URLs and outages."""
    postgres, etcd = stack.enter_context(PostgresServer()), stack.enter_context(EtcdServer())

    def start_etcd():
        etcd.launch()
        trio.run(etcd.ready)

    return [postgres.create_database(), etcd.url("bank")], {
        "PostgreSQL restart": partial(_outage, postgres.stop, postgres.start),
        "PostgreSQL kill -9": partial(_outage, postgres.kill, postgres.start),
        "etcd kill -9": partial(_outage, etcd.kill, start_etcd),
    }


def soak_entities(store, seconds, seed, say, *, max_failover=MAX_FAILOVER, max_fault_seconds=2 * TTL):
    """Run rounds for `seconds`, or at least one, and return the counts. Raises `AssertionError` for a violation."""
    folder = Path(tempfile.mkdtemp(prefix="tenure-bank-"))
    say(f"entities on {store}, {seconds:g} s, seed {seed}. A failed run keeps its log and history in {folder}")
    with ExitStack() as stack:
        urls, outages = _start_servers(stack) if store == "postgres" else ([f"sqlite:{folder}/bank.db"], {})
        soak = BankSoak([BankProcess(name, folder, urls) for name in "abc"], outages, Random(seed), max_fault_seconds)
        for process in soak.processes:
            stack.callback(process.close)
        soak.wait_until_serving()
        deadline = time.monotonic() + seconds
        while not soak.failovers or time.monotonic() < deadline:
            soak.rolling_restart()
            soak.failover()
            soak.inject_faults()
        statements = soak.audit()
        for process in soak.processes:
            process.stop()
    # A kill can leave an incomplete last line.
    lines = (line for file in folder.glob("*.history") for line in file.read_bytes().split(b"\n")[:-1])
    attempts = [msgspec.json.decode(line, type=Attempt) for line in lines]
    check_history(attempts, statements)
    soak.check_rolling_restarts(attempts)
    soak.counts.update(f"requests: {each.outcome}" for each in attempts)
    for name, number in sorted(soak.counts.items()):
        say(f"    {name:40} {number:7}")
    say(f"    failovers with a TTL of {TTL} s: {', '.join(f'{each:.1f}' for each in soak.failovers)} s")
    assert max(soak.failovers) <= max_failover, f"a failover took more than {max_failover} s"
    errors = [line for line in (folder / "log").read_text().splitlines() if " ERROR " in line]
    assert not errors, f"the processes logged errors: {errors[:3]}"
    shutil.rmtree(folder)
    return soak.counts
