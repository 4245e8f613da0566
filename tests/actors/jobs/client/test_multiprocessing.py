"""A child of `multiprocessing` enqueues into the store that its parent has opened."""

import pytest

from tests._subprocess import collect, start

PROGRAM = """
import multiprocessing, sys, trio
from actors.app import App

app = App("shop", store="sqlite:configured.db")

@app.job(keep_result=60)
def double(number: int) -> int:
    return 2 * number

def enqueue():
    return double.enqueue_sync(21)

def in_child():
    with multiprocessing.get_context(sys.argv[1]).Pool(1) as pool:
        return pool.apply(enqueue)

async def main():
    async with app.open(store="sqlite:opened.db"):
        print(await double.result(await trio.to_thread.run_sync(in_child), timeout=20))

if __name__ == "__main__":
    trio.run(main)
"""


@pytest.mark.system
@pytest.mark.parametrize("method", ["spawn", "forkserver"])
def test_child_uses_the_store_that_was_passed_to_open(tmp_path, method):
    (tmp_path / "shop.py").write_text(PROGRAM)
    status, output, errors = collect(start("shop.py", method, cwd=tmp_path, fork=False))
    assert (status, output, (tmp_path / "configured.db").exists()) == (0, "42\n", False), errors
