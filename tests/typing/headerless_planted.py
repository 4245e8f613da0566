"""The types of actor classes without a header, and mistakes that both checkers must report."""

from collections.abc import Callable
from functools import partial
from typing import Any, Never, assert_type

from actors import (
    Actor,
    Call,
    Child,
    Group,
    Inbox,
    PerKey,
    Pool,
    Ref,
    System,
    Terminated,
    handles,
    method,
    one_for_one,
)
from actors.app import App
from actors.keepalive import as_leader
from actors.net import Connection, WebSocketConnection, listen
from actors.node import Node, in_process
from actors.testing import FaultPlan, open_probe
from leases import Claim


class Clock(Actor):
    @method
    def tick(self) -> None: ...


class Cache(Actor):
    def __init__(self, limit: int = 10) -> None:
        self.limit = limit

    async def started(self) -> None:
        own: Ref[Call[Cache]] = self.context.ref
        self.context.ref.tell(Cache.get("a"))
        self.context.ref.tell(Clock.tick())  # BAD
        self.context.send_after(1, Cache.get("a"))
        self.context.send_after(1, Clock.tick())  # BAD
        self.context.send_every(1, Cache.get("a"))
        self.context.send_every(1, Clock.tick())  # BAD
        self.context.send_every(1, BigCache.size())  # BAD: only the subclass has it
        clock = await self.context.spawn(Clock)
        assert_type(clock, Ref[Call[Clock]])
        self.context.send_after(1, Clock.tick(), to=clock)
        self.context.send_after(1, Clock.tick(), to=own)  # BAD
        self.context.watch(clock, as_=Cache.get("a"))
        self.context.watch(clock)  # BAD: `Terminated` needs a handler and a header
        # For pyright, the context has the type of `self`, which may be any subclass. A header avoids that.
        self.context.become(BigCache())  # pyright: ignore[reportArgumentType]
        self.context.become(Clock())  # BAD: takes other messages

    @method
    def get(self, key: str) -> int:
        return len(key)


class BigCache(Cache):
    @method
    def size(self) -> int:
        self.context.send_after(1, BigCache.size())
        self.context.send_after(1, Cache.get("a"))
        return self.limit


class Session(Actor):
    def __init__(self, user: str) -> None:
        self.user = user

    async def __call__(self, inbox: Inbox[Call[Session]]) -> None:
        inbox.ready()
        await super().__call__(inbox)

    @method
    def visit(self) -> None: ...


class Box[T](Actor):
    def __init__(self, item: T) -> None:
        self.item = item

    @method
    def is_empty(self) -> bool:
        return self.item is None


class Listener:
    @method
    def hear(self, line: str) -> None: ...


class Chat(Listener, Connection):
    def __init__(self, room: Group[Call[Chat]]) -> None:
        self.room = room

    async def received(self, frame: bytes) -> None:
        self.room.join(self.context.ref)
        self.context.ref.tell(Listener.hear("line"))
        self.context.ref.tell(Clock.tick())  # BAD


class Member(Listener, WebSocketConnection):
    async def received(self, frame: str | bytes) -> None:
        self.context.ref.tell(Member.hear("line"))
        self.context.ref.tell(Clock.tick())  # BAD


def make_cache() -> Cache:
    return BigCache()


async def spawning(system: System, faults: FaultPlan) -> None:
    cache = await system.spawn(Cache, 5)
    assert_type(cache, Ref[Call[Cache]])
    assert_type(await cache.ask(Cache.get("a")), int)
    cache.tell(Clock.tick())  # BAD
    cache.tell("text")  # BAD
    cache.tell(Cache.get)  # BAD: no parentheses
    cache.tell(BigCache.size())  # BAD: only the subclass has it
    await cache.ask(Clock.tick())  # BAD
    await system.spawn(Cache, "5")  # BAD: the argument's type
    await system.spawn(Session)  # BAD: a missing argument
    big = await system.spawn(BigCache)
    assert_type(await big.ask(BigCache.size()), int)
    assert_type(await big.ask(Cache.get("a")), int)
    caches: list[Ref[Call[Cache]]] = [cache, big]
    caches.append(await system.spawn(Clock))  # BAD
    assert_type(await system.spawn(Cache(5)), Ref[Call[Cache]])
    assert_type(await system.spawn(make_cache), Ref[Call[Cache]])
    assert_type(await system.spawn(lambda: Cache(5)), Ref[Call[Cache]])
    assert_type(await system.spawn(partial(Cache, limit=5)), Ref[Call[Cache]])
    assert_type(await system.spawn(faults.wrap(Cache)), Ref[Call[Cache]])
    assert_type(await system.spawn(Box[int], 1), Ref[Call[Box[int]]])
    assert_type(system.find("/cache", Cache), Ref[Call[Cache]])
    await listen(system, 0, Chat, Group[Call[Chat]]("room"))
    await listen(system, 0, Member)
    caches.append((await open_probe(system, Call[Cache])).ref)


