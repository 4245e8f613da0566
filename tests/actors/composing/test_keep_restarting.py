"""`keep_restarting` outlasts any outage, paces its restarts in a drain, and reports a backlog that keeps crashing."""

import math

import pytest
import trio

from actors import Child, InvalidSetting, StartFailed, keep_restarting, open_system
from actors.app._running import KEEP_RESTARTING


class Server:
    def __init__(self):
        self.down_until = -math.inf
        self.connections = 0
        self.sent = []

    def check(self):
        if trio.current_time() < self.down_until:
            raise ConnectionError


async def mailer(inbox, server):
    server.connections += 1
    server.check()
    async for mail in inbox:
        server.check()
        server.sent.append(mail)


async def divider(inbox, results, seconds=0.01):
    async for number in inbox:
        await trio.sleep(seconds)
        results.append(1 / number)


@pytest.mark.actor_system(unread_failures=ConnectionError)
async def test_many_children_outlast_a_long_outage_and_recover_within_five_seconds(autojump_clock):
    server = Server()
    async with open_system() as system:
        supervision = await system.supervise(keep_restarting(), *(Child(mailer, server) for _ in range(8)))
        server.down_until = 100
        for ref in supervision.children():
            ref.tell("lost in the crash")
            ref.tell("queued")
        await trio.sleep_until(105.01)
        assert server.sent == ["queued"] * 8


@pytest.mark.actor_system(unread_failures=ZeroDivisionError)
async def test_a_crash_on_a_message_delays_the_next_by_at_most_a_second(autojump_clock):
    results = []
    async with open_system() as system:
        ref = await (await system.supervise(keep_restarting())).start(Child(divider, results, 0))
        for number in [0] * 20 + [1]:
            ref.tell(number)
        await trio.sleep(20)
        assert results == [1]


@pytest.mark.actor_system(unread_failures=ConnectionError)
@pytest.mark.parametrize("strategy", [keep_restarting(), KEEP_RESTARTING], ids=["keep_restarting", "App"])
async def test_restarts_near_the_deadline_are_paced_and_use_a_late_recovery(autojump_clock, strategy):
    server = Server()
    async with open_system(shutdown_within=30) as system:
        ref = await (await system.supervise(strategy)).start(Child(mailer, server))
        server.down_until = 60 + 28.8
        ref.tell("lost in the crash")
        await trio.sleep(60)
        ref.tell("queued")
    assert server.sent == ["queued"]
    assert server.connections < 330  # at most ten a second in the shutdown


@pytest.mark.actor_system(unread_failures=ZeroDivisionError)
@pytest.mark.parametrize(
    ("bad", "seconds", "is_healthy"), [(3, 0.01, True), (4, 0.01, False), (20, 0.01, False), (8, 2, True)]
)
async def test_more_than_three_crashes_in_five_seconds_of_a_drain_are_a_loss(autojump_clock, bad, seconds, is_healthy):
    results = []
    async with open_system() as system:
        ref = await (await system.supervise(keep_restarting())).start(Child(divider, results, seconds))
        for number in [0] * bad + [1]:
            ref.tell(number)
    assert results == [1]
    assert system.report.is_healthy() == is_healthy


@pytest.mark.actor_system(unread_failures=ZeroDivisionError)
async def test_crashes_before_the_drain_are_no_loss(autojump_clock):
    results = []
    async with open_system() as system:
        supervision = await system.supervise(keep_restarting(), *(Child(divider, results) for _ in range(5)))
        for ref in supervision.children():
            ref.tell(0)
        await trio.sleep(1)
        ref.tell(0)
        ref.tell(1)
    assert results == [1]
    assert system.report.is_healthy()


async def test_a_first_start_is_not_retried(autojump_clock):
    server = Server()
    server.down_until = 1
    async with open_system() as system:
        with pytest.raises(StartFailed):
            await system.supervise(keep_restarting(), Child(mailer, server))
    assert server.connections == 1


async def test_on_chooses_other_directives(autojump_clock):
    async with open_system() as system:
        ref = await (await system.supervise(keep_restarting(on={ZeroDivisionError: "stop"}))).start(Child(divider, []))
        ref.tell(0)
        assert (await ref.wait_stopped()).failed
        with pytest.raises(InvalidSetting, match=r"Call it: keep_restarting\(\)"):
            await system.supervise(keep_restarting)
