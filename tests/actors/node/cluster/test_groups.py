"""Groups and routers over several nodes."""

from collections import Counter
from typing import Any

import attrs
import pytest
import trio
from trio.testing import MockClock

from actors import Actor, ActorTypeMismatch, Group, InvalidSetting, Request, handles
from actors.testing import eventually
from tests.actors.node.cluster._actors import Echo, Speaker
from tests.actors.node.cluster._virtual import ClusterEnvironment, Member
from transport.link._errors import Why


@attrs.frozen
class Job(Request[str]):
    """A request that sleeps and returns the worker's path."""

    key: int = 0
    seconds: float = 0.0


class Worker(Actor[Job]):
    """Does jobs."""

    def __init__(self, done: list[int]) -> None:
        self.done = done

    @handles(Job)
    async def work(self, msg: Job) -> str:
        await trio.sleep(msg.seconds)
        self.done.append(msg.key)
        return self.context.path


class OtherWorker(Worker):
    """A second worker type."""


async def hire(*members: Member, name: str = "worker") -> dict[str, list[int]]:
    """Add a worker on each node to the shared group, and return their job logs."""
    done: dict[str, list[int]] = {member.node.name: [] for member in members}
    for member in members:
        ref = await member.system.spawn(Worker, done[member.node.name], name=name)
        member.node.group("workers", Worker).join(ref)
    for member in members:
        await seen(member, len(members))
    return done


async def seen(member: Member, count: int) -> Group[Job]:
    group = member.node.group("workers", Worker)
    await eventually(lambda: len(group.members) == count, within=60)
    return group


def identities(member: Member) -> set[str]:
    """Return node-independent identifiers of the group's members."""
    paths = [ref.path for ref in member.node.group("workers", Worker).members]
    return {path if path.startswith("//") else f"//{member.node.name}{path}" for path in paths}


async def test_every_node_sees_the_same_members_live(place: ClusterEnvironment, autojump_clock: MockClock) -> None:
    async with place.members("a", "b", "c") as members:
        a, b, c = members
        await hire(*members)
        assert identities(a) == identities(b) == identities(c) == {"//a/worker", "//b/worker", "//c/worker"}
        await (await seen(b, 3)).members[0]._mailbox.cell.system.public.spawn(Worker, [], name="idle")  # in no group
        mine = next(ref for ref in (await seen(b, 3)).members if ref.path == "/worker")
        assert b.node.group("workers", Worker).leave(mine)
        for member in members:
            await seen(member, 2)
        ended = a.system.find("/worker", Worker)
        await ended.stop()
        for member in members:
            await seen(member, 1)
        async with place.member("d") as late:  # A late node sees the existing members.
            assert (await seen(late, 1)).members[0].path == "//c/worker"
            assert await (await seen(late, 1)).round_robin().ask(Job()) == "/worker"


async def test_members_of_a_node_that_is_lost_leave_by_themselves(
    place: ClusterEnvironment, autojump_clock: MockClock
) -> None:
    async with place.members("a", "b") as (a, b):
        await hire(a, b)
        b.client.partition()
        await seen(a, 1)
        await seen(b, 1)
        b.client.heal()
        await seen(a, 2)
        await seen(b, 2)


async def test_reconnect_resynchronizes_group_members(place: ClusterEnvironment, autojump_clock: MockClock) -> None:
    async with place.members("a", "b") as (a, b):
        await hire(a, b)
        group = a.node.group("workers", Worker)
        stays = next(ref for ref in group.members if ref.path == "//b/worker")
        for link in a.node.sessions_.links:
            link.cut(Why.BROKEN)
        await eventually(lambda: not a.node.others, poll=0)
        other = await b.system.spawn(Worker, [], name="other")
        b.node.group("workers", Worker).join(other)
        b.node.group("workers", Worker).leave(b.system.find("/worker", Worker))
        await a.node.wait_for("b")
        await eventually(lambda: [ref.path for ref in group.members if ref.path[:2] == "//"] == ["//b/other"])
        assert stays.alive, stays._mailbox.cell.exit


