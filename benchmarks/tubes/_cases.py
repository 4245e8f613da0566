"""The workloads and server command lines of the tube benchmarks."""

import shutil
import sys
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Final

import attrs

from benchmarks._common._harness import Case, CaseFailed, Sample
from benchmarks._common._processes import Worker
from benchmarks.channels._traffic import send_command
from benchmarks.leases._server import child
from benchmarks.tubes import _disk

JOBS: Final = 200_000
"""Jobs stored to measure memory per job."""
BACKLOG: Final = 1_000_000
"""Jobs stored before a restart or a compaction."""
CONNECTIONS: Final = 5000
"""Connections opened to measure memory per connection."""
SLOTS: Final = 4
FEW: Final = 10
"""Waiting clients in the `few_idle` case."""
MANY: Final = 1000
"""Waiting clients in the `many_idle` case."""

_ADDRESS: Final = ("-l", "127.0.0.1", "-p", "{port}")
# The servers have different defaults for -f, so both get it.
_LOGGED: Final = ("-b", "{store}", "-f", "50")
_SYNCED: Final = ("-b", "{store}", "-f", "0")


def beanstalkd() -> list[str]:
    """Return the command line of the beanstalkd on PATH."""
    found = shutil.which("beanstalkd")
    if found is None:
        raise CaseFailed("beanstalkd is not installed: apt install beanstalkd")
    return [found, *_ADDRESS]


def tenure() -> list[str]:
    """Return the command line of the `tenure tubes` in this environment."""
    program = Path(sys.executable).with_name("tenure")
    if not program.exists():
        raise CaseFailed(f"{program} not found: pip install -e .")
    return [str(program), "tubes", *_ADDRESS]


def echo() -> list[str]:
    """Return the command line of the echo baseline."""
    return [sys.executable, "-m", "benchmarks.tubes._echo", "{port}"]


@attrs.frozen
class Target:
    """A server under test, and the worker that starts it and generates load."""

    name: str
    command: Callable[[], Sequence[str]]
    worker: Worker
    flags: Sequence[str] = ()

    def case(self, load: str, n: int, do: str, *, fixed: bool = False, **more: object) -> Case:
        """Return a case for one workload. It shares a family with the workloads that have the same name suffix."""

        def run(wanted: int) -> Sample:
            server = [*self.command(), *self.flags]
            if self.command is tenure and "-b" not in self.flags:
                server.append("--in-memory")  # beanstalkd's default
            answer = send_command(self.worker, do, server=server, n=wanted, **more)
            n = int(answer["n"])
            extra = {"clients": answer["load"] / n} | {key: answer.get(key, 0.0) for key in ("bytes_each", "stall_ms")}
            return Sample(n, answer["wall"], answer["cpu"], extra)

        return Case(f"{self.name}.{load}", load.rpartition("_")[2], n, run, optional=True, fixed=fixed)


def cases(stack: ExitStack, many: int = MANY) -> list[Case]:
    """Return the throughput cases, with up to `many` waiting clients. Servers run until `stack` closes."""

    def target(name: str, command: Callable[[], Sequence[str]], *flags: str) -> Target:
        return Target(name, command, stack.enter_context(child("tubes._load")), flags)

    theirs, ours = target("beanstalkd", beanstalkd), target("tenure", tenure)
    multiprocess = target("processes", tenure, "--slots", "2", "--processes", "2")
    sharded = target(f"tenure{SLOTS}", tenure, "--slots", str(SLOTS))
    made = [target("trio", echo).case("sequential", 20_000, "work", echo=True)]
    for one in (theirs, ours, sharded):
        made += [
            one.case("sequential", 20_000, "work"),
            one.case("concurrent", 60_000, "work", clients=16),
            one.case("pipelined", 60_000, "work", depth=16),
            one.case("clients", 60_000, "work", clients=16, depth=16),
            one.case("watching", 10_000, "work", watched=8),
        ]
    made.append(multiprocess.case("concurrent", 30_000, "work", clients=16))
    made.append(multiprocess.case("clients", 60_000, "work", clients=16, depth=16))
    for one in (theirs, ours):
        made += [one.case("few_idle", 3_000, "wait", idle=FEW), one.case("many_idle", 3_000, "wait", idle=many)]
    for one in (target("beanstalkd", beanstalkd, *_LOGGED), target("tenure", tenure, *_LOGGED)):
        made += [one.case("logged", 20_000, "work"), one.case("logged16", 60_000, "work", clients=16)]
    made += [
        target("beanstalkd", beanstalkd, *_SYNCED).case("synced", 3_000, "work", clients=16),
        target("tenure", tenure, *_SYNCED).case("synced", 15_000, "work", clients=16),
        _disk.case("disk.synced", "synced", 15_000),
    ]
    return made


def capacity(stack: ExitStack, scale: float, connections: int) -> list[Case]:
    """Return the memory and compaction cases, each on a fresh server. `scale` multiplies the numbers of jobs."""
    worker = stack.enter_context(child("tubes._load"))
    jobs, backlog = int(JOBS * scale), int(BACKLOG * scale)
    made = [Target("tenure", tenure, worker, _LOGGED).case("compacting", backlog, "compact", fixed=True, fresh=True)]
    for name, command in (("tenure", tenure), ("beanstalkd", beanstalkd)):
        plain, logged = Target(name, command, worker), Target(name, command, worker, _LOGGED)
        made += [
            plain.case("kept", jobs, "keep", fixed=True, fresh=True),
            plain.case("connected", connections, "connect", fixed=True, fresh=True),
            logged.case("replayed", backlog, "replay", fixed=True, fresh=True),
        ]
    return made
