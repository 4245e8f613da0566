"""`actors.aio` keeps the types of refs, messages and replies."""

import asyncio
from typing import assert_type

from actors import Actor, Ref, Request, aio, handles


class Get(Request[int]):
    pass


class Other(Request[str]):
    pass


class Counter(Actor[Get]):
    @handles(Get)
    def get(self, msg: Get) -> int:
        return 1


async def main(both: Ref[Get | Other]) -> None:
    assert_type(await aio.ask(both, Other()), str)
    async with aio.open_system(name="typed") as system:
        ref = await aio.call(system.spawn(Counter))
        assert_type(ref, Ref[Get])
        assert_type(await aio.ask(ref, Get()), int)
        assert_type(await aio.call(ref.ask(Get())), int)
        assert_type(await aio.call_asyncio(asyncio.sleep(0, 1.5)), float)
        await aio.ask(ref, Other())  # BAD
        await aio.call(ref.ask(Other()))  # BAD
        await aio.call(ref.stop)  # BAD
    aio.open_system(name=1)  # BAD
