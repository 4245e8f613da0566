"""The feed client example passes no input of a broken connection to the next instance."""

from functools import partial

import pytest
import trio
from trio_websocket import serve_websocket

from actors import Child, keep_restarting, open_system
from examples.feed_client import FeedClient


@pytest.mark.actor_system(unread_failures=OSError)
async def test_input_that_is_queued_at_a_crash_does_not_reach_the_next_instance(nursery):
    connections, has_read, texts = [], trio.Event(), []
    is_received = trio.Event()

    class Client(FeedClient):
        async def __call__(self, inbox):
            if inbox.context.ref.generation > 1:
                await super().__call__(inbox)
                return
            inbox.ready()
            await self.started()
            await has_read.wait()
            raise OSError

        async def read(self):
            get_message = self.connection.get_message

            async def observed():
                text = await get_message()
                nursery.start_soon(when_blocked)
                return text

            self.connection.get_message = observed
            await super().read()

    async def when_blocked():
        await trio.testing.wait_all_tasks_blocked()
        has_read.set()

    async def handle(request):
        connections.append(await request.accept())
        await connections[-1].send_message(f"connection {len(connections)}")
        await trio.sleep_forever()

    async def collect(inbox):
        async for text in inbox:
            texts.append(text)
            is_received.set()

    server = await nursery.start(partial(serve_websocket, handle, "127.0.0.1", 0, None))
    async with open_system() as system:
        subscribers = {await system.spawn(collect)}
        await system.supervise(keep_restarting(), Child(Client, f"ws://127.0.0.1:{server.port}/", subscribers))
        await is_received.wait()
    assert texts[0] == "connection 2"
