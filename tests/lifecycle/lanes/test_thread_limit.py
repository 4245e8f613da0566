"""Lanes and stores when the operating system refuses to start a thread or process."""

import errno
import subprocess
import threading
from contextlib import contextmanager

import pytest
import trio
from trio._core import _thread_cache

from leases import StoreUnavailable, open_payloads, open_store
from lifecycle import LaneFull, LanePolicy, OperationalError, RuntimeConfig, open_runtime
from tests.lifecycle.lanes import _lane_work as work

ONE = LanePolicy(max_concurrency=1, max_queue=1, queue_timeout=60, task_timeout=60)
CONFIG = RuntimeConfig(signals=False, memory_limit=1 << 20, shutdown_within=60)


@contextmanager
def no_threads():
    def refuse(thread):
        raise RuntimeError("can't start new thread")

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(_thread_cache, "THREAD_CACHE", _thread_cache.ThreadCache())  # It has no idle threads.
        patch.setattr(threading.Thread, "start", refuse)
        yield


@contextmanager
def no_processes():
    def refuse(*args, **options):
        raise BlockingIOError(errno.EAGAIN, "Resource temporarily unavailable")

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(subprocess, "Popen", refuse)
        yield


@pytest.mark.parametrize(
    ("kind", "limit"),
    [
        ("isolated", no_threads),
        pytest.param("processes", no_threads, marks=pytest.mark.system),
        ("processes", no_processes),
    ],
)
async def test_lane_without_a_worker_rejects_the_call_and_stays_usable(kind, limit):
    async with open_runtime(CONFIG) as context:
        lane = getattr(context.lanes, kind)("work", ONE)
        with limit():
            for _ in range(3):
                with pytest.raises(LaneFull, match=r"cannot start a .* limit"):
                    await lane.run(work.length, b"abc")
        assert lane.snapshot().lane_running == 0
        assert await lane.run(work.length, b"abc") == 3


async def test_dedicated_thread_that_cannot_start_says_so():
    with pytest.raises(ExceptionGroup) as caught:
        async with open_runtime(CONFIG) as context:
            with no_threads():
                await context.lanes.start_thread(lambda stop: None, name="loop").wait()
    assert caught.group_contains(OperationalError, match="Dedicated thread .*cannot start a thread")


@pytest.mark.parametrize(
    ("opener", "url"),
    [
        (open_store, "sqlite:state.db"),
        (open_store, "etcd://localhost:1?timeout=1"),
        (open_payloads, "redis://localhost:1"),
    ],
)
async def test_store_without_a_thread_is_unavailable(opener, url, tmp_path, monkeypatch, autojump_clock):
    monkeypatch.chdir(tmp_path)
    with no_threads(), pytest.raises(StoreUnavailable, match="cannot start a thread"):
        async with opener(url):
            await trio.lowlevel.checkpoint()
