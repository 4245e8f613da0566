"""Joining, leaving and lease loss, and their effect on links. Uses a virtual clock and real sockets."""

from functools import partial

import attrs
import pytest
import trio
import trio.testing
from trio.testing import MockClock

from actors import Child, one_for_one
from actors.node import Node, NodeActor, NodeSettings
from actors.testing import eventually, open_test_system
from tests.actors.node.cluster._actors import Echo, Speaker
from tests.actors.node.cluster._virtual import TTL, ClusterEnvironment
from transport.link._acceptor import Acceptor


async def crash() -> None:
    raise RuntimeError("planted")


async def test_nodes_that_join_find_each_other(place: ClusterEnvironment, autojump_clock: MockClock) -> None:
    async with place.members("a", "b", "c") as (a, b, c):
        for here in (a, b, c):
            assert [member.name for member in here.cluster.members] == ["a", "b", "c"]
        speaker = await a.node.find("speaker", Speaker, at="c")
        assert await speaker.ask(Echo("hello")) == "c: hello"


async def test_lease_loss_isolates_member_until_it_rejoins(
    place: ClusterEnvironment, autojump_clock: MockClock
) -> None:
    async with place.members("a", "b", "c") as (a, b, _):
        there = await b.node.find("speaker", Speaker, at="a")
        back = await a.node.find("speaker", Speaker, at="b")
        seen_by_b, seen_by_a = await b.watch(there), await a.watch(back)
        joined = a.cluster.members[0].incarnation
        a.client.partition()
        began = trio.current_time()
        await a.cluster.until(lambda members: not members)
        assert trio.current_time() - began < TTL
        await b.cluster.until(lambda members: len(members) == 2)
        await trio.sleep(1)
        assert seen_by_a == [("//b/speaker", "lost")]
        assert seen_by_b == [("//a/speaker", "lost")]
        assert a.node.others == ()
        assert b.node.others == ("c",)
        a.client.heal()
        await b.cluster.until(lambda members: len(members) == 3 and all(member.is_linked for member in members))
        assert b.cluster.members[0].incarnation > joined
        assert await (await b.node.find("speaker", Speaker, at="a")).ask(Echo("again")) == "a: again"
        assert len(seen_by_a) == len(seen_by_b) == 1


async def test_graceful_leave_delivers_queued_messages(place: ClusterEnvironment, autojump_clock: MockClock) -> None:
    async with place.members("a", "b") as (a, b):
        async with place.member("c") as c:
            await b.cluster.until(lambda members: len(members) == 3 and all(member.is_linked for member in members))
            ends = await b.watch(await b.node.find("speaker", Speaker, at="c"))
            to_b = await c.node.find("speaker", Speaker, at="b")
            began = trio.current_time()
            for number in range(100):
                to_b.tell(Echo(str(number)))
        await b.cluster.until(lambda members: len(members) == 2)
        assert trio.current_time() - began < 1
        assert b.heard == [str(number) for number in range(100)]
        assert len(ends) == 1
        assert a.node.others == ("b",)
        assert (await place.store.range("members/")).count == 2


async def test_new_incarnation_replaces_stale_member(place: ClusterEnvironment, autojump_clock: MockClock) -> None:
    async with place.members("a", "b") as (a, _), place.member("c") as old:
        await a.cluster.until(lambda members: len(members) == 3 and members[2].is_linked)
        ends = await a.watch(await a.node.find("speaker", Speaker, at="c"))
        async with place.member("c") as new:  # as after a crash, the old record still exists
            await a.cluster.until(lambda members: members[2].incarnation == new.cluster.members[-1].incarnation)
            await a.cluster.until(lambda members: members[2].is_linked)
            assert ends == [("//c/speaker", "lost")]
            assert not old.cluster.has_joined
            await trio.sleep(5 * TTL)  # The two do not keep displacing each other.
            assert not old.cluster.has_joined
            assert old.node.others == ()
            assert await (await a.node.find("speaker", Speaker, at="c")).ask(Echo("new")) == "c: new"
            assert new.heard == ["new"]
        await old.cluster.until(lambda members: len(members) == 3)


async def test_member_returns_after_its_successor_is_cut_off(
    place: ClusterEnvironment, autojump_clock: MockClock
) -> None:
    async with place.members("a", "c") as (a, old), place.member("c") as new:
        await eventually(lambda: not old.cluster.has_joined and new.node.others == ("a",), within=TTL)
        new.client.partition()  # As after a kill, its record stays until the lease expires.
        await eventually(lambda: old.node.others == ("a",), within=3 * TTL)
        await (await a.node.find("speaker", Speaker, at="c")).ask(Echo("again"))
        assert (old.heard, new.heard) == (["again"], [])


