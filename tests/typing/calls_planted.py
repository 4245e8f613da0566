"""The types of streaming, concurrent and batched methods, and mistakes that both checkers must report."""

from collections.abc import AsyncGenerator, AsyncIterator
from typing import assert_type

from actors import Actor, System, batched, method
from actors.app import App


class Assistant(Actor):
    def __init__(self, key: str = "") -> None: ...

    @method(raises=KeyError, ahead=4)
    async def say(self, text: str) -> AsyncIterator[str]:
        yield text

    @method(concurrent=2)
    async def count(self) -> AsyncGenerator[int]:
        yield 1

    @method(concurrent=8)
    async def fetch(self, url: str) -> bytes:
        return b""

    @batched(100, linger=0.05)
    async def embed(self, texts: list[str]) -> list[float | Exception]:
        return [1.0]

    @batched(100)
    def measure(self, texts: list[str]) -> list[int]:
        return [1]

    @batched(100, concurrent=2)
    async def write(self, rows: list[int]) -> None:
        await self.embed(["a"])


class Other(Actor):
    @method
    async def say(self) -> AsyncIterator[str]:
        yield ""


async def main(system: System, app: App) -> None:
    assistant = await system.spawn(Assistant)
    async with assistant.stream(Assistant.say("hi")) as tokens:
        async for token in tokens:
            assert_type(token, str)
    async with (await system.pool(Assistant, size=2)).stream(Assistant.count()) as numbers:
        assert_type(await anext(numbers), int)
    async with (await system.per_key(Assistant)).stream("a", Assistant.count()) as numbers:
        assert_type(await anext(numbers), int)
    async with app.ref(Assistant).stream(Assistant.count()) as numbers:
        assert_type(await anext(numbers), int)
    assert_type(await assistant.ask(Assistant.fetch("url")), bytes)
    assert_type(await assistant.ask(Assistant.embed("one text")), float)
    assert_type(await assistant.ask(Assistant.measure("one text")), int)
    assert_type(await assistant.ask(Assistant.write(1)), None)
    Assistant.embed(["a list"])  # BAD
    Assistant.say(1)  # BAD
    assistant.stream(Other.say())  # BAD
    assistant.stream(Assistant.fetch("url"))  # BAD
