"""Every actor whose `join` succeeded gets every broadcast, whatever the size of the groups and of the link's queues."""

import gc
import weakref

import pytest
import trio

from actors import Child, InvalidSetting, Topic, one_for_one
from actors.node import NodeActor, NodeSettings
from actors.testing import eventually
from tests.actors.node._pair import Ask, Fail, Note, Recorder, open_pair
from transport.link import LinkSettings
from transport.wire import Messages

# A few hundred frames exceed even the hard limits of these queues.
NARROW = LinkSettings(control_queue=4096, bulk_queue=512)
WINDOW = 1024


async def join(pair, count, log, group="all", prefix="member"):
    refs = [await pair.there.spawn(Recorder, log, name=f"{prefix}{number}") for number in range(count)]
    joined = pair.b.group(group, Recorder)
    for ref in refs:
        joined.join(ref)
    return refs


async def settle():
    await trio.sleep(0.5)


async def reconnect(pair, meanwhile=lambda: None):
    pair.cable.cut()
    await eventually(lambda: not pair.a.others and not pair.b.others)
    meanwhile()
    pair.cable.plug()
    await pair.b.wait_for("a")


@pytest.mark.slow
@pytest.mark.timeout(600)
async def test_default_settings_reach_100_000_members_also_after_a_reconnect(autojump_clock):
    log = []
    async with open_pair() as pair:
        group = pair.a.group("all", Recorder)
        await join(pair, 100_000, log)
        await settle()
        assert group.broadcast(Note(1)) == 100_000
        await settle()
        await reconnect(pair)
        assert group.broadcast(Note(2)) == 100_000
        await settle()
        assert log == [1] * 100_000 + [2] * 100_000


@pytest.mark.parametrize("plugged", [True, False])
async def test_one_actor_in_many_groups_gets_the_broadcast_of_each(plugged, autojump_clock):
    log, count = [], 300
    async with open_pair(plugged=plugged, links=NARROW) as pair:
        ref = await pair.there.spawn(Recorder, log)
        for number in range(count):
            pair.b.group(f"room {number}", Recorder).join(ref)
        if not plugged:
            pair.cable.plug()
        await settle()
        for number in range(count):
            assert pair.a.group(f"room {number}", Recorder).broadcast(Note(number)) == 1
        await settle()
        assert log == list(range(count))


@pytest.mark.parametrize(("links", "count", "size"), [(None, 100, 100_000), (None, 400, 15_000), (NARROW, 300, 0)])
async def test_broadcasts_that_exceed_the_link_queue_reach_everyone_in_order(links, count, size, autojump_clock):
    logs = [[] for _ in range(count)]
    async with open_pair(links=links) as pair:
        for number, log in enumerate(logs):
            await join(pair, 1, log, prefix=f"member{number}-")
        await settle()
        group = pair.a.group("all", Recorder)
        assert group.broadcast(Note(1, bytes(size))) == group.broadcast(Note(2)) == count
        group.members[-1].tell(Note(3))
        assert await group.members[-1].ask(Ask(4)) == 4
        await settle()
        assert logs == [[1, 2]] * (count - 1) + [[1, 2, 3, 4]]


async def test_a_broadcast_encodes_only_what_the_link_can_take(monkeypatch, autojump_clock):
    """Encoding it for all members of a large group at once would block the heartbeats."""
    log, writes, write = [], [], Messages.write
    monkeypatch.setattr(Messages, "write", lambda *args: writes.append(None) or write(*args))
    async with open_pair(links=NARROW) as pair:
        await join(pair, 100, log)
        await settle()
        group = pair.a.group("all", Recorder)
        assert group.broadcast(Note(1, bytes(3000))) == group.broadcast(Note(2, bytes(3000))) == 100
        assert 0 < len(writes) < 10
        await settle()
        assert sorted(log) == [1] * 100 + [2] * 100


async def test_a_node_that_stops_first_sends_its_buffered_broadcast(autojump_clock):
    log = []
    async with open_pair() as pair:
        await join(pair, 100, log)
        await settle()
        assert pair.a.group("all", Recorder).broadcast(Note(1, bytes(100_000))) == 100
        await pair.here.find("/net/node", NodeActor).stop()
        await settle()
        assert log == [1] * 100


async def test_a_topic_reaches_remote_subscribers_beyond_the_link_queue(autojump_clock):
    log, topic = [], Topic("news")
    async with open_pair() as pair:
        await join(pair, 100, log)
        await settle()
        for ref in pair.a.group("all", Recorder).members:
            topic.subscribe(ref)
        assert topic.publish(Note(1, bytes(100_000))) == 100
        await settle()
        assert log == [1] * 100


@pytest.mark.parametrize("links", [None, NARROW])
async def test_broadcast_skips_a_member_whose_window_is_full(links, autojump_clock):
    log = []
    async with open_pair(links=links) as pair:
        await join(pair, 1, log)
        await settle()
        group = pair.a.group("all", Recorder)
        assert [group.broadcast(Note(number)) for number in range(WINDOW + 5)] == [1] * WINDOW + [0] * 5
        await settle()
        assert log == list(range(WINDOW))


