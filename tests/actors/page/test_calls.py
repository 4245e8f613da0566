"""The dashboard, `tenure tree` and `tenure top` show streaming, concurrent and batched calls like other work."""

from collections.abc import AsyncIterator

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from actors import Actor, Mailbox, batched, method
from actors.cli import main

from .._systems import Do, Doer, Note, Recorder
from .._trees import spawns
from ._sample_tree import Screen
from ._served import served


class Gate(Actor):
    def __init__(self, opened):
        self.opened = opened

    @method(concurrent=2)
    async def fetch(self) -> None:
        await self.opened.wait()

    @batched(2)
    async def store(self, rows: list[int]) -> None:
        await self.opened.wait()

    @method
    async def follow(self) -> AsyncIterator[int]:
        await self.opened.wait()
        yield 1


async def tell_from_actor(system, ref, messages):
    async def tell(_):
        for message in messages:
            await ref.send(message)

    await (await system.spawn(Doer, name="sender")).ask(Do(tell))
    await wait_all_tasks_blocked()


@pytest.mark.parametrize(
    ("message", "shown"),
    [(Gate.fetch(), "Gate.fetch and 1 more"), (Gate.store(1), "Gate.store")],
    ids=["fetch", "store"],
)
async def test_the_details_show_running_and_waiting_calls(message, shown):
    async with served() as page:
        ref = await page.system.spawn(Gate, opened := trio.Event(), name="gate")
        await tell_from_actor(page.system, ref, [message] * 5)
        found = await page.json("/actor.json?path=/gate")
        opened.set()
        name = type(message).__qualname__
        assert (found["state"], found["message"], found["sender"]) == ("running", shown, "/sender")
        assert (found["queued"], found["mailbox"], found["handled"]) == (3, {name: 3}, 0)
        assert any(name in frame for frame in found["stack"])


async def test_the_details_show_the_generator_of_a_stream():
    async with served() as page:
        ref = await page.system.spawn(Gate, trio.Event(), name="gate")
        async with ref.stream(Gate.follow()):
            found = await page.json("/actor.json?path=/gate")
        assert (found["state"], found["message"]) == ("running", "Gate.follow")
        assert any("Gate.follow" in frame for frame in found["stack"])


async def test_the_details_count_the_calls_that_the_queue_of_a_method_has_dropped():
    async with served() as page:
        ref = await page.system.spawn(Gate, opened := trio.Event(), name="gate", mailbox=Mailbox(1, "drop_oldest"))
        for _ in range(5):
            ref.tell(Gate.fetch())
            await wait_all_tasks_blocked()
        found = await page.json("/actor.json?path=/gate")
        opened.set()
        assert (found["queued"], found["dropped"]) == (1, 2)


async def test_the_table_counts_calls_in_totals_rates_and_collapsed_rows(actor_system):
    parent = await actor_system.spawn(Doer, name="parent")
    ref = await parent.ask(spawns(Gate, opened := trio.Event(), name="gate"))
    for _ in range(5):
        ref.tell(Gate.fetch())
    await trio.sleep(1)
    screen = Screen(actor_system)
    await screen.sample(folded=frozenset({"/parent"}))
    (line,) = screen.lines
    assert (line["state"], line["queued"], line["message"]) == ("running", 3, "Gate.fetch and 1 more")
    assert screen.sampler.last.queued == 3
    opened.set()
    await trio.sleep(1)
    await screen.sample()
    assert (screen.lines[0]["state"], screen.lines[0]["rate"]) == ("idle", 5)


@pytest.mark.parametrize("command", [["tree", "--filter", "gate"], ["top", "--every", "0.1"]], ids=["tree", "top"])
async def test_the_commands_list_an_actor_with_calls_first(command, capsys):
    async with served() as page:
        await (await page.system.spawn(Recorder, [], name="idle")).send(Note(1))
        ref = await page.system.spawn(Gate, opened := trio.Event(), name="gate")
        for _ in range(5):
            ref.tell(Gate.fetch())
        status = await trio.to_thread.run_sync(main, [command[0], page.url, *command[1:]])
        opened.set()
    rows = [row for row in capsys.readouterr().out.splitlines() if row.startswith(("/gate ", "/idle "))]
    assert status == 0
    assert rows[0].split()[:3] == ["/gate", "running", "3"]
    assert "Gate.fetch" in rows[0]
