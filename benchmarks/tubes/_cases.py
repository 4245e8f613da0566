"""The loads that are put on every server, and the commands by which the servers are started."""

from __future__ import annotations

import shutil
import sys
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Final

import attrs

from benchmarks._common._harness import Case, CaseFailed, Sample
from benchmarks._common._processes import Worker
from benchmarks.channels._traffic import order
from benchmarks.leases._server import child
from benchmarks.tubes import _disk

JOBS: Final = 200_000
"""How many are kept to see what one takes."""
SLOTS: Final = 4
FEW: Final = 10
"""Clients that wait while one job is put."""
MANY: Final = 1000
"""The same, where they are many."""

_ADDRESS: Final = ("-l", "127.0.0.1", "-p", "{port}")
_SYNCED: Final = ("-b", "{store}", "-f", "0")


def beanstalkd() -> list[str]:
    """The C server, as the system has it."""
    found = shutil.which("beanstalkd")
    if found is None:
        raise CaseFailed("there is none here: apt install beanstalkd")
    return [found, *_ADDRESS]


def tenure() -> list[str]:
    """Ours, as it is installed beside this Python."""
    program = Path(sys.executable).with_name("tenure")
    if not program.exists():
        raise CaseFailed(f"there is no {program}: pip install -e .")
    return [str(program), "tubes", *_ADDRESS]


def echo() -> list[str]:
    """The floor."""
    return [sys.executable, "-m", "benchmarks.tubes._echo", "{port}"]


@attrs.frozen
class Target:
    """A server under a name, and the process that starts it and is its clients."""

    name: str
    command: Callable[[], Sequence[str]]
    worker: Worker
    flags: Sequence[str] = ()

    def case(self, load: str, n: int, do: str, *, fixed: bool = False, **more: object) -> Case:
        """A load on it as a case. Servers have it one after the other, and so do few idle clients and many."""

        def run(wanted: int) -> Sample:
            server = [*self.command(), *self.flags]
            answer = order(self.worker, do, server=server, n=wanted, **more)
            n = int(answer["n"])
            extra = {"clients": answer["load"] / n, "bytes_each": answer.get("bytes_each", 0.0)}
            return Sample(n, answer["wall"], answer["cpu"], extra)

        return Case(f"{self.name}.{load}", load.rpartition("_")[2], n, run, optional=True, fixed=fixed)


def cases(stack: ExitStack, many: int = MANY) -> list[Case]:
    """All loads but the memory, on servers that run until the stack is left. `many` are the clients that wait."""

    def target(name: str, command: Callable[[], Sequence[str]], *flags: str) -> Target:
        return Target(name, command, stack.enter_context(child("tubes._load")), flags)

    theirs, ours = target("beanstalkd", beanstalkd), target("tenure", tenure)
    family = target("processes", tenure, "--slots", "2", "--processes", "2")
    spread = target(f"tenure{SLOTS}", tenure, "--slots", str(SLOTS))
    made = [target("trio", echo).case("sequential", 20_000, "work", echo=True)]
    for one in (theirs, ours, spread):
        made += [
            one.case("sequential", 20_000, "work"),
            one.case("pipelined", 60_000, "work", depth=16),
            one.case("clients", 60_000, "work", clients=16, depth=16),
            one.case("watching", 10_000, "work", watched=8),
        ]
    made.append(family.case("clients", 60_000, "work", clients=16, depth=16))
    for one in (theirs, ours):
        made += [one.case("few_idle", 3_000, "wait", idle=FEW), one.case("many_idle", 3_000, "wait", idle=many)]
    made += [
        target("beanstalkd", beanstalkd, *_SYNCED).case("synced", 3_000, "work", clients=16),
        target("tenure", tenure, *_SYNCED).case("synced", 15_000, "work", clients=16),
        _disk.case("disk.synced", "synced", 15_000),
    ]
    return made


def memory(stack: ExitStack, jobs: int) -> list[Case]:
    """What a job takes, in a fresh server each time."""
    return [
        Target(name, command, stack.enter_context(child("tubes._load"))).case(
            "kept", jobs, "keep", fixed=True, fresh=True
        )
        for name, command in (("beanstalkd", beanstalkd), ("tenure", tenure))
    ]
