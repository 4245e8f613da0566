"""`tenure tree --pid` and SIGUSR1 show the actors of a process that has no dashboard, and never disturb it."""

import json
import os
import re
import shutil
import signal
import stat
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest

import actors
from actors.cli import main
from actors.cli._commands import _attach
from tests._polling import wait_for
from tests._subprocess import ROOT, Child, environment

PROGRAM = Path(__file__).with_name("_unprepared.py")
NOBODY = 65534

needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="changes the user of a process")
attaches = pytest.mark.skipif(
    os.geteuid() != 0 and sys.platform != "linux", reason="only root may attach, even to a child"
)
pytestmark = [pytest.mark.system, attaches]


@contextmanager
def running(work, host="run", **options):
    """Run the program, and check afterward that it is alive and that no temporary file is left."""
    with Child(PROGRAM, host, work, fork=False, **options) as child:
        child.first_line = child.read_line()
        yield child
        assert child.process.poll() is None
        assert directories_for(child) == []


def directories_for(child):
    return [each for place in ("/tmp", "/dev/shm") for each in Path(place).glob(f"tenure-tree-{child.process.pid}-*")]


@pytest.fixture
def tree(capsys):
    def run(pid, *arguments, status=0):
        found = main(["tree", "--pid", str(pid), *arguments])
        output, errors = capsys.readouterr()
        assert found == status, errors
        return errors if status else output

    return run


def logged(child, text):
    wait_for(lambda: text in "".join(child.errors))
    return "".join(child.errors)


def test_an_idle_process_answers_with_each_option_and_prints_nothing(tree):
    with Child(PROGRAM, "run", "wait", fork=False) as child:
        child.expect("ready")
        pid = child.process.pid
        assert "/runner" in (plain := tree(pid))
        assert "in Runner.wait" not in plain
        assert "in Runner.wait" in tree(pid, "--stacks")
        assert "in Runner.wait" in tree(pid, "/runner")
        assert "/runner" not in tree(pid, "--filter", "other")
        assert [row["path"] for row in json.loads(tree(pid, "--json", "--under", "/runner"))["actors"]] == ["/runner"]
        assert "No such actor: /other" in tree(pid, "/other", status=2)
        assert "No such actor: /other" in tree(pid, "--under", "/other", status=2)
        assert (child.errors, directories_for(child)) == ([], [])


def test_a_process_that_never_waits_answers(tree):
    with running("busy") as child:
        (row,) = json.loads(tree(child.process.pid, "--json"))["actors"]
        assert row["handled"] > 0
        child.signal(signal.SIGUSR1)
        logged(child, "/runner")


@pytest.mark.parametrize("work", ["sleep", "spin"])
def test_a_blocked_event_loop_shows_its_handler(tree, work):
    with running(work) as child:
        child.signal(signal.SIGUSR1)
        for text in tree(child.process.pid), logged(child, f"in Runner.{work}"):
            before, _, stack = text.partition("The event loop has been blocked for at least")
            assert re.search(r"/runner +(Runner +)?running", before)
            (frame,) = stack.splitlines()[1:]
            assert frame.endswith(f"in Runner.{work}")


@pytest.mark.parametrize("loop", ["asyncio", "uvloop"])
def test_a_system_under_uvicorn_answers(tree, loop):
    with running(loop, "uvicorn") as child:
        text = tree(child.process.pid, "--stacks")
        assert text.startswith("web, up")
        assert "in Runner.wait" in text
        assert child.errors == []


def test_each_open_system_is_shown_also_in_another_thread(tree):
    with running("wait", "several") as child:
        lines = tree(child.process.pid, "--json").splitlines()
        assert [json.loads(line)["system"] for line in lines] == ["first", "second"]
        assert tree(child.process.pid, "/only-here").startswith("/only-here, Runner")


def test_child_processes_survive_the_signal_and_an_actors_process_answers(tree):
    with running("children") as child:
        remote, worker = map(int, child.first_line.split())
        for pid in child.process.pid, remote, worker:
            os.kill(pid, signal.SIGUSR1)
        logged(child, f"Dump of process {child.process.pid}:")
        logged(child, f"Dump of process {remote}:")
        assert "/remote" in tree(child.process.pid)
        assert f"process-{remote}, up" in tree(remote)
        child.send("")
        child.expect(child.first_line)


def test_a_stopped_process_times_out_and_does_nothing_when_it_continues(tree, monkeypatch):
    with running("idle") as child:
        child.signal(signal.SIGSTOP)
        with monkeypatch.context() as patch:
            patch.setattr(_attach, "TIMEOUT", 0.3)
            assert "did not answer within 0.3 s" in tree(child.process.pid, status=1)
        child.signal(signal.SIGCONT)
        child.signal(signal.SIGUSR1)
        assert "WARNING tenure.actors: Dump of process" in logged(child, "/runner").splitlines()[0]


