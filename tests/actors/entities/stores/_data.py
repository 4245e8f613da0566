"""Builders for the records that store tests write."""

from __future__ import annotations

from actors.entities._stores._protocol import StoredMessage, StoredState, WriteBatch

ALICE = ("Cart", b"alice")
BOB = ("Cart", b"bob")


def batch(states=(), replies=(), added=(), failed=(), consumed=()):
    return WriteBatch(
        dict(states), dict(replies), {m.id: m for m in added}, {m.id: m for m in failed}, [m.id for m in consumed]
    )


def message(number, to=ALICE, partition="Cart/0", data=b"\x01", **fields):
    return StoredMessage(number.to_bytes(16), partition, *to, "AddItem", data, **fields)


def put(data, entity=ALICE):
    return batch({entity: StoredState(1, data)})


async def read(store, entity=ALICE):
    found, _ = await store.load([entity], [])
    return found[entity].state.data if found else None