async def test_hash_routing_agrees_across_nodes(place: ClusterEnvironment, autojump_clock: MockClock) -> None:
    async with place.members("a", "b", "c") as members:
        done = await hire(*members)
        for member in members:
            router = (await seen(member, 3)).hash_by(lambda job: job.key)
            for key in range(60):
                await router.ask(Job(key))
        assert sum(map(len, done.values())) == 180
        for keys in done.values():
            assert 0 < len(keys) < 180
            assert set(Counter(keys).values()) == {3}


@pytest.mark.parametrize("how", ["round_robin", "least_loaded", "broadcast"])
async def test_routers_take_members_of_all_nodes(
    place: ClusterEnvironment, autojump_clock: MockClock, how: str
) -> None:
    async with place.members("a", "b", "c") as members:
        done = await hire(*members)
        group: Group[Any] = await seen(members[0], 3)
        if how == "broadcast":
            for number in range(30):
                assert group.broadcast(Job(number)) == 3
            await trio.sleep(1)
            assert all(keys == list(range(30)) for keys in done.values())
            return
        router = getattr(group, how)()
        for number in range(90):
            router.tell(Job(number, 0.01))
            if how == "least_loaded":
                await trio.sleep(0.001)
        await trio.sleep(5)
        assert sorted(key for keys in done.values() for key in keys) == list(range(90))
        least = 30 if how == "round_robin" else 15
        assert min(map(len, done.values())) >= least


async def test_least_loaded_counts_load_from_all_senders(place: ClusterEnvironment, autojump_clock: MockClock) -> None:
    async with place.members("a", "b", "c") as (a, b, c):
        done = await hire(a, b, c)
        router = (await seen(a, 3)).least_loaded()
        for member in (a, b):  # Loaded by other senders.
            for _ in range(50):
                member.system.find("/worker", Worker).tell(Job(-1, 0.1))
        for number in range(3):
            router.tell(Job(number))  # The first use subscribes to load reports.
        await trio.sleep(0.1)
        began = trio.current_time()
        for number in range(10, 30):
            assert await router.ask(Job(number)) == "/worker"
        assert trio.current_time() - began < 1
        assert set(range(10, 30)) <= set(done["c"])


async def test_group_rejects_wrong_actor_type(
    place: ClusterEnvironment, autojump_clock: MockClock, caplog: pytest.LogCaptureFixture
) -> None:
    async with place.members("a", "b") as (a, b):
        await hire(a, b)
        group = a.node.group("workers", Worker)
        assert a.node.group("workers", Worker) is group
        with pytest.raises(ActorTypeMismatch):
            a.node.group("workers", Speaker)
        with pytest.raises(ActorTypeMismatch):
            group.join(a.system.find("/speaker", Speaker))  # type: ignore[arg-type]
        there = next(ref for ref in group.members if ref.path == "//b/worker")
        with pytest.raises(InvalidSetting):
            group.join(there)
        group.join(await a.system.spawn(OtherWorker, []))
        await seen(b, 3)
        speakers = b.node.group("speakers", Speaker)
        speakers.join(b.system.find("/speaker", Speaker))
        await trio.sleep(0.1)
        assert a.node.group("speakers", Worker).members == ()
        assert "not a Worker" in caplog.text


async def test_any_group_takes_refs_to_other_nodes(place: ClusterEnvironment, autojump_clock: MockClock) -> None:
    async with place.members("a", "b") as (a, b):
        group = Group[Echo]("speakers")
        group.join(a.system.find("/speaker", Speaker))
        group.join(await a.node.find("speaker", Speaker, at="b"))
        router = group.round_robin()
        assert [await router.ask(Echo("1")), await router.ask(Echo("2"))] == ["a: 1", "b: 2"]
        b.client.partition()
        await eventually(lambda: len(group.members) == 1, within=60)
        assert await router.ask(Echo("3")) == "a: 3"