async def supervising(system: System, claim: Claim) -> None:
    supervision = await system.supervise(one_for_one(), Child(Cache, 5), as_leader(claim, Child(Clock)))
    assert_type(supervision.child("cache", Cache), Ref[Call[Cache]])
    assert_type(await supervision.start(Child(Cache)), Ref[Call[Cache]])
    assert_type(Child(partial(Cache, limit=5)), Child[Call[Cache]])
    assert_type(Child(Cache(), restart="temporary"), Child[Call[Cache]])
    (await supervision.start(Child(Cache))).tell(Clock.tick())  # BAD
    Child(Cache, "5")  # BAD: the argument's type


async def routing(system: System, group: Group[Call[Cache]]) -> None:
    pool = await system.pool(Cache, 5, size=2)
    assert_type(pool, Pool[Call[Cache]])
    assert_type(await pool.map(Cache.get, ["a"]), list[int])
    await pool.send(Clock.tick())  # BAD
    sessions = await system.per_key(Session)
    assert_type(sessions, PerKey[str, Call[Session]])
    await sessions.send("ada", Clock.tick())  # BAD
    group.join(await system.spawn(BigCache))
    group.join(await system.spawn(Clock))  # BAD


async def elsewhere(system: System, node: Node, app: App) -> None:
    assert_type(await system.spawn(in_process(Cache), 5), Ref[Call[Cache]])
    assert_type(await system.pool(in_process(Cache), size=2), Pool[Call[Cache]])
    assert_type(await system.per_key(in_process(Session)), PerKey[str, Call[Session]])
    assert_type(await system.spawn(node.remote(Cache, at="b")), Ref[Call[Cache]])
    assert_type(await node.spawn_on("b", Cache, 5), Ref[Call[Cache]])
    assert_type(await node.find("cache", Cache, at="b"), Ref[Call[Cache]])
    assert_type(node.group("caches", Cache), Group[Call[Cache]])
    assert_type(await app.ref(app.actor(Cache)).ask(Cache.get("a")), int)
    node.export(await system.spawn(Cache), "cache")
    (await system.spawn(in_process(Cache), 5)).tell(Clock.tick())  # BAD
    (await node.find("cache", Cache, at="b")).tell(Clock.tick())  # BAD
    app.ref(Cache).tell(Clock.tick())  # BAD


# -- A header still decides, and a bare `Actor` as an annotation stands for any actor.


class Hub(Actor[Call["Hub"] | Terminated]):
    @method
    def join(self) -> None: ...

    @handles(Terminated)
    def leave(self, msg: Terminated) -> None: ...


class Unchecked(Actor[Any]): ...


class Everything(Actor[object]): ...


class Silent(Actor[Never]):
    async def __call__(self, inbox: Inbox[Never]) -> None:
        await super().__call__(inbox)


class WrongLoop(Actor[int]):
    async def __call__(self, inbox: Inbox[str]) -> None: ...  # BAD: not what the header says


async def with_headers(system: System, cls: type[Actor], factory: Callable[[], Actor]) -> list[Actor]:
    assert_type(await system.spawn(Hub), Ref[Call[Hub] | Terminated])
    assert_type(await system.spawn(Hub()), Ref[Call[Hub] | Terminated])
    assert_type(await system.spawn(Unchecked), Ref[Any])
    assert_type(await system.spawn(Everything), Ref[object])
    (await system.spawn(Silent)).tell(Clock.tick())  # BAD
    assert_type(await system.spawn(cls), Ref[Any])
    assert_type(await system.spawn(factory), Ref[Any])
    assert_type(factory().context.ref, Ref[Any])
    return [Cache(), Hub(), Unchecked(), Everything(), Silent()]
