"""The probes of a dashboard answer while a shutdown drains, and Tenure's own tasks are not blamed for its length."""

import pytest
import trio

from actors import Child, Inbox, one_for_one, open_system
from actors.page import GetAddress, LivePage, PageSettings, PageSources
from lifecycle import ServiceLifecycle


async def modem(inbox: Inbox[trio.Event]) -> None:
    async for connected in inbox:
        await connected.wait()


async def serve_probes(system, port=0):
    await (service := ServiceLifecycle()).start(system.service)
    dashboard = Child(LivePage, PageSettings(port=port), PageSources(service=service), name="page")
    await system.supervise(one_for_one(), dashboard)
    service.mark_ready()
    return await system.find("/page", LivePage).ask(GetAddress())


async def status_of(address, path):
    async with await trio.open_tcp_stream(*address) as stream:
        await stream.send_all(f"GET {path} HTTP/1.0\r\n\r\n".encode())
        return int(b"".join([part async for part in stream]).split()[1])


async def test_livez_answers_during_the_drain_and_a_successor_gets_the_port():
    async with open_system() as system:
        address = await serve_probes(system)
        (await system.spawn(modem)).tell(connected := trio.Event())
        system.stop()
        await trio.sleep(0.2)
        assert [await status_of(address, path) for path in ("/livez", "/readyz")] == [200, 503]
        connected.set()
    assert system.report.is_healthy()
    async with open_system() as successor:
        assert await serve_probes(successor, address[1]) == address


@pytest.mark.parametrize("actors", [0, 3])
async def test_probes_do_not_delay_the_exit_of_an_idle_service(autojump_clock, actors):
    async with open_system() as system:
        await serve_probes(system)
        for _ in range(actors):
            await system.spawn(modem)
    assert system.report.is_healthy()
    assert system.report.elapsed < 0.005


async def test_the_report_blames_only_the_actor_that_hung(autojump_clock):
    async with open_system() as system:
        await serve_probes(system)
        (await system.spawn(modem, name="modem")).tell(trio.Event())
    verdict = system.report.render().partition("\n")[0]
    assert "/modem" in verdict
    assert ";" not in verdict
    assert system.report.totals().timed_out == 1
