"""The pytest fixtures. Expected failures run in a separate pytest session."""

import os
import random
import re
import subprocess
import sys
from importlib.metadata import entry_points
from pathlib import Path

import attrs
import pytest
import trio

import actors.testing
from actors import Actor, Request, System, handles
from tools.conformance import ROOT

pytestmark = pytest.mark.system

IS_INSTALLED = any(point.name == "tenure" for point in entry_points(group="pytest11"))
PATHS = {**os.environ, "PYTHONPATH": os.pathsep.join([str(ROOT), *os.environ.get("PYTHONPATH", "").split(os.pathsep)])}
# Unrelated plugins take most of a small session's time.
PLUGIN = ("-pno:anyio", "-pno:hypothesispytest", "-pno:pytest_cov", "-pno:time_machine", "-pno:timeout", "-pno:xdist")
PLUGIN += () if IS_INSTALLED else ("-p", "actors.testing._plugin")


@attrs.frozen
class Get(Request[int]):
    pass


class Three(Actor[Get]):
    @handles(Get)
    def get(self, msg: Get) -> int:
        return 3


# -- in this pytest session


async def test_a_test_has_a_system_on_a_virtual_clock(actor_system: System) -> None:
    assert trio.current_time() == 0
    assert await (await actor_system.spawn(Three)).ask(Get()) == 3
    await trio.sleep(86_400)
    assert actor_system._core.inline


async def test_a_test_can_run_with_inline_dispatch_and_without(
    actor_system_both: System, inline_dispatch: bool
) -> None:
    assert actor_system_both._core.inline is inline_dispatch
    assert await (await actor_system_both.spawn(Three)).ask(Get()) == 3


def test_both_dispatch_modes_are_collected(request) -> None:
    name = test_a_test_can_run_with_inline_dispatch_and_without.__name__
    tests = [each for each in request.node.parent.collect() if getattr(each, "originalname", None) == name]
    assert [each.callspec.params["inline_dispatch"] for each in tests] == [True, False]


@pytest.mark.actor_system(inline=False, shutdown_within=77)
async def test_a_mark_sets_options(actor_system: System) -> None:
    assert not actor_system._core.inline
    actor_system.drain()
    assert actor_system.deadline.end == 77


@pytest.mark.actor_system(seed=5)
@pytest.mark.parametrize("number", [1, 2])
async def test_the_seed_is_fixed(actor_system: System, number: int) -> None:
    assert actor_system.random.random() == random.Random(5).random()


@pytest.mark.actor_system(real_clock=True)
async def test_the_clock_can_be_the_real_one(actor_system: System) -> None:
    assert type(trio.lowlevel.current_clock()).__name__ == "SystemClock"
    assert await (await actor_system.spawn(Three)).ask(Get()) == 3


async def test_a_clock_of_the_test_is_left_alone(actor_system: System, mock_clock: trio.testing.MockClock) -> None:
    assert trio.lowlevel.current_clock() is mock_clock
    assert await (await actor_system.spawn(Three)).ask(Get()) == 3


@pytest.fixture
async def three(actor_system: System) -> object:
    return await actor_system.spawn(Three, name="three")


async def test_fixtures_can_depend_on_actor_system(three: object, actor_system: System) -> None:
    assert actor_system.find("/three", Three) is three


# -- in a separate pytest session


def run_pytest(place: Path, *args: str, ini: str = "trio_mode = true") -> subprocess.CompletedProcess[str]:
    settings = f"[pytest]\naddopts = --strict-markers --strict-config\nfilterwarnings = error\n{ini}\n"
    (place / "pytest.ini").write_text(settings)
    env = {name: value for name, value in PATHS.items() if name != "PYTEST_ADDOPTS"}
    command = (sys.executable, "-W", "error", "-m", "pytest", "-p", "no:cacheprovider", *PLUGIN, *args)
    return subprocess.run(command, cwd=place, env=env, capture_output=True, text=True, timeout=100, check=False)


FAILING = """
from __future__ import annotations

import attrs
import pytest
import trio

from actors import Actor, Child, Inbox, Request, handles, one_for_one

@attrs.frozen
class Break:
    pass

class Broken(Actor[Break]):
    @handles(Break)
    def on_break(self, msg: Break) -> None:
        raise ValueError("broken")

async def ignore_cancel(inbox: Inbox[Break]) -> None:
    async for _ in inbox:
        with trio.CancelScope(shield=True):
            await trio.sleep_forever()

async def slow(inbox: Inbox[Break]) -> None:
    async for _ in inbox:
        await trio.sleep(100)

async def test_leak(actor_system):
    (await actor_system.spawn(ignore_cancel, name="ignore_cancel")).tell(Break())
    await trio.sleep(1)

async def test_unhealthy(actor_system):
    (await actor_system.spawn(slow, name="slow")).tell(Break())
    await trio.sleep(1)

async def test_unread(actor_system_both):
    supervision = await actor_system_both.supervise(one_for_one(), Child(Broken, name="broken", restart="temporary"))
    supervision.child("broken", Broken).tell(Break())
    await trio.sleep(1)

async def test_unsupervised(actor_system):
    (await actor_system.spawn(Broken)).tell(Break())
    await trio.sleep(1)

async def test_deadlock(actor_system):
    await trio.sleep_forever()

async def test_itself(actor_system):
    await actor_system.spawn(Broken)
    assert "this" == "that"

@pytest.mark.actor_system(unread_failures=True)
async def test_fine(actor_system):
    supervision = await actor_system.supervise(one_for_one(), Child(Broken, name="broken", restart="temporary"))
    supervision.child("broken", Broken).tell(Break())
    await trio.sleep(1)
"""


