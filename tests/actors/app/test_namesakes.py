"""A call that another module has enqueued: its function has moved, or it is another job with the same name."""

import importlib
import logging
import sys

import pytest
import trio

from ._support import SIMULATED

pytestmark = [
    pytest.mark.tenure_simulation(seeds=1, time_limit=86_400),
    pytest.mark.filterwarnings("ignore:Simulation escape.*store_app"),  # Modules are real files.
]

BASE = "from actors.app import App\napp, runs = App('shop'), []\n"
JOB = "from {}.base import app, runs\n@app.job\nasync def delete(pk: int):\n    runs.append((__name__[-6:], pk))\n"


@pytest.fixture
def load(tmp_path, monkeypatch):
    """Write the package `store_app`, and import one of its modules as a new process would."""
    (package := tmp_path / "store_app").mkdir()
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(sys, "dont_write_bytecode", True)

    def forget():
        for name in [name for name in sys.modules if name.startswith("store_app")]:
            del sys.modules[name]

    def load(name, **sources):
        forget()
        for module, source in {"base": BASE, **sources}.items():
            path = package / f"{module}.py"
            path.unlink() if source is None else path.write_text(source.format("store_app"))
        importlib.invalidate_caches()
        return importlib.import_module(f"store_app.{name}")

    yield load
    forget()


@pytest.fixture(autouse=True)
def _capture_logs(caplog):
    """A simulation keeps Tenure's records from the root logger."""
    logging.getLogger("tenure").addHandler(caplog.handler)
    yield
    logging.getLogger("tenure").removeHandler(caplog.handler)


async def enqueue(module, store):
    async with module.app.open(store=store, jobs="none"):
        await module.delete.enqueue(7)


async def work(module, store):
    async with module.app.open(store=store):
        await trio.sleep(100)
    return module.runs


@pytest.mark.parametrize("store", [SIMULATED, "etcd://store:2379"])
async def test_a_namesake_leaves_the_call_for_its_own_function(simulation, load, store, caplog):
    await enqueue(load("people", people=JOB, orders=JOB), store)
    assert await work(load("orders"), store) == []
    assert "for a process that imports 'store_app.people'" in caplog.text
    assert await work(load("people"), store) == [("people", 7)]


@pytest.mark.parametrize(
    "left",
    [None, "from {}.orders import delete\n", "def delete(pk): ...\n", BASE + "@app.job\ndef delete(pk: int): ...\n"],
    ids=["nothing", "import", "function", "declaration"],
)
async def test_a_function_that_has_moved_runs_with_a_warning(simulation, load, left, caplog):
    await enqueue(load("people", people=JOB), SIMULATED)
    assert await work(load("orders", orders=JOB, people=left), SIMULATED) == [("orders", 7)]
    assert "enqueued from 'store_app.people' run the function in 'store_app.orders'" in caplog.text
