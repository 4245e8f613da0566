"""Entry points for the tests of `tenure run`."""

import os
import signal

import trio

from actors import Child, Inbox, System, one_for_one
from lifecycle import ServiceContext


async def till(inbox: Inbox[int]) -> None:
    async for amount in inbox:
        print(f"sold for {10 // amount}", flush=True)


async def sell(system: System) -> None:
    """Return with messages still queued."""
    ref = await system.spawn(till)
    for amount in (1, 2, 5):
        ref.tell(amount)


async def serve(system: System) -> None:
    """Run until a signal arrives."""
    await system.supervise(one_for_one(), Child(till, name="till"))
    print("open", flush=True)
    await system.wait_stopped()


async def fail(system: System) -> None:
    """Crash an unsupervised actor."""
    (await system.spawn(till)).tell(0)
    await system.wait_stopped()


async def clean(context: ServiceContext) -> None:
    """Take a `ServiceContext` instead of a `System`."""
    context.group.spawn_service(trio.sleep, 0)


async def busy(context: ServiceContext) -> None:
    """Start work that outlasts any shutdown timeout."""

    async def work() -> None:
        print("open", flush=True)
        await trio.sleep_forever()

    context.group.spawn_service(work)
    await context.stopping.wait()


async def ignore_cancel(context: ServiceContext) -> None:
    """Ignore cancellation."""
    os.kill(os.getpid(), signal.SIGTERM)
    with trio.CancelScope(shield=True):
        await trio.sleep_forever()


async def nothing() -> None:
    """Invalid: no parameter."""


async def other(inbox: Inbox[int]) -> None:
    """Invalid: wrong parameter type."""


def plain(system: System) -> None:
    """Invalid: not async."""


async def slow_start(system: System) -> None:
    """Finishes starting at SIGUSR1."""
    with trio.open_signal_receiver(signal.SIGUSR1) as signals:
        print("starting", flush=True)
        await anext(signals)
    await system.wait_stopped()
