"""Entities keep the types of messages, replies and state, also through `actors.aio`."""

from dataclasses import dataclass
from datetime import timedelta
from functools import partial
from typing import assert_type

from actors import Ref, Request, System, aio, handles
from actors.entities import Entities, Entity, EntityRef, open_entities


@dataclass
class Total:
    count: int = 0


class Add(Request[int]):
    pass


class Describe(Request[str]):
    pass


class Expire:
    pass


class Other(Request[str]):
    pass


class Counter(Entity[Add | Describe | Expire, Total]):
    def __init__(self, step: int) -> None:
        self.step = step

    @handles(Add)
    def add(self, msg: Add) -> int:
        assert_type(self.state, Total)
        self.remind("expire", Expire(), after=timedelta(days=1))
        self.tell(Counter, "all", Add())
        self.remind("other", Other(), after=1)  # BAD
        self.tell(Counter, "all", Other())  # BAD
        self.state.count = "many"  # BAD
        return self.state.count

    @handles(Describe)  # BAD
    async def describe(self, msg: Describe) -> int:
        return await self.entities.ref(Counter, "all").ask(Add())

    @handles(Expire)
    def expire(self, msg: Expire) -> None:
        self.state = 0  # BAD


async def from_trio(system: System) -> EntityRef[Add]:
    open_entities(system, Counter)  # BAD (the constructor needs an argument)
    open_entities(system, partial(Counter, "one"))  # BAD
    open_entities(system, Total)  # BAD
    async with open_entities(system, partial(Counter, 1)) as entities:
        ref = entities.ref(Counter, "a")
        assert_type(ref, EntityRef[Add | Describe | Expire])
        assert_type(await ref.ask(Add(), request_id="id", timeout=1), int)
        assert_type(await ref.ask(Describe()), str)
        await ref.send(Expire())
        await ref.ask(Other())  # BAD
        await ref.ask(Expire())  # BAD
        await ref.send(Other())  # BAD
        entities.ref(Counter, 1)  # BAD
        return ref


def widen(ref: EntityRef[Add]) -> EntityRef[Add | Other]:
    return ref  # BAD


async def from_asyncio(system: System, actor: Ref[Add]) -> None:
    async with aio.enter(open_entities(system, partial(Counter, step=1))) as entities:
        assert_type(entities, Entities)
        ref = entities.ref(Counter, "a")
        assert_type(await aio.ask(ref, Add(), request_id="id", timeout=timedelta(seconds=1)), int)
        assert_type(await aio.ask(ref, Describe()), str)
        await aio.ask(ref, Other())  # BAD
        await aio.ask(ref, Expire())  # BAD
        await aio.ask(ref, Add(), request_id=1)  # BAD
        await aio.ask(actor, Add(), request_id="id")  # BAD
