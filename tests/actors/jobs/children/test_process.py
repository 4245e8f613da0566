"""Jobs with `process=True`, in an app that runs in the test's process."""

import logging
import os
import signal
import sqlite3
from contextlib import closing, contextmanager

import pytest
import trio

from actors import InvalidSetting
from actors._jobs.children import _handler, _pool
from actors.app import App
from actors.mq import open_channels
from tests._subprocess import TIMEOUT
from tests.actors.app._support import SIMULATED, failed_jobs, is_alive, notes, until
from tests.actors.jobs.children.process_jobs import Unpicklable
from tests.leases._etcd import EtcdServer

from . import process_jobs as jobs
from .process_jobs import app

URL = "sqlite:app.db"


@pytest.fixture(autouse=True)
def _folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture(params=["table", pytest.param("channels", marks=pytest.mark.system)])
def store(request):
    if request.param == "table":
        yield URL
    else:
        with EtcdServer() as server:
            yield server.url()


async def failures(job, count=1, url=URL, app="shop"):
    with trio.fail_after(TIMEOUT):
        while len(found := await failed_jobs(url, job, app)) < count:  # noqa: ASYNC110
            await trio.sleep(0.05)
    return [each.fate for each in found]


@pytest.mark.system
async def test_a_child_is_killed_when_its_worker_loses_the_job():
    async with app.open(store=URL), open_channels(URL, cluster="shop") as kv:
        await jobs.wait.enqueue("gil")
        await until(notes)
        await kv.purge("wait")
        with closing(sqlite3.connect("app.db", timeout=TIMEOUT)) as file, file:
            file.execute("DELETE FROM tenure_job_workers")  # as a process does that takes it for dead
        await until(lambda: not any(map(is_alive, notes()[0])))


async def test_a_child_runs_the_hooks_is_reused_and_enqueues_in_the_workers_store(store, monkeypatch):
    monkeypatch.setenv("TENURE_STORE", "sqlite:other.db")
    async with app.open(store=store):
        await jobs.identify.enqueue("first")
        await until(notes)
        await jobs.chain.enqueue()
        await until(lambda: len(notes()) == 2)
    (pid, *first), (_, *second) = notes()
    assert (first, second) == (["True", "first"], ["True", "chained"])
    assert int(pid) != os.getpid()
    assert not is_alive(pid)


@pytest.mark.actor_system(unread_failures=(ChildProcessError, SystemExit, Unpicklable, ValueError))
@pytest.mark.system
@pytest.mark.parametrize(
    ("how", "attempts", "text"),
    [
        ("unpicklable", 2, "Unpicklable: this and that (caused by KeyError: 'key')"),
        ("permanent", 1, "Invalid: no such order"),
        ("group", 1, "ValueError: first; Invalid: second"),
        ("segfault", 2, "ChildProcessError: The process of job fail was killed by SIGSEGV (Segmentation fault"),
        ("os._exit", 2, "ChildProcessError: The process of job fail exited with status 3"),
        ("out of memory", 2, "ChildProcessError: The process of job fail was killed by SIGKILL, possibly because it"),
        ("sys.exit", 2, "SystemExit: 4"),
    ],
)
async def test_a_failure_in_a_child_is_one_failed_attempt_that_says_what_happened(store, how, attempts, text, caplog):
    async with app.open(store=store):
        await jobs.fail.enqueue(how)
        [failed] = await failures("fail", url=store)
    assert len(notes()) == attempts
    assert failed.error.startswith(text)
    assert not failed.crashed
    if "ChildProcessError" not in text:
        assert failed.location.startswith(jobs.__file__)
        assert failed.location.endswith(" in fail")
        assert f'File "{jobs.__file__}"' in caplog.text


@pytest.mark.system
async def test_retry_keeps_its_meaning(store):
    async with app.open(store=store):
        await jobs.retry.enqueue()
        await until(lambda: len(notes()) == 3)
    assert notes() == [["1"], ["1"], ["2"]]