def test_the_script_of_a_killed_command_does_nothing_after_its_deadline(tmp_path):
    for name in "query", "answer":
        (tmp_path / name).touch()
    exec(f"{_attach._SCRIPT}\nbegin({str(tmp_path)!r}, 0)", {})
    assert (tmp_path / "answer").read_bytes() == b""


def test_a_process_that_forbids_attaching_still_answers_the_signal(tree):
    with running("wait", env={**environment(), "PYTHON_DISABLE_REMOTE_DEBUG": "1"}) as child:
        error = tree(child.process.pid, status=1)
        assert "PYTHON_DISABLE_REMOTE_DEBUG" in error
        assert f"kill -USR1 {child.process.pid}" in error
        child.signal(signal.SIGUSR1)
        logged(child, "in Runner.wait")


def test_other_programs_are_refused_and_keep_running(tree):
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as other:
        assert "It must be a process of Python 3." in (error := tree(other.pid, status=1))
        assert "USR1" not in error
        assert other.poll() is None
    assert "is not running" in tree(other.pid, status=1)
    with Child("-c", "import time\nprint('ready', flush=True)\nwhile True: time.sleep(0.01)", fork=False) as plain:
        plain.expect("ready")
        assert "has no open actor system" in tree(plain.process.pid, status=1)
        assert (plain.process.poll(), plain.errors) == (None, [])


def test_another_version_of_python_is_refused_and_keeps_running(tree):
    python = shutil.which("python3", path=os.defpath)
    program = "import sys; print(sys.version_info[1], flush=True); input()"
    if python is None:
        pytest.skip("the operating system has no Python")
    with Child("-c", program, python=python, fork=False) as other:
        if int(other.read_line()) == sys.version_info.minor:
            pytest.skip("the operating system has the same Python")
        assert f"a process of Python 3.{sys.version_info.minor}" in tree(other.process.pid, status=1)
        assert (other.process.poll(), other.errors) == (None, [])


@needs_root
def test_only_root_and_the_user_of_the_process_can_read_the_answer(tree, monkeypatch):
    seen, read_answer = {}, _attach._read_answer

    def look_and_read(pid, answer):
        (directory,) = directories_for(child)
        for path in directory, *directory.iterdir():
            seen["." if path == directory else path.name] = path.stat().st_uid, stat.S_IMODE(path.stat().st_mode)
        return read_answer(pid, answer)

    monkeypatch.setattr(_attach, "_read_answer", look_and_read)
    with running("wait", "nobody") as child:
        assert "in Runner.wait" in tree(child.process.pid, "--stacks")
    assert seen == {".": (0, 0o711), "script.py": (0, 0o644), "query": (NOBODY, 0o600), "answer": (NOBODY, 0o600)}


@needs_root
def test_another_user_is_told_what_permission_it_needs():
    command = "import os, sys; from actors.cli import main; main(['tree', '--pid', '0']); import {}; os.setuid({})\n"
    command = command.format("actors.cli._commands._tree_process", NOBODY) + "sys.exit(main(sys.argv[1:]))"
    with running("idle") as child, Child("-c", command, "tree", "--pid", str(child.process.pid), fork=False) as user:
        status, output, errors = user.finish()
        assert (status, output) == (1, "")
        assert "permission denied. Run the command as root" in errors


@pytest.mark.parametrize("arguments", [[], ["--pid", "0"], ["--pid", "{}", "9100"], ["--pid", "{}", "/a", "/b"]])
def test_invalid_arguments_are_refused(arguments):
    assert main(["tree", *(each.format(os.getpid()) for each in arguments)]) == 2


def test_tenure_run_logs_the_dump_at_any_log_level():
    arguments = "-m", "actors.cli", "run", "tests.actors.cli._unprepared:main", "--log-level", "error"
    with Child(*arguments, cwd=ROOT, fork=False) as child:
        child.expect("ready")
        child.signal(signal.SIGUSR1)
        logged(child, "in Runner.wait")


def test_the_log_has_every_actor_of_a_large_system():
    with running("many") as child:
        child.signal(signal.SIGUSR1)
        assert logged(child, "name-1999 ").count("/one-of-many") == 2000


@pytest.mark.parametrize(("host", "text"), [("handler", "own handler"), ("faulthandler", "most recent call first")])
def test_a_handler_of_the_program_keeps_the_signal(host, text):
    with running("idle", host) as child:
        child.signal(signal.SIGUSR1)
        assert "Dump of process" not in logged(child, text)


def test_a_program_restores_the_signals_when_it_ends():
    async def handlers(system):
        return [signal.getsignal(number) for number in (signal.SIGUSR1, signal.SIGURG)]

    assert signal.SIG_DFL not in actors.run(handlers)
    assert [signal.getsignal(number) for number in (signal.SIGUSR1, signal.SIGURG)] == [signal.SIG_DFL] * 2
