"""An app on the job table does not load the channel engine, and stores every job in the table."""

import subprocess
import sys

import pytest

from actors.app import App

SHOP = """
import atexit, os, signal, sys
from actors import DoNotRetry
from actors.app import App

atexit.register(lambda: print("loaded:", [name for name in sys.modules if name.startswith("actors.mq")]))
app = App("shop", "sqlite:shop.db")

@app.job
def ship(order: int) -> None:
    os.write(1, b"shipped %d\\n" % order)  # The pieces of a print would mix with those of another thread.
    if order == 3:
        os.kill(os.getpid(), signal.SIGTERM)
        raise DoNotRetry("out of stock")
"""

PROGRAM = """
import trio
from actors.cli import main
from shop import app, ship

async def work():
    async with app.open():
        await ship.result(await ship.enqueue(2))

ship.enqueue_sync(1)
trio.run(work)
ship.enqueue_sync(3)
assert main(["run", "shop:app", "--page", "127.0.0.1:0"]) == 0
for options in [], ["--failed"], ["--retry", "all"], ["--list", "all"]:
    main(["jobs", "shop:app", *options])
"""


def test_an_app_on_sqlite_imports_nothing_from_mq(tmp_path):
    (tmp_path / "shop.py").write_text(SHOP)
    done = subprocess.run([sys.executable, "-c", PROGRAM], cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    for text in "shipped 1", "shipped 2", "shipped 3", "out of stock", "Retried 1 failed job":
        assert text in done.stdout
    assert done.stdout.splitlines()[-1] == "loaded: []"


@pytest.mark.parametrize("is_batch", [False, True])
async def test_a_job_that_is_registered_after_the_start_of_an_app_without_jobs_is_stored(tmp_path, is_batch):
    app, ran = App("shop", f"sqlite:{tmp_path / 'shop.db'}"), []
    async with app.open():

        @app.job
        async def ship(order: int) -> None:
            ran.append(order)

        (id,) = await app.enqueue_many([ship.prepare(1)]) if is_batch else [await ship.enqueue(1)]
    assert (await ship.get(id)).state == "waiting"
    async with app.open():
        await ship.result(id)
    assert ran == [1]
