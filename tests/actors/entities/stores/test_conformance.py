"""The `EntityStore` contract, on every backend."""

from math import inf
from random import Random

import pytest
import trio
from msgspec.structs import replace

from actors import InvalidSetting
from actors.entities._partition_map import MAX_KEY_BYTES, MAX_NAME_BYTES, partitions_of
from actors.entities._stores._memory import MemoryEntityStore
from actors.entities._stores._open import open_entity_store
from actors.entities._stores._protocol import StoredEntity, StoredReply, StoredState
from leases import StoreClosed
from tests.actors.entities.stores._data import ALICE, BOB, acquire, batch, message, put, read, renew

PARTITIONS = ["Cart/0", "Cart/1"]
REQUEST = (*ALICE, b"request-1")


@pytest.fixture(params=["memory", "sqlite", "postgres"])
def where(request, tmp_path):
    if request.param == "postgres":
        return request.getfixturevalue("postgres_url")
    return MemoryEntityStore() if request.param == "memory" else f"sqlite:{tmp_path}/shop.db?timeout=60"


@pytest.fixture
async def store(where):
    async with open_entity_store(where, 8) as store:
        yield store


@pytest.fixture
async def epochs(store):
    return await acquire(store, PARTITIONS)


async def test_data_and_identity_survive_reopening(where):
    async with open_entity_store(where, 8) as first:
        assert not await first.commit(await acquire(first, PARTITIONS), put(b"tea"))
    with pytest.raises(StoreClosed):
        await read(first)
    with pytest.raises(InvalidSetting, match=r"partitions must be 8.*got 16"):
        async with open_entity_store(where, 16):
            pass
    async with open_entity_store(where, None) as second:
        assert (second.id, second.partitions, await read(second)) == (first.id, 8, b"tea")
        assert {name: owner for name, (_, owner) in (await renew(second)).partitions.items()} == dict.fromkeys(
            PARTITIONS, "host"
        )


async def test_concurrent_first_opens_create_one_store(where):
    seen = []

    async def start(host):
        async with open_entity_store(where, None) as store:
            owners = await renew(store, host, moves=dict.fromkeys(PARTITIONS, (0, host)))
            seen.append((owners.partitions["Cart/0"], store.id, store.partitions))

    async with trio.open_nursery() as nursery:
        for host in "abcdef":
            nursery.start_soon(start, host)
    assert seen == [(*seen[0][:2], 64)] * 6


async def test_only_its_owner_moves_a_partition_until_the_owner_is_evicted(store):
    async def move(host, successor, epoch, **options):
        owners = await renew(store, host, moves={"Cart/0": (epoch, successor)}, **options)
        return owners.partitions["Cart/0"]

    first, _ = await move("a", "a", 0)
    assert await move("b", "b", first) == (first, "a"), "a live owner was preempted"
    assert await move("a", "b", first - 1) == (first, "a"), "a late move applied"
    second, owner = await move("a", "b", first)
    assert (second > first, owner) == (True, "b")
    stamp, info = (await renew(store, "a")).hosts["b"]
    assert info == "{}"
    assert await move("a", "a", second, evict={"b": stamp - 1}) == (second, "b"), "a host that renewed was evicted"
    third, owner = await move("a", "a", second, evict={"b": stamp})
    assert (third > second, owner) == (True, "a")
    assert (await renew(store, "a", info=None)).hosts == {}
    assert (await move("b", "", third))[1] == ""


async def test_a_recorded_batch_applies_once_however_often_it_is_repeated(store, epochs):
    sent = batch({ALICE: StoredState(1, b"old")}, added=[message(1)], is_recorded=True)
    assert not await store.commit(epochs, sent)
    assert not await store.commit(epochs, batch({ALICE: StoredState(1, b"new")}, consumed=[message(1)]))
    for fence in epochs, {"Cart/1": epochs["Cart/1"]}:
        assert not await store.commit(fence, sent)
    assert (await read(store), await store.due(PARTITIONS, 1, 9, ())) == (b"new", ([], inf))
    assert not await store.commit(await acquire(store, PARTITIONS), replace(sent, number=1))
    assert await read(store) == b"old", "the numbers of a new owner start again"


