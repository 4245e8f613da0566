"""An application with lazy imports, or with imports inside functions, is simulated like one with eager imports."""

from __future__ import annotations

import importlib
import sys
from pathlib import Path
from types import ModuleType

import pytest
import trio

from actors.testing import run_simulation
from lifecycle import Schedule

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

    def load(main, **modules):
        (package := tmp_path / "lazy_shop").mkdir()
        sources = {"__init__": "", "main": main, "jobs": JOBS, "api": "lazy from .jobs import SCHEDULE", "other": ""}
        for name, source in (sources | modules).items():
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


@pytest.mark.parametrize(
    "imports",
    [
        "from .jobs import SCHEDULE",
        "from .api import SCHEDULE",
        "SCHEDULE = importlib.import_module('lazy_shop.jobs').SCHEDULE",
        "from . import jobs; from .alias import SCHEDULE",
        "with suppress(ImportError): from . import broken\n    from .jobs import SCHEDULE",
    ],
)
def test_each_process_has_its_own_schedule_from_a_module_that_a_host_imports(load, imports):
    source = f"import importlib\nfrom contextlib import suppress\nasync def serve():\n    {imports}\n"
    alias = "from .jobs import SCHEDULE\n"
    main = load(source + "    await SCHEDULE.run()", alias=alias, broken=alias + "import not_installed")

    async def test(simulation):
        for name in ("east", "west"):
            await simulation.start_host(name, main.serve)
        await trio.sleep(25)

    run_simulation(test, seeds=1)  # It also runs the seed again, when the module is already imported.
    jobs = sys.modules["lazy_shop.jobs"]
    assert [round(tick - jobs.TICKS[0]) for tick in jobs.TICKS] == [0, 0, 10, 10] * 2
    assert type(jobs.SCHEDULE) is Schedule


STATE = """
from pathlib import Path
from lifecycle import LocalFiles, MetadataTargets, MetadataWriter

FILES, PATH, LOADED = LocalFiles(), Path("/data/count"), []
WRITER = MetadataWriter("writer", MetadataTargets())
"""
COUNTS = """
import trio

async def serve():
    from .state import LOADED, PATH, WRITER
    async with trio.open_nursery() as nursery:
        nursery.start_soon(WRITER.run)
        LOADED.append(getattr(await WRITER.load("count", PATH), "data", None))
        await WRITER.submit_next("count", PATH, b"1").durable()
"""


def test_the_files_of_a_module_do_not_belong_to_the_host_that_imports_it(load, tmp_path):
    main = load(COUNTS, state=STATE)

    async def test(simulation):
        east, _ = [await simulation.start_host(name, main.serve) for name in ("east", "west")]
        await trio.sleep(1)
        await east.restart()
        await trio.sleep(1)

    run_simulation(test, seeds=1)
    state = sys.modules["lazy_shop.state"]
    assert state.LOADED == [None, None, b"1"] * 2
    state.FILES.create(tmp_path / "real").close()
    assert (tmp_path / "real").exists()


NODE = """
from actors.node import Node, NodeSettings

NODE = Node(NodeSettings("node", listen=["tcp://0.0.0.0:7000"], token=b"x" * 16, insecure=True))
"""
SERVES_A_NODE = """
import trio
from actors import open_system
from actors.node import NodeActor

async def serve():
    from .cluster import NODE
    async with open_system() as system:
        await system.spawn(NodeActor, NODE)
        await trio.to_thread.run_sync(int)  # Its duration comes from the host's random numbers.
        await trio.sleep_forever()
"""


def test_the_run_that_imports_a_node_replays_exactly(load):
    main = load(SERVES_A_NODE, cluster=NODE)

    async def test(simulation):
        for name in ("east", "west"):
            await simulation.start_host(name, main.serve)
        await trio.sleep(5)

    first, again = run_simulation(test, seeds=[0, 0], check_replay=False)
    assert first.digest == again.digest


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
