"""A value that shares its parts stands for terabytes. Whatever would serialize it refuses it at once."""

from dataclasses import dataclass
from functools import reduce
from typing import Any, TypedDict

import pydantic
import pytest

from actors import Call, method
from actors.app import App
from actors.entities import Entity, InvalidState
from actors.metadata_io import open_state_file
from actors.mq import PayloadRefused, open_channels
from actors.mq._payload import _entries
from transport.wire import Messages, MessageUnfit


def doubled(pair, leaf=0, times=40):
    return reduce(lambda inner, _: pair(inner, inner), range(times), leaf)


def lists():
    return doubled(lambda *both: [*both])


@dataclass
class Untyped:
    value: Any


@dataclass
class Tree:
    left: Tree | None
    right: Tree | None


class Branches(TypedDict):
    left: Branches | None
    right: Branches | None


@dataclass
class Typed:
    rows: list[tuple[int, ...]] | None = None
    table: dict[int, list[int]] | None = None
    branches: Branches | None = None


@dataclass
class Generic[T]:
    value: T


class Model(pydantic.BaseModel):
    value: Any


MESSAGES = {
    "plain data": lambda: Untyped(lists()),
    "recursive class": lambda: doubled(Tree, None),
    "recursive dict": lambda: Typed(branches=doubled(lambda left, right: {"left": left, "right": right}, None)),
    "wide rows": lambda: Typed(rows=[(0,) * 100_000] * 100_000),
    "wide table": lambda: Typed(table=dict.fromkeys(range(100_000), [0] * 100_000)),
    "model": lambda: Model(value=lists()),
}
PAYLOADS = {
    "lists": lists,
    "tuples": lambda: doubled(lambda *both: both),
    "dicts": lambda: doubled(lambda left, right: {"left": left, "right": right}),
    "wide": lambda: {"rows": [[0] * 100_000] * 100_000},
    "after a valid part": lambda: [b"x" * 20_000, lists()],
    "generic class": lambda: Generic(lists()),
    "typed": MESSAGES["wide rows"],
}


@pytest.mark.parametrize("kind", PAYLOADS)
async def test_a_channel_refuses_it(kind):
    async with open_channels("embedded:") as client, client.producer("c") as producer:
        with pytest.raises(PayloadRefused, match="limit"):
            await producer.put(PAYLOADS[kind]())


@pytest.mark.parametrize(("count_from", "counts"), [(2000, 1), (3000, 0)])
async def test_a_channel_takes_moderate_sharing_and_counts_it_only_among_many_items(monkeypatch, count_from, counts):
    payload, depths, count = [b"x" * 20_000, *[[]] * 1100, [0] * 1000], [], _entries._count_items
    monkeypatch.setattr(_entries, "_COUNT_FROM", count_from)
    monkeypatch.setattr(_entries, "_count_items", lambda *given: depths.append(given[-1]) or count(*given))
    async with open_channels("embedded:") as client, client.producer("c") as producer, client.consumer("c") as consumer:
        await producer.put(payload)
        assert (await consumer.get()).payload == payload
    assert depths.count(0) == counts


@pytest.mark.parametrize("kind", MESSAGES)
def test_a_link_refuses_it(kind):
    messages, value = Messages(), MESSAGES[kind]()
    messages.add(Untyped, answer=type(value))
    with pytest.raises(MessageUnfit, match="exceeds the limit"):
        messages.write_answer(Untyped, value)


class Archive(Entity[Call["Archive"], list[Any]]):
    @method
    def add(self, is_huge: bool) -> int:
        self.state.append([[0] * 100_000] * 100_000 if is_huge else 0)
        return len(self.state)


async def test_an_entity_refuses_it_and_keeps_its_state():
    app = App("shop", "embedded:")
    app.entity(Archive)
    async with app.open():
        with pytest.raises(InvalidState, match="exceeds the limit"):
            await app.ref(Archive, "a").ask(Archive.add(True))
        assert await app.ref(Archive, "a").ask(Archive.add(False)) == 1


async def test_a_state_file_refuses_it(tmp_path):
    async with open_state_file(tmp_path / "state", list[Any]) as file:
        file.value.append(lists())
        with pytest.raises(ValueError, match="exceeds the limit"):
            await file.save()
