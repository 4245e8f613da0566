"""Actors that `test_wait_idle_components.py` runs in child processes."""

import os

import trio

from actors import Inbox, Ref


async def echo(inbox: Inbox[bytes], output: Ref[bytes]) -> None:
    async for data in inbox:
        await trio.sleep(0.05)
        await output.send(data)


async def worker(inbox: Inbox[str], output: Ref[bytes], requests: Ref[Ref[bytes]]) -> None:
    helper = await inbox.context.spawn(echo, output)

    async def service(command: str) -> None:
        await trio.sleep(0.1)
        match command:
            case "large":
                for _ in range(3):
                    await output.send(bytes(3_000_000))
            case "own ref":
                await requests.send(helper)
            case "timer":
                inbox.context.send_after(0.2, "slow")
            case "slow":
                await trio.sleep(1.5)
                await output.send(b"")
            case "exit":
                os._exit(1)
            case "crash":
                raise OSError(command)
            case _:
                await inbox.context.service.stopping.wait()

    async for command in inbox:
        inbox.context.start_service(service, command)
