"""Builders for the records that store tests write."""

from itertools import count
from math import inf

from msgspec import msgpack
from msgspec.structs import replace

from actors.entities._partition_map import partition_of, partitions_of
from actors.entities._stores._open import open_entity_store
from actors.entities._stores._protocol import Renewal, StoredMessage, StoredReply, StoredState, WriteBatch

ALICE = ("Cart", b"alice")
BOB = ("Cart", b"bob")

NUMBERS = count(1)


def batch(states=(), replies=(), added=(), updated=(), consumed=(), is_recorded=False):
    messages = {m.id: m for m in added}, {m.id: m for m in updated}, [m.id for m in consumed]
    return WriteBatch(dict(states), dict(replies), *messages, next(NUMBERS), is_recorded)


async def renew(store, host="host", info="{}", evict=(), moves=()):
    return await store.renew(Renewal(host, info, dict(evict), dict(moves)))


async def acquire(store, names):
    """Take partitions for the one host of most tests, and return their new epochs."""
    before = (await renew(store)).partitions
    moves = {name: (before.get(name, (0,))[0], "host") for name in names}
    after = (await renew(store, moves=moves)).partitions
    return {name: after[name][0] for name in names}


def message(number, to=ALICE, partition="Cart/0", data=b"\x01", **fields):
    return StoredMessage(number.to_bytes(16), partition, *to, "AddItem", data, **fields)


def put(data, entity=ALICE):
    return batch({entity: StoredState(1, data)})


async def read(store, entity=ALICE):
    found, _ = await store.load([entity], [])
    return found[entity].state.data if found else None


def sample(partitions):
    """Return the batch that tests/formats/entities-1 holds. It must never change."""

    def to(number, entity, **fields):
        return message(number, entity, partition_of(*entity, partitions), msgpack.encode({"n": number}), **fields)

    odd = ("Cart", "größe\0\ud83d\ude00".encode(errors="surrogatepass"))
    states = {
        ALICE: StoredState(2, msgpack.encode({"items": ["tea"]})),
        odd: StoredState(1, b"\x80"),
        ("Order", "größe".encode()): StoredState(1, b"\xc0"),
    }
    replies = {
        (*ALICE, b"request-1"): StoredReply("AddItem", b"\x01", 1e10),
        (*odd, b""): StoredReply("Get", b"\x02", inf),
    }
    added = [
        to(9, BOB),
        to(8, ("channel:orders", b"")),
        to(7, ALICE),
        to(6, ALICE, due=1893456000.123456, reminder=b"expire", every=86400.0),
        to(5, odd, due=inf, reminder=odd[1]),
        to(4, ALICE, due=None, attempts=10, error="ValueError: out of stock"),
        to(3, BOB, due=None, reminder=b"", attempts=10, error="KeyError: 'ü'"),
    ]
    return batch(states, replies, added)


def sample_2(partitions):
    """Return the batch that tests/formats/entities-2 holds. It must never change."""
    writes = sample(partitions)
    tick = (6).to_bytes(16)
    writes.added[tick] = replace(writes.added[tick], attempts=3, unfinished=2, scheduled=1893455000.5)
    return writes


async def write(url, writes, partitions=8):
    """Commit a batch, and return the epochs of all `Cart` partitions."""
    async with open_entity_store(url, partitions) as store:
        epochs = await acquire(store, partitions_of("Cart", partitions))
        assert not await store.commit(epochs, writes)
        await renew(store, info=None)
        return epochs


async def assert_holds_sample(url, partitions=8, sample=sample):
    expected = sample(partitions)
    messages = list(expected.added.values())
    async with open_entity_store(url, partitions) as store:
        entities, replies = await store.load([*expected.states, BOB], list(expected.replies))
        assert {key: entity.state for key, entity in entities.items()} == expected.states | {BOB: None}
        assert entities[BOB].reminders == {b"": messages[-1].id}
        assert {
            key: replace(reply, keep_for=expected.replies[key].keep_for) for key, reply in replies.items()
        } == expected.replies
        assert await store.due([m.partition for m in messages], inf, 99, ()) == (messages[:5], inf)
        assert await store.backlog(0, 99) == (3, 2)