async def test_states_are_inserted_replaced_and_deleted(store, epochs):
    order = ("Order", b"alice")
    await store.commit(epochs, batch(dict.fromkeys([ALICE, BOB, order], StoredState(1, b"old"))))
    await store.commit(epochs, batch({ALICE: None, BOB: StoredState(20300101120000, b""), ("Cart", b"none"): None}))
    assert (await store.load([ALICE, BOB, BOB, order], []))[0] == {
        BOB: StoredEntity(StoredState(20300101120000, b""), {}),
        order: StoredEntity(StoredState(1, b"old"), {}),
    }


async def test_one_stale_partition_rejects_the_whole_batch(where, store, epochs):
    existing = [message(1), message(2)]
    await store.commit(epochs, batch({BOB: StoredState(1, b"kept")}, added=existing))
    async with open_entity_store(where, 8) as successor:
        await acquire(successor, ["Cart/1"])
    writes = batch(
        {ALICE: StoredState(1, b"stale"), BOB: None},
        {REQUEST: StoredReply("AddItem", b"", 600)},
        added=[message(3)],
        updated=[message(1, due=None)],
        consumed=[message(2)],
    )
    for attempt in writes, put(b"stale"), batch():
        assert list(await store.commit(epochs, attempt)) == ["Cart/1"]
        assert list(await store.commit({"Cart/1": epochs["Cart/1"]}, attempt)) == ["Cart/1"]
        assert list(await store.commit({"Cart/7": 1}, attempt)) == ["Cart/7"]
    assert not await store.commit({"Cart/0": epochs["Cart/0"]}, batch())
    assert await store.load([ALICE, BOB], [REQUEST]) == ({BOB: StoredEntity(StoredState(1, b"kept"), {})}, {})
    assert await store.due(PARTITIONS, 1, 10, ()) == (existing, inf)


async def test_a_single_turn_commits_its_state_and_reply_together(store, epochs):
    for epoch, data, stored in (1, b"first", b"first"), (1, b"", b""), (2, b"stale", b""):
        turn = batch({ALICE: StoredState(1, data)}, {REQUEST: StoredReply("AddItem", data, 3600)})
        assert bool(await store.commit({"Cart/0": epochs["Cart/0"] + epoch - 1}, turn)) == (epoch == 2)
        assert await store.load([ALICE], [REQUEST]) == (
            {ALICE: StoredEntity(StoredState(1, stored), {})},
            {REQUEST: StoredReply("AddItem", stored, pytest.approx(3600, abs=400))},
        )


@pytest.mark.parametrize("partitions", [1, 64])
async def test_no_write_applies_after_a_concurrent_acquire(where, store, partitions):
    names = partitions_of("Cart", partitions)

    async def write(epochs, task_status):
        count = 0
        while not await store.commit(epochs, put(b"%d" % count)):
            if (count := count + 1) == 1:
                task_status.started()

    async with open_entity_store(where, 8) as successor:
        for _ in range(15):
            async with trio.open_nursery() as nursery:
                await nursery.start(write, await acquire(store, names))
                await acquire(successor, names[::-1])
                loaded = await read(successor)
            assert await read(successor) == loaded


async def test_any_bytes_are_valid_keys_and_names(store):
    kind = "Warenkorb \"'\\{ü},%s"
    epochs = await acquire(store, [f"{kind}/0"])
    keys = [b"", b"\0", b"a", b"a\0", b"a\0b", b"A", b"\xed\xa0\x80", b"1", Random(0).randbytes(MAX_KEY_BYTES)]
    states = {(kind, key): StoredState(1, key) for key in keys}
    replies = {(kind, key, key[:MAX_NAME_BYTES]): StoredReply("Größe", key, 600) for key in keys}
    added = [message(n, (kind, key), f"{kind}/0", due=1.0, reminder=key[:MAX_NAME_BYTES]) for n, key in enumerate(keys)]
    assert not await store.commit(epochs, batch(states, replies, added))
    entities, found = await store.load(list(states), list(replies))
    assert entities == {(kind, m.key): StoredEntity(states[kind, m.key], {m.reminder: m.id}, {m.id: 1}) for m in added}
    assert {request: replace(reply, keep_for=600) for request, reply in found.items()} == replies
    assert (await store.due(list(epochs), 1, 99, list(states)[::2]))[0] == added[1::2]