@pytest.mark.actor_system(unread_failures=TimeoutError)
@pytest.mark.parametrize(("how", "text"), [("sleep", "timeout=0.5 s"), ("gil", "was killed 0.2 s later")])
@pytest.mark.system
async def test_a_timeout_ends_the_child_and_its_programs(how, text, monkeypatch):
    if how == "gil":
        monkeypatch.setattr(_handler, "KILL_AFTER", 0.2)
    async with app.open(store=URL):
        await jobs.overrun.enqueue(how)
        [failed] = await failures("overrun")
        [[child, program]] = notes()
        assert not is_alive(child)
        await until(lambda: not is_alive(program))
    assert failed.error.startswith("TimeoutError: overrun did not finish")
    assert failed.error.endswith(text)


@pytest.mark.system
async def test_the_timeout_excludes_the_import_and_a_job_that_catches_it_has_succeeded():
    await trio.Path("slow import").touch()
    async with app.open(store=URL):
        await jobs.overrun.enqueue("catch")
        await until(lambda: len(notes()) == 2)
        await jobs.overrun.enqueue("quick")  # in a new child
        await until(lambda: len(notes()) == 3)
    assert notes()[1:] == [["caught", "True"], ["done"]]
    assert await failed_jobs(URL, "overrun") == ()


@pytest.mark.system
@pytest.mark.parametrize("pause_after", [3, 100_000])
async def test_a_result_that_is_partly_received_at_the_timeout_is_kept(pause_after):
    data = bytes(range(256)) * 2000
    async with jobs.keeping.open(store=URL):
        assert await jobs.echo.result(await jobs.echo.enqueue(data, pause_after), timeout=TIMEOUT) == data


@pytest.mark.actor_system(unread_failures=TimeoutError)
@pytest.mark.system
@pytest.mark.parametrize(("resumes", "text"), [(True, "timeout=0.5 s"), (False, "was killed 0.2 s later")])
async def test_the_timeout_applies_while_the_arguments_are_being_sent(resumes, text, monkeypatch):
    monkeypatch.setattr(_handler, "KILL_AFTER", TIMEOUT if resumes else 0.2)
    async with jobs.keeping.open(store=URL):
        await jobs.echo.result(await jobs.echo.enqueue(b""), timeout=TIMEOUT)
        os.kill(pid := int(notes()[0][0]), signal.SIGSTOP)
        kill = os.kill

        def signal_and_resume(target, number):
            kill(target, number)
            if resumes and target == pid:
                kill(pid, signal.SIGCONT)

        monkeypatch.setattr(os, "kill", signal_and_resume)
        await jobs.echo.enqueue(bytes(2_000_000))
        [failed] = await failures("echo", app="keeping")
        assert not is_alive(pid)
    assert failed.error.startswith("TimeoutError: echo did not finish")
    assert failed.error.endswith(text)
    assert len(notes()) == 1


@pytest.mark.system
async def test_a_child_that_died_while_idle_costs_no_attempt():
    async with app.open(store=URL):
        await jobs.identify.enqueue()
        await until(notes)
        await trio.sleep(0.2)
        os.kill(pid := int(notes()[0][0]), signal.SIGSTOP)  # It is given the next attempt, but never begins it.
        await jobs.identify.enqueue()
        await trio.sleep(0.5)
        os.kill(pid, signal.SIGKILL)
        await until(lambda: len(notes()) == 2)


@pytest.mark.system
async def test_an_idle_child_ends(monkeypatch):
    monkeypatch.setattr(_pool, "IDLE_TIMEOUT", 0.2)
    async with app.open(store=URL):
        await jobs.identify.enqueue()
        await until(notes)
        await until(lambda: not is_alive(notes()[0][0]))


@pytest.mark.system
async def test_attempts_in_children_count_toward_threads(monkeypatch):
    monkeypatch.setenv("TENURE_THREADS", "2")
    async with app.open(store=URL):
        for _ in range(3):
            await jobs.wait.enqueue()
        await until(lambda: len(notes()) == 2)
        await trio.sleep(2)
        assert len(notes()) == 2
        await trio.Path("go").touch()
        await until(lambda: len(notes()) == 6)


