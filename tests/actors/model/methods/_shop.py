"""Actors that other processes can import. Some annotations name later classes, or members of their own."""

import os
from collections.abc import Awaitable
from dataclasses import dataclass
from datetime import date
from typing import Generic, NoReturn, TypeVar

import trio

from actors import Actor, Call, DeferredReply, MessageRefused, Ref, method

T = TypeVar("T")


class Listener:
    @method
    def hear(self, line: str) -> int:
        return len(line)


class Guest(Listener, Actor[Call["Guest"]]):
    @method
    def diary(self) -> str:
        return "private"


class Shop(Actor[Call["Shop"]]):
    @dataclass
    class Receipt:
        day: date

    @method(raises=KeyError)
    def price(self, item: Item, *, count: int = 1) -> int:
        return {"tea": 3}[item.name] * count

    @method
    def list(self, date: date, bytes: bytes, set: set[int]) -> list[Receipt]:
        return [Shop.Receipt(date)] * len(bytes) * len(set)

    @method
    def pid(self) -> DeferredReply[tuple[int, ...]] | tuple[int, ...]:
        later = self.context.later(Shop.pid)
        later.set((os.getpid(),))
        return later

    @method
    def delegate(self) -> Awaitable[Item]:
        return trio.to_thread.run_sync(Item, "tea")

    @method(raises=PermissionError)
    def refuse(self) -> NoReturn:
        raise PermissionError("closed")

    @method
    def untyped(self, value):
        return {"value": value}

    @method
    def local_only(self, event: trio.Event) -> None: ...

    @method
    async def greet(self, listener: Ref[Call[Listener]]) -> int:
        self.listener = listener
        return await listener.ask(Listener.hear("welcome"))

    @method
    async def pry(self) -> str:
        try:
            return await self.listener.ask(Guest.diary())
        except MessageRefused:
            return "refused"


@dataclass
class Item:
    name: str


class Shelf(Generic[T]):
    @method
    def repeat(self, value: T) -> list[T]:
        return [value, value]

    @method
    def name(self) -> str:
        return "shelf"


class ItemShelf(Shelf[Item], Actor[Call["ItemShelf"]]):
    @method
    def first(self, calls: list[Call[Listener]], other: Call[Listener] | None = None) -> Call[Listener]:
        return other or calls[0]


class Box(Actor[Call["Box[T]"]], Generic[T]):
    @method
    def echo(self, value: T) -> T:
        return value


class ItemBox(Box[Item]): ...
