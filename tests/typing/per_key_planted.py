"""The types of `per_key` and `PerKey`, and mistakes that both checkers must report."""

from datetime import timedelta
from typing import assert_type

import attrs

from actors import Actor, Call, Inbox, PerKey, Ref, Request, System, keep_restarting, method
from actors.node import in_process


@attrs.frozen
class Read(Request[float]):
    channel: int


@attrs.frozen
class Reset(Request[bool]):
    pass


class Cart(Actor[Call["Cart"]]):
    def __init__(self, user: str, limit: int) -> None:
        self.user, self.limit = user, limit

    @method
    def add(self, item: str) -> int:
        return len(item)


class Keyless(Actor[Call["Keyless"]]):
    @method
    def ping(self) -> None: ...


class Unhashable(Actor[Read]):
    def __init__(self, key: list[str]) -> None:
        self.key = key


async def sensor(inbox: Inbox[Read], number: int, unit: str) -> None: ...


async def keyless(inbox: Inbox[Read]) -> None: ...


async def class_actors(system: System) -> str:
    carts = await system.per_key(Cart, 10, idle_timeout=timedelta(minutes=1), max_keys=5, strategy=keep_restarting())
    assert_type(carts, PerKey[str, Call[Cart]])
    assert_type(await carts.ask("ada", Cart.add("tea"), timeout=1), int)
    assert_type(carts.start_soon("ada"), Ref[Call[Cart]])
    assert_type(carts.keys, tuple[str, ...])
    assert_type("ada" in carts, bool)
    carts.tell("ada", Cart.add("tea"))
    await carts.send("ada", Cart.add("tea"))
    await carts.drain("ada")
    await carts.stop("ada")
    await system.spawn(Keyless, needs=[carts.ref])
    await system.per_key(Cart, "10")  # BAD: the argument's type
    await system.per_key(Cart)  # BAD: a missing argument
    await system.per_key(Cart, "ada", 10)  # BAD: the key is not an argument
    await system.per_key(Keyless)  # BAD: it takes no key
    await system.per_key(Unhashable)  # BAD: a list cannot be a key
    await system.per_key(Cart, 10, idle_timeout="60")  # BAD: the option's type
    await system.per_key(Cart, 10, idle=60)  # BAD: an unknown option
    await system.spawn(Keyless, needs=[carts])  # BAD: not a ref
    carts.tell(7, Cart.add("tea"))  # BAD: the key's type
    await carts.send(7, Cart.add("tea"))  # BAD: the key's type
    await carts.ask(7, Cart.add("tea"))  # BAD: the key's type
    carts.start_soon(7)  # BAD: the key's type
    await carts.drain(7)  # BAD: the key's type
    await carts.stop(7)  # BAD: the key's type
    assert 7 in carts  # BAD: the key's type
    carts.tell(Cart.add("tea"))  # BAD: no key
    carts.tell("ada", Keyless.ping())  # BAD: the method of another class
    await carts.send("ada", Keyless.ping())  # BAD: the method of another class
    await carts.ask("ada", Keyless.ping())  # BAD: the method of another class
    carts.ref.tell(Cart.add("tea"))  # BAD: the parent takes no messages
    return await carts.ask("ada", Cart.add("tea"))  # BAD: the reply's type


async def function_actors(system: System) -> str:
    sensors = await system.per_key(sensor, "volt")
    assert_type(sensors, PerKey[int, Read])
    assert_type(await sensors.ask(1, Read(0)), float)
    await system.per_key(sensor, 5)  # BAD: the argument's type
    await system.per_key(sensor)  # BAD: a missing argument
    await system.per_key(keyless)  # BAD: it takes no key
    sensors.tell("1", Read(0))  # BAD: the key's type
    sensors.tell(1, Reset())  # BAD: the message's type
    await sensors.ask(1, Reset())  # BAD: the message's type
    return await sensors.ask(1, Read(0))  # BAD: the reply's type


async def in_processes(system: System) -> str:
    carts = await system.per_key(in_process(Cart), 10)
    sensors = await system.per_key(in_process(sensor), "volt")
    assert_type(carts, PerKey[str, Call[Cart]])
    assert_type(sensors, PerKey[int, Read])
    assert_type(await carts.ask("ada", Cart.add("tea")), int)
    await system.per_key(in_process(Cart), "10")  # BAD: the argument's type
    await system.per_key(in_process(sensor))  # BAD: a missing argument
    await system.per_key(in_process(keyless))  # BAD: it takes no key
    carts.tell(7, Cart.add("tea"))  # BAD: the key's type
    sensors.tell("1", Read(0))  # BAD: the key's type
    await carts.ask("ada", Read(0))  # BAD: the message's type
    await sensors.ask(1, Reset())  # BAD: the message's type
    return await sensors.ask(1, Read(0))  # BAD: the reply's type


class Parent(Actor[Call["Parent"]]):
    @method
    async def on_a_context(self) -> str:
        carts = await self.context.per_key(Cart, 10)
        sensors = await self.context.per_key(sensor, "volt")
        assert_type(carts, PerKey[str, Call[Cart]])
        assert_type(sensors, PerKey[int, Read])
        assert_type(await self.context.per_key(in_process(Cart), 10), PerKey[str, Call[Cart]])
        assert_type(await self.context.per_key(in_process(sensor), "volt"), PerKey[int, Read])
        await self.context.per_key(Cart, "10")  # BAD: the argument's type
        await self.context.per_key(sensor, 5)  # BAD: the argument's type
        await self.context.per_key(in_process(Cart), "10")  # BAD: the argument's type
        carts.tell(7, Cart.add("tea"))  # BAD: the key's type
        sensors.tell(1, Reset())  # BAD: the message's type
        return await carts.ask("ada", Cart.add("tea"))  # BAD: the reply's type
