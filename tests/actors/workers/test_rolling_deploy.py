"""Workers of this version and of earlier releases take over from each other, with a job that kills them."""

import math
import sys

import pytest
import trio

from actors.mq import open_channels
from tests._subprocess import ROOT, environment
from tests.actors.mq.processes.test_dead_consumers import release

from . import _program

__all__ = ["release"]


@pytest.mark.system
@pytest.mark.parametrize("versions", ["new new old new new", "old new old new new", "old old new new new"])
async def test_old_and_new_workers_give_up_only_the_bad_jobs(release, tmp_path, versions):
    url = f"sqlite:{tmp_path}/jobs.db"

    async def run(version, command="work"):
        code = release if version == "old" else ROOT
        arguments = [sys.executable, _program.__file__, url, command]
        env = environment() | {"PYTHONPATH": str(code)}
        done = await trio.run_process(arguments, cwd=code, env=env, capture_stdout=True, check=False)
        return done.stdout.decode().split()

    async with open_channels(url) as kv:
        async with kv.producer("jobs", retention=math.inf, ttl=2, max_deliveries=1) as jobs:
            await jobs.put_many(["bad", "first", "poison", "last"])
        started = [job for version in versions.split() for job in await run(version)]
        assert (await kv.channel("jobs")).messages == 0
    assert started.count("bad") == 1
    assert 2 <= started.count("poison") <= 4
    assert sorted(await run("old", "dead letters")) == sorted(await run("new", "dead letters")) == ["bad", "poison"]
