"""A new worker's imports do not count toward `task_timeout`, but are limited too."""

import importlib
import os
import sys

import pytest
import trio

from lifecycle import LanePolicy, LaneTaskTimedOut, open_runtime

pytestmark = pytest.mark.system

MODULE = """
import os, time

if os.getpid() != {parent}:
    time.sleep({seconds})

def wait(seconds):
    time.sleep(seconds)
    return seconds
"""


@pytest.fixture
def imported_in(tmp_path, monkeypatch):
    """Return a function that returns `wait`, from a module that takes a worker so many seconds to import."""

    def load(seconds):
        (tmp_path / "slow_module.py").write_text(MODULE.format(parent=os.getpid(), seconds=seconds))
        monkeypatch.syspath_prepend(tmp_path)
        return importlib.import_module("slow_module").wait

    yield load
    del sys.modules["slow_module"]


async def test_the_timeout_begins_after_the_imports(imported_in):
    wait = imported_in(1.5)
    async with open_runtime() as context:
        processes = context.lanes.processes("scores", LanePolicy(max_concurrency=1))
        with pytest.raises(LaneTaskTimedOut) as caught:
            await processes.run(wait, 3600, task_timeout=1)
        assert not caught.value.by_deadline
        assert await processes.run(wait, 0, task_timeout=1) == 0


@pytest.mark.parametrize("by_deadline", [False, True])
async def test_an_import_that_hangs_is_limited(imported_in, monkeypatch, by_deadline):
    monkeypatch.setattr("lifecycle._lanes._process.START_TIMEOUT", 3600 if by_deadline else 0.5)
    wait = imported_in(3600)
    async with open_runtime() as context:
        processes = context.lanes.processes("scores", LanePolicy(max_concurrency=1))
        deadline = trio.current_time() + (2 if by_deadline else 3600)
        with pytest.raises(LaneTaskTimedOut) as caught:
            await processes.run(wait, 0, task_timeout=60 if by_deadline else 0.5, deadline=deadline)
    assert caught.value.by_deadline == by_deadline
