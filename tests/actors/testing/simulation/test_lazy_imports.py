"""An application with lazy imports is simulated like one with eager imports."""

import importlib
import sys
from pathlib import Path
from types import ModuleType

import pytest
import trio

from actors.testing import run_simulation

JOBS = """
from time import monotonic
from lifecycle import FixedRate, Schedule

TICKS = []

async def tick():
    TICKS.append(monotonic())

SCHEDULE = Schedule("tick", tick, FixedRate(10, initial_delay=10))
"""


@pytest.fixture
def load(tmp_path, monkeypatch):
    """Write the package `lazy_shop`, and import its module `main`."""

    def load(main):
        (package := tmp_path / "lazy_shop").mkdir()
        sources = {"__init__": "", "main": main, "jobs": JOBS, "api": "lazy from .jobs import SCHEDULE", "other": ""}
        for name, source in sources.items():
            (package / f"{name}.py").write_text(source)
        monkeypatch.syspath_prepend(tmp_path)
        return importlib.import_module("lazy_shop.main")

    yield load
    for name in [name for name in sys.modules if name.startswith("lazy_shop")]:
        del sys.modules[name]


@pytest.mark.parametrize(
    ("imports", "schedule"),
    [
        ("from lazy_shop.jobs import SCHEDULE", "SCHEDULE"),
        ("lazy from lazy_shop.jobs import SCHEDULE", "SCHEDULE"),
        ("lazy from . import jobs", "jobs.SCHEDULE"),
        ("lazy from . import api", "api.SCHEDULE"),
        ("lazy import lazy_shop.jobs as jobs", "jobs.SCHEDULE"),
        ("lazy import lazy_shop.jobs\nlazy import lazy_shop.other", "lazy_shop.jobs.SCHEDULE"),
        ("lazy import lazy_shop.jobs\nimport lazy_shop.other", "lazy_shop.jobs.SCHEDULE"),
        ("__lazy_modules__ = ['lazy_shop.jobs']\nfrom lazy_shop.jobs import SCHEDULE", "SCHEDULE"),
        ("lazy import not_installed\nlazy from .jobs import SCHEDULE", "SCHEDULE"),
    ],
)
def test_each_process_has_its_own_schedule_and_the_simulated_clock(load, imports, schedule):
    main = load(f"{imports}\nasync def serve():\n    await {schedule}.run()")

    async def test(simulation):
        for name in ("east", "west"):
            await simulation.start_host(name, main.serve)
        await trio.sleep(25)

    run_simulation(test, seeds=1, check_replay=False)
    ticks = sys.modules["lazy_shop.jobs"].TICKS
    assert [round(tick - ticks[0]) for tick in ticks] == [0, 0, 10, 10]


def test_a_lazy_import_that_fails_raises_where_it_is_used(load):
    main = load("lazy import not_installed\ndef use():\n    return not_installed")

    async def test(simulation):
        with pytest.raises(ModuleNotFoundError, match="not_installed"):
            main.use()

    run_simulation(test, seeds=1, check_replay=False)


def test_an_unused_lazy_import_that_exits_does_not_end_the_run(load):
    main = load("lazy from .cli import STATUS")
    Path(main.__file__).with_name("cli.py").write_text("raise SystemExit(2)")
    importlib.invalidate_caches()
    ran = []

    async def test(simulation):
        ran.append(True)

    run_simulation(test, seeds=1, check_replay=False)
    assert ran == [True]


def test_the_lazy_imports_of_tenure_stay_unresolved(load, monkeypatch):
    load("")
    monkeypatch.setitem(sys.modules, "actors._optional", module := ModuleType("actors._optional"))
    exec("lazy from lazy_shop.jobs import SCHEDULE", vars(module))

    async def test(simulation):
        await trio.sleep(1)

    run_simulation(test, seeds=1, check_replay=False)
    assert "lazy_shop.jobs" not in sys.modules
