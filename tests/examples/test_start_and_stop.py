"""Each example starts by its path and with `-m`, and stops at Ctrl-C without a traceback or a leftover process."""

import os
import re
import shutil
import signal
from collections.abc import Generator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from tests._polling import wait_for
from tests._ports import free_port
from tests._subprocess import ROOT, Child, environment
from tests.examples.programs import is_listening, until
from tests.leases._etcd import require_etcd
from tests.leases.payload._redis import require_redis

pytestmark = pytest.mark.system

# The text at which each example gets Ctrl-C, and its exit status. Where an example has child processes, the text shows
# that they have answered.
INTERRUPTIONS = {
    "channel": ("and died with", 130),
    "cluster": ("is killed, and replaced", 130),
    "components": ("recorded", 0),
    "cpu_pool": ("primes by 1 process", 130),
    "everything": ("the shop is open", 0),
    "feed_client": ("client received", 130),
    "gateway": ("listening on", 0),
    "hello": ("Hello, world!", 130),
    "jobs": ("resized cat.jpg", 130),
    "leader": ("wait in line", 130),
    "lease_holders": ("ben takes index", 130),
    "maintenance": ("press Ctrl-C", 0),
    "page": ("The shop is open", 0),
    "pipeline": ("retrying", 130),
    "remote": ("the balance is", 130),
    "supervision": ("the caller gets", 130),
    "websocket_gateway": ("listening on", 0),
    "word_index": ("files in", 130),
}
# These servers print nothing themselves. The test replaces this text to give them a free port.
FIXED_PORTS = {
    "assistant": ("uvicorn.run(api)", "uvicorn.run(api, port={})"),
    "chat": ("uvicorn.run(api)", "uvicorn.run(api, port={})"),
    "rooms": ("system, 7000", "system, {}"),
}

# The example signals itself, because a short one could end before a signal from the test arrives.
SITECUSTOMIZE = """
import builtins, os, signal, sys

sys.path[:] = [entry for entry in sys.path if entry != {root!r}]

def print_and_interrupt(*values, **options):
    plain_print(*values, **options)
    if {text!r} in " ".join(map(str, values)):
        builtins.print = plain_print
        os.killpg(0, signal.{signal})

if {text!r} and os.getpid() == os.getsid(0):
    plain_print, builtins.print = print, print_and_interrupt
"""


def commands(names) -> list:
    """Return the ways to start each of these examples, as parameters."""
    cases = []
    for name in names:
        ways = {"path": f"examples/{name}.py", "module": f"-m examples.{name}"}
        cases += [pytest.param(name, command.split(), id=f"{name}-{way}") for way, command in ways.items()]
    return cases


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    """A folder with a copy of the examples, in which they can also write their data."""
    shutil.copytree(ROOT / "examples", tmp_path / "checkout/examples")
    return tmp_path / "checkout"


@contextmanager
def in_own_session(
    command: list[str], checkout: Path, interrupt_at: str = "", signal_name: str = "SIGINT"
) -> Generator[Child]:
    """Start an example as from a terminal, after a `pip install` that is not editable and so omits `examples`."""
    site = checkout.with_name("site")
    site.mkdir()
    for package in ("_tenure", "actors", "leases", "lifecycle", "transport"):
        (site / package).symlink_to(ROOT / package)
    (site / "sitecustomize.py").write_text(SITECUSTOMIZE.format(root=str(ROOT), text=interrupt_at, signal=signal_name))
    variables = environment() | {"PYTHONPATH": str(site)}
    with Child(*command, cwd=checkout, env=variables, start_new_session=True) as child:
        try:
            yield child
        finally:
            for pid in processes_of(child):
                with suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)


def processes_of(child: Child) -> list[int]:
    """Return the IDs of the running processes in the session of `child`."""
    found = []
    for path in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            state, _, _, session, *_ = (path / "stat").read_text().rpartition(")")[2].split()
            if int(session) == child.process.pid and state != "Z":
                found.append(int(path.name))
    return found


def assert_stops_quietly(child: Child, expected_status: int) -> None:
    status, output, errors = child.finish()
    assert status == expected_status, output + errors
    assert not re.search("Traceback|KeyboardInterrupt|NOT HEALTHY|Warning:", output + errors), output + errors
    wait_for(lambda: not processes_of(child))


def test_every_example_has_a_case() -> None:
    assert sorted(INTERRUPTIONS | FIXED_PORTS) == sorted(path.stem for path in ROOT.glob("examples/[!_]*.py"))


@pytest.mark.parametrize(("name", "command"), commands(INTERRUPTIONS))
def test_example_starts_and_stops_quietly_at_ctrl_c(name: str, command: list[str], checkout: Path) -> None:
    if name in ("cluster", "leader"):
        require_etcd("alternate")
    if name == "cluster":
        require_redis()
        command = [*command, "--frames", "3"]
    text, status = INTERRUPTIONS[name]
    with in_own_session(command, checkout, text) as child:
        assert_stops_quietly(child, status)
    assert text in "".join(child.lines)


@pytest.mark.parametrize("name", ["cluster", "leader", "remote"])
def test_closing_the_terminal_leaves_no_child_with_a_process_group_of_its_own(name: str, checkout: Path) -> None:
    if name != "remote":
        require_etcd("alternate")
    if name == "cluster":
        require_redis()
    command = ["-m", f"examples.{name}", *(["--frames", "3"] if name == "cluster" else [])]
    with in_own_session(command, checkout, INTERRUPTIONS[name][0], "SIGHUP") as child:
        assert_stops_quietly(child, 128 + signal.SIGTERM)


@pytest.mark.parametrize(("name", "command"), commands(FIXED_PORTS))
def test_server_listens_and_stops_quietly_at_ctrl_c(name: str, command: list[str], checkout: Path) -> None:
    source, port = checkout / f"examples/{name}.py", free_port()
    old, new = FIXED_PORTS[name]
    assert old in source.read_text()
    source.write_text(source.read_text().replace(old, new.format(port)))
    with in_own_session(command, checkout) as child:
        until(lambda: is_listening(port), child.process)
        os.killpg(child.process.pid, signal.SIGINT)
        assert_stops_quietly(child, 0)