async def test_large_batches_and_values(store, epochs):
    states = {("Cart", b"%d" % n): StoredState(n, b"%d" % n) for n in range(1023)}
    states[ALICE] = StoredState(1, Random(0).randbytes(8 * 1024**2))
    added = [message(n, partition=PARTITIONS[n % 2]) for n in range(1023, 0, -1)]
    await store.commit(epochs, batch(states, added=added))
    assert {key: found.state for key, found in (await store.load(list(states), []))[0].items()} == states
    assert (await store.due(PARTITIONS, 1, 700, ()))[0] == added[:700]
    failed = [replace(m, due=1.0, attempts=n) for n, m in enumerate(added[:300])]
    await store.commit(epochs, batch(dict.fromkeys(states), updated=failed, consumed=added[300:]))
    assert await store.load(list(states), []) == ({}, {})
    assert (await store.due(PARTITIONS, 1, 700, ()))[0] == failed


async def test_expired_replies_are_invisible_and_purged(store, epochs):
    expired = {(*ALICE, b"request-%d" % n): StoredReply("AddItem", b"old", -60) for n in range(4)}
    await store.commit(epochs, batch(replies=expired))
    assert await store.load([ALICE], list(expired)) == ({}, {})
    await store.commit(epochs, batch(replies={REQUEST: StoredReply("Clear", b"new", 3600)}))
    assert [await store.purge_replies(2) for _ in range(3)] == [2, 1, 0]
    _, replies = await store.load([], [*expired, (*BOB, b"request-1")])
    assert replies == {REQUEST: StoredReply("Clear", b"new", pytest.approx(3600, abs=400))}


async def test_request_ids_are_listed_completely_or_not_at_all(store, epochs):
    ids = [b"\0", b"\xff" * MAX_NAME_BYTES, b'a,"b']
    replies = {(*ALICE, request_id): StoredReply("Clear", b"", 3600) for request_id in ids}
    await store.commit(epochs, batch(replies={**replies, (*BOB, b"old"): StoredReply("Clear", b"", -1)}))
    await store.purge_replies(9)
    found = {entity: sorted(listed) for entity, listed in (await store.request_ids({ALICE: 3, BOB: 3})).items()}
    assert found == ({} if store.uid.startswith("postgres") else {ALICE: sorted(ids), BOB: []})
    assert await store.request_ids({ALICE: 2}) == {}


async def test_due_limits_immediate_and_timed_messages_separately(store, epochs):
    immediate = [message(9), message(8, BOB, "Cart/1"), message(7)]
    timed = [message(1, due=30.0), message(2, BOB, "Cart/1", due=10.0), message(3, due=20.0, reminder=b"r", every=1.5)]
    other = [message(4, partition="Cart/2"), message(5, due=50.0), message(6, due=None)]
    await store.commit(epochs, batch(added=other + timed + immediate))
    assert await store.due(PARTITIONS, 30, 2, ()) == (immediate[:2] + timed[1:], 50)
    assert await store.due(PARTITIONS, 10, 9, ()) == ([*immediate, timed[1]], 20)
    assert await store.due(PARTITIONS, 99, 1, {ALICE}) == ([immediate[1], timed[1]], inf)
    assert await store.due(["Cart/2"], 0, 9, ()) == (other[:1], 10)
    assert (await store.backlog(20, 99), await store.backlog(20, 2)) == ((6, 1), (2, 1))