async def test_a_reconnect_restores_a_membership_that_exceeds_the_link_queue(autojump_clock):
    log = []
    async with open_pair(links=NARROW) as pair:
        group, theirs = pair.a.group("all", Recorder), pair.b.group("all", Recorder)
        refs = await join(pair, 250, log)
        await settle()
        known = group.members
        await reconnect(pair, lambda: theirs.leave(refs[0]))
        # The snapshot has not reached these members yet.
        theirs.leave(refs[-1])
        theirs.leave(refs[-2])
        theirs.join(refs[-2])
        await refs[-3].stop()
        await settle()
        assert set(group.members) == {*known[1:-3], known[-2]}
        assert group.broadcast(Note(1)) == 247
        await settle()
        assert log == [1] * 247


async def test_a_join_is_known_before_a_later_message_that_overtakes_a_large_one(autojump_clock):
    async with open_pair() as pair:
        for name in "large", "small":
            pair.a.export(await pair.here.spawn(Recorder, []), name)
        large, small = [await pair.b.find(name, Recorder, at="a") for name in ("large", "small")]
        ref = await pair.there.spawn(Recorder, [])
        large.tell(Note(0, bytes(20_000_000)))
        pair.b.group("all", Recorder).join(ref)
        await small.ask(Ask(1))
        assert len(pair.a.group("all", Recorder).members) == 1
        await large.ask(Ask(2))  # A shutdown would report the large message as lost while it is on the link.


async def test_join_raises_beyond_the_limit_of_its_own_node_only(autojump_clock):
    log = []
    async with open_pair(a_max_group_memberships=0, b_max_group_memberships=3) as pair:
        first, *_ = await join(pair, 3, log)
        late, group = await pair.there.spawn(Recorder, log), pair.b.group("all", Recorder)
        group.join(first)
        for name, ref in ("all", late), ("another", first):
            with pytest.raises(InvalidSetting, match=r"already has 3 .* NodeSettings\.max_group_memberships"):
                pair.b.group(name, Recorder).join(ref)
            assert ref not in pair.b.group(name, Recorder).members
        await first.stop()
        group.join(late)
        await settle()
        assert pair.a.group("all", Recorder).broadcast(Note(1)) == 3
        await settle()
        assert log == [1] * 3


async def test_a_member_that_crashed_for_good_frees_its_membership(autojump_clock):
    async with open_pair(b_max_group_memberships=1) as pair:
        supervision = await pair.there.supervise(one_for_one())
        ref = await supervision.start(Child(Recorder, [], restart="temporary"))
        pair.b.group("all", Recorder).join(ref)
        ref.tell(Fail())
        await ref.wait_stopped()
        await join(pair, 1, [])
        await settle()
        assert [ref.path for ref in pair.a.group("all", Recorder).members] == ["//b/member0"]


@pytest.mark.parametrize("limit", [-1, 1.5, None, True, 10_000_001])
def test_an_invalid_limit_is_refused(limit):
    with pytest.raises(InvalidSetting, match="max_group_memberships must be an integer from 0 to 10,000,000"):
        NodeSettings("a", max_group_memberships=limit)


@pytest.mark.parametrize("name", [7, "\udc80", "x" * 100_000], ids=["number", "surrogate", "long"])
async def test_join_refuses_a_group_name_that_cannot_be_announced(name, autojump_clock):
    async with open_pair() as pair:
        with pytest.raises(InvalidSetting, match="name must be a str of at most 16,384 bytes"):
            await join(pair, 1, [], group=name)
        assert pair.b.group(name, Recorder).members == ()


async def test_a_member_with_a_long_non_ascii_path_gets_broadcasts(autojump_clock):
    log = []
    async with open_pair() as pair:
        supervision = await pair.there.supervise(one_for_one(), name="語" * 200)
        pair.b.group("", Recorder).join(await supervision.start(Child(Recorder, log, name="語" * 200)))
        await settle()
        assert pair.a.group("", Recorder).broadcast(Note(1)) == 1
        await settle()
        assert log == [1]


async def test_unused_groups_are_freed_and_members_are_not_forgotten(autojump_clock):
    log = []
    async with open_pair() as pair:
        await join(pair, 1, log, group="kept")
        (ref,) = await join(pair, 1, log, group="left", prefix="leaver")
        groups = [node.group(name, Recorder) for node in (pair.a, pair.b) for name in ("left", "never joined")]
        groups = list(map(weakref.ref, [*groups, pair.a.group("kept", Recorder)]))
        await ref.stop()
        await settle()
        gc.collect()
        assert [group() for group in groups] == [None] * 5
        assert [node.group("kept", Recorder).broadcast(Note(1)) for node in (pair.a, pair.b)] == [1, 1]
        await settle()
        assert log == [1, 1]