@pytest.mark.system
async def test_a_cancelled_app_kills_its_children_and_uses_no_attempt(store):
    with trio.CancelScope() as scope:
        async with app.open(store=store):
            await jobs.wait.enqueue()
            await until(notes)
            scope.cancel()
            await trio.sleep_forever()
    assert not is_alive(notes()[0][0])
    await trio.Path("go").touch()
    async with app.open(store=store):
        await until(lambda: ["done", "1"] in notes())


@pytest.mark.system
async def test_recycled_children_exit_normally_and_lose_no_output(caplog, capfd):
    caplog.set_level(logging.INFO, "shop")
    async with jobs.recycling.open(store=URL):
        for number in range(5):
            await jobs.report.enqueue(number)
        await until(lambda: sum(each[0] == "pid" for each in notes()) == 5)
    pids = [pid for kind, pid in notes() if kind == "pid"]
    assert [pids.index(pid) for pid in pids] == [0, 0, 2, 2, 4]
    assert sorted(number for kind, number in notes() if kind == "exit") == [*"01234"]
    assert sorted(each.message for each in caplog.records if each.name == "shop") == [f"report {n}" for n in range(5)]
    assert capfd.readouterr().out.splitlines() == [f"printed {number}" for number in range(5)]


async def test_a_job_that_a_child_cannot_import_fails_the_start():
    local = App("local", URL)
    local.job(process=True, name="nested")(lambda: None)
    with pytest.raises(InvalidSetting, match=r"does not get its job nested\. Create the app .* while a module"):
        async with local.open():
            pass


@pytest.mark.system
async def test_a_child_that_cannot_import_tenure_reports_that_error(monkeypatch):
    monkeypatch.setattr("actors._jobs.children._child.load.__module__", "removed_by_a_deploy")
    with pytest.raises(Exception, match="raised ModuleNotFoundError: No module named 'removed_by_a_deploy'"):
        async with app.open(store=URL):
            pass


@pytest.mark.system
async def test_a_child_of_another_release_asks_for_a_restart(monkeypatch, capfd):
    monkeypatch.setattr("lifecycle._process._boot.RELEASE", "0.1.0")
    with pytest.raises(InvalidSetting, match="exited with status 1"):
        async with app.open(store=URL):
            pass
    assert "Restart the program" in capfd.readouterr().err


@pytest.mark.system
async def test_a_hook_that_a_child_would_skip_fails_the_start(monkeypatch):
    monkeypatch.setattr(app._registry.hooks, "around_attempt", [])

    @app.around_attempt
    @contextmanager
    def late(job):
        yield

    with pytest.raises(InvalidSetting, match="does not get its around_attempt hook late"):
        async with app.open(store=URL):
            pass


@pytest.mark.tenure_simulation(seeds=1, time_limit=86_400)
async def test_a_simulation_starts_no_child(simulation):
    local, pids = App("local", SIMULATED), []
    job = local.job(process=True, name="nested")(lambda: pids.append(os.getpid()))
    async with local.open():
        await job.enqueue()
        await until(lambda: pids)
    assert pids == [os.getpid()]


def test_invalid_options_fail_at_once_with_advice():
    async def coroutine():
        pass

    with pytest.raises(InvalidSetting, match=r"process=True needs a plain `def`.*asyncio\.run"):
        App("shop").job(process=True)(coroutine)
    with pytest.raises(InvalidSetting, match="process=True needs a plain `def`"):
        App("shop").cron("* * * * *", process=True)(coroutine)
    with pytest.raises(InvalidSetting, match=r"process of job note must be True or False \(got 4\)"):
        App("shop").job(process=4)(jobs.note)
    for value in (0, True, 1.5, "10"):
        with pytest.raises(InvalidSetting, match="recycle_after must be an integer from 1"):
            App("shop", recycle_after=value)
