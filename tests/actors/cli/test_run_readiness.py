"""`/readyz` under `tenure run`."""

import re
import signal
import time
from contextlib import closing
from http.client import HTTPConnection

import pytest
import trio

from actors import open_system
from actors.cli._commands._run_readiness import run_topology
from lifecycle import ServiceLifecycle
from tests._subprocess import collect, start


async def waits_stopped(system):
    await trio.sleep(15)
    await system.wait_stopped()


async def waits_stopping(system):
    await trio.sleep(2)
    await system.stopping.wait()


async def sleeps_forever(system):
    await trio.sleep(3)
    await trio.sleep_forever()


async def reports(system, task_status=trio.TASK_STATUS_IGNORED):
    await trio.sleep(16)
    task_status.started()


async def keeps_working(system):
    await trio.sleep(100)


@pytest.mark.parametrize(
    ("topology", "seconds"),
    [(waits_stopped, 15), (waits_stopping, 2), (sleeps_forever, 3), (reports, 16), (keeps_working, 10)],
)
async def test_ready_when_startup_has_finished(autojump_clock, topology, seconds):
    service = ServiceLifecycle()
    async with open_system() as system, trio.open_nursery() as nursery:
        nursery.start_soon(run_topology, topology, system, service)
        await trio.sleep_until(seconds - 0.5)
        assert service.state == "starting"
        await trio.sleep_until(seconds + 0.5)
        assert service.state == "ready"
        await trio.sleep_until(20)
        nursery.cancel_scope.cancel()
    assert service.entered == {"ready": 1}


async def waits_in_a_nursery(system):
    async with trio.open_nursery() as nursery:
        nursery.start_soon(system.wait_stopped)


async def never_reports(system, task_status):
    await trio.sleep_forever()


@pytest.mark.parametrize("topology", [waits_in_a_nursery, never_reports, waits_stopped, reports])
async def test_start_that_never_ends_is_logged_once(autojump_clock, caplog, topology):
    service = ServiceLifecycle()
    async with open_system() as system:
        with trio.move_on_after(200):
            await run_topology(topology, system, service)
    assert caplog.text.count(f"/readyz is not ready after 30 s, because {topology.__name__} ") == (
        topology in (waits_in_a_nursery, never_reports)
    )


async def test_slow_start_of_an_app_names_the_app(autojump_clock, caplog):
    async with open_system(name="shop") as system:
        with trio.move_on_after(200):
            await run_topology(never_reports, system, ServiceLifecycle(), is_app=True)
    assert "because app 'shop' has not finished starting" in caplog.text
    assert "wait_stopped" not in caplog.text


def test_readyz_is_false_during_startup_and_the_drain_delay():
    options = ("--page", "0", "--drain-delay", "100", "--within", "200")
    process = start("-m", "actors.cli", "run", "tests.actors.cli._shop:slow_start", *options)

    def get(path):
        with closing(HTTPConnection(found[1])) as connection:
            connection.request("GET", path)
            with connection.getresponse() as response:
                return response.status

    try:
        while not (found := re.search(r"at http://(\S+)", process.stderr.readline())):
            assert process.poll() is None
        assert process.stdout.readline() == "starting\n"
        assert (get("/readyz"), get("/livez")) == (503, 200)
        for number, status in ((signal.SIGUSR1, 200), (signal.SIGTERM, 503)):
            process.send_signal(number)
            while get("/readyz") != status:
                time.sleep(0.02)
        assert get("/livez") == 200
    finally:
        process.kill()
        collect(process)
