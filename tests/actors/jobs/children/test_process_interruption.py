"""A timeout or a cancellation in a child process is a `TimeoutError` to the job, and to no library."""

import pytest

from tests._subprocess import ROOT, Child, environment
from tests.actors.app._support import notes, until

from . import interrupted_jobs as jobs

pytestmark = [pytest.mark.system, pytest.mark.smoke]


@pytest.fixture(autouse=True)
def _folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


async def run(how, *, cancels=False):
    job = jobs.unlimited if cancels else jobs.limited
    async with jobs.app.open(store="sqlite:app.db"):
        id = await job.enqueue(how)
        if cancels:
            await until(notes)
            await job.cancel(id)
        info = await until(lambda: job.get(id), accepts=lambda info: info.finished_at)
    return info, [word for [word] in notes()]


@pytest.mark.parametrize("how", jobs.PASSES)
async def test_no_library_takes_a_timeout_for_an_io_error(how):
    info, steps = await run(how)
    assert (info.state, steps) == ("failed", ["waits", "TimeoutError"])
    assert info.attempts[0].error == "TimeoutError: limited did not finish within timeout=1 s"
    assert jobs.__file__ in info.attempts[0].traceback


@pytest.mark.parametrize("how", ["Process.join", "retry decorator"])
async def test_a_cancellation_passes_libraries_and_is_no_failure_to_the_hooks(how):
    info, steps = await run(how, cancels=True)
    assert (info.state, steps) == ("cancelled", ["waits", "CancelledError"])
    assert info.attempts[0].error == "TimeoutError: unlimited was cancelled"


@pytest.mark.parametrize(("how", "cancels"), [*((how, False) for how in jobs.CATCHES), ("helper", True)])
async def test_the_job_itself_can_catch_it(how, cancels):
    info, steps = await run(how, cancels=cancels)
    assert (info.state, steps) == ("succeeded", ["waits", *["caught"] * (1 + (how == "raised again")), "returned"])


INSTALLED = """
import os, time, trio
from actors.app import App

if os.environ["TOOL"] == "coverage":
    import atexit, coverage
    (measuring := coverage.Coverage(data_file=None)).start()
    atexit.register(measuring.stop)
elif os.environ["TOOL"] == "profiler":
    import cProfile
    cProfile.Profile().enable()

app = App("shop", "sqlite:app.db")

@app.job(process=True, timeout=1, retries=0, keep_result=60)
def work() -> str:
    try:
        os.path.exists(type("Slow", (), {"__fspath__": lambda _: time.sleep(600)})())
    except TimeoutError:
        return "caught"
    return "swallowed"

async def main():
    async with app.open():
        print(await work.result(await work.enqueue()))
"""


@pytest.mark.parametrize("tool", ["none", "coverage", "profiler"])
def test_a_job_that_is_installed_like_a_library_can_catch_it_also_under_another_tracer(tmp_path, tool):
    (folder := tmp_path / "site-packages").mkdir()
    (folder / "shop.py").write_text(INSTALLED)
    variables = environment() | {"PYTHONPATH": f"{ROOT}:{folder}", "TOOL": tool}
    with Child("-W", "default", "-c", "import shop, trio; trio.run(shop.main)", cwd=tmp_path, env=variables) as program:
        assert program.finish() == (0, "caught\n", "")
