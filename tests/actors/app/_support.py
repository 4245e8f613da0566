"""Types and helpers that the tests of `App` share."""

import subprocess
from dataclasses import dataclass
from pathlib import Path

import trio

from actors import Request
from actors.mq import open_channels
from leases import LeasesError
from lifecycle import RuntimeConfig, open_runtime
from tests import _subprocess
from tests._polling import until as until

SIMULATED = "postgresql://store/shop"


@dataclass
class Order:
    item: str
    quantity: int = 1


@dataclass
class Get(Request[str]):
    pass


async def serve(app, options, body=None):
    """The program of a simulated host, which shuts down gracefully on SIGTERM."""
    async with open_runtime(RuntimeConfig(name="shop")) as context, app.open(context, **options):
        if body is not None:
            await body()
        await app.system.wait_stopped()


async def start(simulation, name, app, body=None, **options):
    return await simulation.start_host(name, serve, app, options, body, restart_on=LeasesError)


async def failed_jobs(url, job, app="shop"):
    async with open_channels(url, cluster=app) as kv:
        return await kv.dead_letters(job)


async def tenure(*arguments, check=True):
    process = _subprocess.start("-m", "actors.cli", *map(str, arguments), cwd=Path.cwd())
    status, output, errors = await trio.to_thread.run_sync(_subprocess.collect, process)
    assert (status == 0) == check, errors
    return output if check else errors


def notes(folder="."):
    """Return the words of each line that a job of `process_jobs` has written."""
    file = Path(folder, "notes")
    return [line.split() for line in file.read_text().splitlines()] if file.exists() else []


def is_alive(pid):
    """Return whether a process exists and is not a zombie."""
    state = subprocess.run(["ps", "-o", "stat=", "-p", str(pid)], capture_output=True, text=True, check=False).stdout
    return state.strip()[:1] not in ("", "Z")