@pytest.mark.actor_system(unread_failures=RuntimeError)
async def test_restarted_node_is_reached_at_new_address(place: ClusterEnvironment, autojump_clock: MockClock) -> None:
    async with place.members("a", "b") as (a, b):
        b.node.settings = attrs.evolve(b.node.settings, listen=[f"unix:{place.folder}/elsewhere"])
        assert b.node._nursery is not None
        b.node._nursery.start_soon(crash)
        await a.cluster.until(lambda members: members[1].address.endswith("elsewhere") and members[1].is_linked)
        assert await (await a.node.find("speaker", Speaker, at="b")).ask(Echo("there")) == "b: there"


async def test_find_retries_after_node_loss(
    place: ClusterEnvironment, autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with place.members("a", "b") as (a, b):
        asked: list[object] = []
        with monkeypatch.context() as patch:
            patch.setattr(b.node.home_, "find", lambda *question: asked.append(question))
            async with trio.open_nursery() as nursery:
                nursery.start_soon(partial(a.node.find, "speaker", Speaker, at="b"))
                await eventually(lambda: asked)
                patch.undo()
                a.node.give_up("b", "for a test")


async def test_members_publish_capabilities(place: ClusterEnvironment, autojump_clock: MockClock) -> None:
    async with place.members("a") as (a,), place.member("b", capabilities={"gpu"}, metadata={"rack": "7"}) as b:
        await a.cluster.until(lambda members: len(members) == 2)
        assert (a.cluster.members[1].capabilities, a.cluster.members[1].metadata) == ({"gpu"}, {"rack": "7"})
        await b.cluster.update(capabilities=(), metadata={})
        await a.cluster.until(lambda members: not members[1].capabilities)
        assert a.cluster.members[1].metadata == {}
        await a.cluster.until(lambda members: members[1].is_linked)


async def test_cluster_survives_store_outage_shorter_than_ttl(
    place: ClusterEnvironment, autojump_clock: MockClock
) -> None:
    async with place.members("a", "b") as (a, b):
        ends = await a.watch(await a.node.find("speaker", Speaker, at="b"))
        for member in (a, b):
            member.client.partition()
        await trio.sleep(TTL / 2)
        for member in (a, b):
            member.client.heal()
        await trio.sleep(3 * TTL)
        assert ends == []
        assert a.node.others == ("b",)


async def test_a_node_that_did_not_join_is_refused_and_a_child_process_is_not(
    place: ClusterEnvironment, autojump_clock: MockClock
) -> None:
    async with place.members("a") as (a,), open_test_system() as system:
        stranger = Node(NodeSettings("stranger", seeds=[a.cluster.members[0].address]))
        await system.supervise(one_for_one(), Child(NodeActor, stranger))
        await eventually(lambda: a.node.refused["member"])
        assert a.node.others == ()
        async with trio.open_nursery() as nursery:
            here, there = trio.testing.memory_stream_pair()
            nursery.start_soon(partial(a.node.carry, here, dials=True))
            nursery.start_soon(partial(stranger.carry, there, dials=False))
            await a.node.wait_for("stranger")
            a.client.partition()
            await trio.sleep(2 * TTL)
            assert not a.cluster.has_joined
            assert a.node.others == ("stranger",)
            nursery.cancel_scope.cancel()


@pytest.mark.actor_system(unread_failures=RuntimeError)
async def test_new_address_is_published_if_a_peer_is_lost_during_bind(place, autojump_clock, monkeypatch):
    run = Acceptor.run

    async def slow_run(self, *, task_status):
        await trio.sleep(2)  # Longer than the reconnect timeout.
        await run(self, task_status=task_status)

    async with place.members("a", "b") as (a, b):
        monkeypatch.setattr(Acceptor, "run", slow_run)
        before, address = b.node.addresses, f"unix:{place.folder}/moved"
        b.node.settings = attrs.evolve(b.node.settings, listen=[address])
        b.node._nursery.start_soon(crash)
        while b.node.addresses == before:
            await b.node.change.wait()
        with trio.fail_after(10):
            await a.cluster.until(lambda members: members[1].address == address)


async def test_a_member_that_loses_its_lease_is_logged_and_one_that_leaves_is_not(place, autojump_clock, caplog):
    async with place.members("a", "b") as (a, b):
        async with place.member("c"):
            await a.node.wait_for("c")
            await b.node.wait_for("c")
        await a.cluster.until(lambda members: len(members) == 2)
        assert "Lost node" not in caplog.text
        speaker = await a.node.find("speaker", Speaker, at="b")
        b.client.partition()  # Like a frozen process, it does not notice, and its link stays open.
        await place.store.revoke((await place.store.range("members/tenure/b")).items[0].lease)
        why = "its lease in cluster 'tenure' expired or was revoked"
        assert (await speaker.wait_stopped()).cause.why == why
        assert f"Lost node 'b': {why}" in caplog.text
        b.client.heal()