@pytest.fixture(scope="module")
def failing(tmp_path_factory: pytest.TempPathFactory) -> str:
    place = tmp_path_factory.mktemp("failing")
    (place / "test_failing.py").write_text(FAILING)
    return run_pytest(place, "-rA").stdout


@pytest.mark.parametrize(
    ("test", "reason"),
    [
        ("test_leak", r"Tasks leaked.*/ignore_cancel was still running.*1 task still running"),
        ("test_unhealthy", "The shutdown report is unhealthy"),
        ("test_unread[inline]", "/broken raised ValueError"),
        ("test_unread[queued]", "/broken raised ValueError"),
        ("test_unsupervised", "actors failed in system 'system'"),
        ("test_deadlock", "all tasks are blocked and no timer or timeout is pending"),
        ("test_itself", "assert 'this' == 'that'"),
    ],
)
def test_the_fixture_fails_a_test(failing: str, test: str, reason: str) -> None:
    assert f"FAILED test_failing.py::{test}" in failing
    section = re.split(rf"_+ {re.escape(test)} _+\n", failing)[1]
    assert re.search(reason, re.split(r"\n_{5,} \S+ _+\n|\n=+ ", section)[0], re.DOTALL)


def test_fixture_passes_clean_tests(failing: str) -> None:
    assert "7 failed, 1 passed" in failing


THREADS = """
import time
import pytest

async def test_virtual(actor_system):
    await actor_system.service.lanes.storage_io.run(time.sleep, 1.5, task_timeout=30)

@pytest.mark.actor_system(real_clock=True)
async def test_real(actor_system):
    await actor_system.service.lanes.storage_io.run(time.sleep, 0.01, task_timeout=30)
"""


def test_thread_timeout_on_the_virtual_clock_gets_a_hint(tmp_path: Path) -> None:
    (tmp_path / "test_threads.py").write_text(THREADS)
    done = run_pytest(tmp_path, ini="")
    assert "1 failed, 1 passed" in done.stdout
    assert "Mark the test with @pytest.mark.actor_system(real_clock=True)" in done.stdout


def test_fixture_works_without_trio_mode(tmp_path: Path) -> None:
    (tmp_path / "test_it.py").write_text("async def test_it(actor_system): assert actor_system.name == 'system'\n")
    assert "1 passed" in run_pytest(tmp_path, ini="").stdout


def test_fixture_can_be_overridden_per_module(tmp_path: Path) -> None:
    (tmp_path / "test_it.py").write_text(
        "import pytest\n"
        "@pytest.fixture\n"
        "def actor_system(actor_system_both): return actor_system_both\n"
        "async def test_it(actor_system): assert actor_system.name == 'system'\n"
    )
    assert "2 passed" in run_pytest(tmp_path).stdout


@pytest.mark.parametrize(("options", "what"), [("sead=1", "sead"), ("1", "positional arguments")])
def test_options_that_do_not_exist_are_refused(tmp_path: Path, options: str, what: str) -> None:
    (tmp_path / "test_it.py").write_text(
        f"import pytest\n@pytest.mark.actor_system({options})\nasync def test_it(actor_system): pass\n"
    )
    result = run_pytest(tmp_path)
    assert result.returncode == pytest.ExitCode.USAGE_ERROR
    assert f"does not accept {what}" in result.stdout + result.stderr


def test_fixture_reports_missing_pytest_trio(tmp_path: Path) -> None:
    (tmp_path / "test_it.py").write_text("async def test_it(actor_system): pass\n")
    result = run_pytest(tmp_path, "-p", "no:trio", ini="")
    assert result.returncode == pytest.ExitCode.USAGE_ERROR
    assert "pip install pytest-trio" in result.stdout + result.stderr


def test_unused_plugin_has_no_effect(tmp_path: Path) -> None:
    (tmp_path / "test_it.py").write_text(
        "import sys\n"
        "def test_it():\n"
        "    kit = {name for name in sys.modules if name.startswith('actors.testing.')}\n"
        "    assert kit <= {'actors.testing._plugin'}\n"
        "    assert 'trio.testing' not in sys.modules\n"
    )
    result = run_pytest(tmp_path, "-p", "no:trio", ini="")
    assert "1 passed" in result.stdout
    assert result.stderr == ""


# -- the package


def test_kit_exports_only_its_declared_names() -> None:
    aliases = {"FileOperation"}  # of a Literal, which has no name
    for name in actors.testing.__all__:
        assert name in aliases or getattr(actors.testing, name).__name__ == name
        assert hasattr(actors.testing, name)
    with pytest.raises(AttributeError, match="no attribute 'sumulated'"):
        actors.testing.sumulated  # noqa: B018


def test_importing_actors_does_not_import_the_kit() -> None:
    program = "import sys, actors; sys.exit(any(name.startswith('actors.testing') for name in sys.modules))"
    assert subprocess.run((sys.executable, "-c", program), env=PATHS, timeout=60, check=False).returncode == 0
