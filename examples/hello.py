"""An actor that greets."""

import sys

import actors
from actors import Inbox, System


async def greeter(inbox: Inbox[str]) -> None:
    async for name in inbox:
        print(f"Hello, {name}!")


async def main(system: System) -> None:
    ref = await system.spawn(greeter)
    ref.tell("world")
    await system.wait_idle()


if __name__ == "__main__":
    try:
        actors.run(main)
    except KeyboardInterrupt:
        sys.exit(130)  # the usual status after Ctrl-C, without a traceback