async def test_due_for_returns_the_messages_and_due_reminders_of_each_entity(store, epochs):
    immediate = [message(9, scheduled=7.5), message(8), message(7)]
    reminders = [message(n, due=due, reminder=b"%d" % n) for n, due in ((1, 20.0), (2, 0.0), (3, 10.0), (4, 50.0))]
    others = [message(5, due=5.0), message(6, due=None, reminder=b"dead"), message(10, BOB, "Cart/1")]
    await store.commit(epochs, batch(added=reminders + others + immediate))
    assert await store.due_for({ALICE: "Cart/0"}, 30, 2) == immediate[:2] + reminders[1:3]
    found = await store.due_for({ALICE: "Cart/0", BOB: "Cart/1", ("Cart", b""): "Cart/0"}, 20, 9)
    assert [m for m in found if m.key == ALICE[1]] == [*immediate, *reminders[1:3], reminders[0]]
    assert [m for m in found if m.key != ALICE[1]] == others[2:]


async def test_load_omits_the_due_time_of_a_reminder_that_has_failed(store, epochs):
    fresh, retried = message(1, due=5.0, reminder=b"a"), message(2, due=6.0, reminder=b"b", error="KeyError")
    await store.commit(epochs, batch(added=[fresh, retried]))
    assert (await store.load([ALICE], []))[0][ALICE].due == {fresh.id: 5}


async def test_a_skipped_channel_does_not_hide_others(store, epochs):
    added = [message(n, (kind, b""), f"{kind}/2") for n, kind in enumerate(["channel:a", "channel:a/b"])]
    await store.commit(epochs, batch(added=added))
    assert (await store.due([m.partition for m in added], 1, 9, {("channel:a", b"")}))[0] == added[1:]


async def test_failed_messages_keep_their_content_and_position(store, epochs):
    first, second = message(2, reminder=b"expire"), message(1)
    await store.commit(epochs, batch(added=[first, second]))
    dead = replace(first, due=None, attempts=3, error="ValueError: größe", unfinished=2, scheduled=1.5)
    await store.commit(epochs, batch(updated=[dead, message(3)], consumed=[message(4)]))
    assert await store.due(PARTITIONS, 1, 9, ()) == ([second], inf)
    assert await store.load([ALICE], []) == ({ALICE: StoredEntity(None, {b"expire": first.id})}, {})
    await store.commit(epochs, batch(added=[second], updated=[replace(dead, due=0.0)]))
    assert await store.due(PARTITIONS, 1, 9, ()) == ([replace(dead, due=0.0), second], inf)


async def test_a_reminder_is_replaced_in_one_commit(store, epochs):
    old, new = message(1, due=5.0, reminder=b"expire"), message(2, due=9.0, reminder=b"expire")
    await store.commit(epochs, batch(added=[old]))
    await store.commit(epochs, batch(added=[new], consumed=[old]))
    assert await store.load([ALICE], []) == ({ALICE: StoredEntity(None, {b"expire": new.id}, {new.id: 9})}, {})
    await store.commit(epochs, batch(consumed=[new]))
    assert await store.load([ALICE], []) == ({}, {})


async def test_empty_arguments(store):
    assert await acquire(store, []) == {}
    assert await store.load([], []) == ({}, {})
    assert not await store.commit({}, batch())
    assert await store.due([], 1, 9, ()) == ([], inf)


async def test_a_call_in_a_cancelled_scope_has_no_effect(store, epochs):
    with trio.CancelScope() as scope:
        scope.cancel()
        await store.commit(epochs, put(b"tea"))
    assert scope.cancelled_caught
    await acquire(store, PARTITIONS)
    assert await read(store) is None


async def test_concurrent_calls_read_their_own_writes(store, epochs):
    async def write_and_read(key):
        await store.commit(epochs, put(key, ("Cart", key)))
        assert await read(store, ("Cart", key)) == key

    async with trio.open_nursery() as nursery:
        for n in range(40):
            nursery.start_soon(write_and_read, b"%d" % n)
