"""The dashboard's component tabs."""

import math
from functools import partial
from typing import Any

import pytest
import trio

from actors import ActorCrashed, Child, DoNotRetry, System, one_for_one, open_system
from actors.entities import open_entities
from actors.keepalive import LeaseKeepalive
from actors.mq import ChannelWorker, open_channels
from actors.page import PageSources
from actors.scheduled import ScheduledTask
from actors.tubes import GetAddresses, TubeClient, TubeServer, TubeSettings
from leases import LeaseManager, MemoryStore
from lifecycle import FixedRate, Schedule

from .._trees import settled
from ..entities._journal import Journal, Write
from ..node._pair import open_pair
from ._sample_tree import Screen


def rows(panel: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """The rows of the only table, by the titles of the columns."""
    (table,) = panel
    titles = [column["title"] for column in table["columns"]]
    return [dict(zip(titles, row, strict=True)) for row in table["rows"]]


async def test_schedules_and_leases_are_found_in_the_tree(actor_system: System) -> None:
    manager, store = LeaseManager(), MemoryStore()
    schedule = Schedule("compaction", trio.lowlevel.checkpoint, FixedRate(10))
    await actor_system.supervise(
        one_for_one(), Child(LeaseKeepalive, manager, name="leases"), Child(ScheduledTask, schedule, name="task")
    )
    screen = Screen(actor_system)
    async with await manager.grant(store, 10, label="shop/open"):
        await trio.sleep(13)
        head = (await screen.sample(tab="schedules"))["head"]
        assert head["tabs"] == [["actors", "Actors"], ["schedules", "Schedules"], ["leases", "Leases"]]
        assert "lines" not in screen.last
        (row,) = rows(screen.last["part"])
        assert (row["Schedule"], row["State"], row["Next run in"], row["Runs"]) == ("compaction", "running", 7, 2)
        (row,) = rows((await screen.update(tab="leases"))["part"])
        assert (row["Labels"], row["State"], row["Time to live"]) == ("shop/open", "kept", 10)
        assert 0 < row["Time left"] <= 10
    assert (await screen.update(tab="tubes"))["part"] == []
    assert "lines" in await screen.update(tab="")


async def test_the_leases_of_all_managers_share_one_table(actor_system: System) -> None:
    slow, _, quick = managers = [LeaseManager() for _ in range(3)]
    await actor_system.supervise(one_for_one(), *(Child(LeaseKeepalive, each) for each in managers))
    async with await slow.grant(MemoryStore(), 60, label="slow"), await quick.grant(MemoryStore(), 10, label="quick"):
        part = (await Screen(actor_system).sample(tab="leases"))["part"]
    assert ([row["Labels"] for row in rows(part)], part[0]["note"]) == (["quick", "slow"], "2 leases, 0 lost so far")


async def test_entities_are_found_in_the_tree(actor_system: System) -> None:
    screen = Screen(actor_system)
    async with open_entities(actor_system, Journal, store="embedded:") as entities:
        for key, request_id in ("a1", "a1", "a2", "b1"):
            await entities.ref(Journal, key).ask(Write("line"), request_id=request_id)
        assert ["entities", "Entities"] in (await screen.sample(tab="entities"))["head"]["tabs"]
        (row,), (store,) = (rows([table]) for table in screen.last["part"])
        assert (row["Type"], row["Partitions owned"]) == ("Journal", "64 of 64")
        assert (row["Active"], row["Turns"], row["Duplicates"]) == (2, 3, 1)
        assert (store["Store"], store["Commits"], store["In flight"]) == ("embedded:", 4, 0)
    assert (await screen.sample())["part"] == []


async def test_page_sources_add_panels(actor_system: System) -> None:
    schedules, manager = actor_system.service.schedules("upkeep"), LeaseManager()
    schedules.add(Schedule("rounds", trio.lowlevel.checkpoint, FixedRate(10)))
    await trio.sleep(1)
    screen = Screen(actor_system, PageSources(schedules=schedules, leases=manager))
    assert [row["Schedule"] for row in rows((await screen.sample(tab="schedules"))["part"])] == ["rounds"]
    assert rows((await screen.update(tab="leases"))["part"]) == []


class Channels:
    """A client whose store breaks after the first call."""

    calls = 0

    async def channels(self) -> tuple[Any, ...]:
        self.calls += 1
        if self.calls > 1:
            raise OSError("no route")
        return ()


async def test_channel_polling_is_rate_limited_and_survives_errors(actor_system: System) -> None:
    client: Any = Channels()
    screen = Screen(actor_system, PageSources(channels=client))
    notes = []
    for _ in range(8):
        (table,) = (await screen.update(tab="channels"))["part"]
        notes.append((table["note"], table["age"], table["problem"]))
        await trio.sleep(1)
    assert notes[:2] == [("loading", None, None), ("0 channels", 1, None)]
    assert notes[-1] == ("0 channels", 7, "no route")
    assert client.calls == 2


async def test_tubes_panel_shows_job_counts() -> None:
    async with open_system(name="shop", shutdown_within=5) as system:
        await system.supervise(one_for_one(), Child(LocalTubes, name="tubes"))
        (address,) = await system.find("/tubes", TubeServer).ask(GetAddresses())
        async with await TubeClient.connect(address) as client:
            await client.use("mail")
            for _ in range(3):
                await client.put(b"letter")
            await client.watch("mail")
            await client.reserve()
            screen = Screen(system)
            found = {row["Tube"]: row for row in rows((await screen.sample(tab="tubes"))["part"])}
            assert set(found) == {"default", "mail"}
            assert (found["mail"]["Ready"], found["mail"]["Reserved"], found["mail"]["Put"]) == (2, 1, 3)
        system.stop()


class LocalTubes(TubeServer):
    """A tube server on a free loopback port."""

    def __init__(self) -> None:
        super().__init__(TubeSettings(directory=None), "127.0.0.1:0")


async def test_nodes_panel_shows_links(actor_system: System) -> None:
    async with open_pair() as pair:
        screen = Screen(pair.here)
        (row,) = rows((await screen.sample(tab="nodes"))["part"])
        assert (row["Peer"], row["Link"], row["Outbound asks"]) == ("b", "up", 0)
        assert row["Sent"] > 0
        pair.cable.cut()
        await settled(1)
        assert rows((await screen.sample(tab="nodes"))["part"]) == []


async def test_the_schedules_of_registries_are_discovered(actor_system: System) -> None:
    given = actor_system.service.schedules("given")
    given.add(Schedule("listed once", trio.lowlevel.checkpoint, FixedRate(10)))
    actor_system.service.schedules("upkeep").add(Schedule("rounds", trio.lowlevel.checkpoint, FixedRate(10)))
    await settled(1)
    for sources in (None, PageSources(schedules=given)):
        screen = Screen(actor_system, sources)
        await screen.sample()
        await settled(1)
        message = await screen.sample(tab="schedules")
        assert ["schedules", "Schedules"] in message["head"]["tabs"]
        assert sorted(row["Schedule"] for row in rows(message["part"])) == ["listed once", "rounds"]


async def test_channel_clients_are_discovered_while_they_are_open(actor_system: System) -> None:
    screen, store = Screen(actor_system), MemoryStore()
    async with (
        open_channels(store, system=actor_system) as kv,
        open_channels(store, system=actor_system),
        open_channels(store, system=actor_system, cluster="other"),
        kv.producer("mail") as mail,
    ):
        await mail.put("letter")
        assert ["channels", "Channels"] in (await screen.sample(tab="channels"))["head"]["tabs"]
        await settled(1)
        default, other = (await screen.update())["part"]
        assert (default["title"], other["title"]) == ("Channels of default", "Channels of other")
        assert [(row["Channel"], row["Waiting"]) for row in rows([default])] == [("mail", 1)]
    message = await screen.sample()
    assert (message["head"]["tabs"], message["part"]) == ([["actors", "Actors"]], [])


async def test_a_worker_is_listed_with_its_error_and_infrastructure_starts_collapsed(actor_system: System) -> None:
    async def handle(message: object) -> None:
        raise DoNotRetry("no such customer")

    async with (
        open_channels("embedded:", system=actor_system, instance="a") as kv,
        open_entities(actor_system, partial(Journal, ["line"]), store="embedded:") as entities,
    ):
        worker = Child(ChannelWorker(kv, "mail", handle, retention=math.inf), name="mail")
        await actor_system.supervise(one_for_one(), worker, name="workers")
        with pytest.raises(ActorCrashed):
            await entities.ref(Journal, "a").ask(Write("line"))
        async with kv.producer("mail") as mail:
            await mail.put("letter")
        await settled(1)
        screen = Screen(actor_system)
        await screen.sample()
        assert screen.paths == ["/kv a", "/entities", "/workers", "/workers/mail"]
        assert (screen.lines[-1]["error"], screen.lines[-1]["restarts"]) == ("DoNotRetry: no such customer", 0)
        await screen.update(unfolded=frozenset({"/entities"}))
        assert [line["error"] for line in screen.lines if "Journal:a" in line["path"]] == ["LookupError: line"]
