"""Helpers for tests of actor trees: actors that log their lifecycle, and messages that control them."""

import functools
from collections.abc import Awaitable, Callable
from typing import Any, TypeVar

import trio
from trio.testing import wait_all_tasks_blocked

from actors import Exit, Ref, System, open_system
from actors.testing import run_virtual

from ._systems import Crash, Do, Doer, DoNow, cell_of

T = TypeVar("T")


class Member(Doer):
    """An actor that runs functions and logs its lifecycle. `restarting` and `stopping` last `takes` seconds."""

    def __init__(self, journal: list[str], takes: float = 0.0) -> None:
        self.journal = journal
        self.takes = takes
        self.state = 0

    def write(self, event: str) -> None:
        self.journal.append(f"{event} {self.context.name}")

    async def started(self) -> None:
        self.write("started")

    async def restarting(self, cause: BaseException) -> None:
        await trio.sleep(self.takes)
        self.write("restarting")

    async def stopping(self, reason: Exit) -> None:
        await trio.sleep(self.takes)
        self.write(reason.kind)


def raises(exc: Exception | None = None) -> DoNow:
    """Return a message that crashes a synchronous handler."""

    def fn(_: object) -> None:
        raise Crash if exc is None else exc

    return DoNow(fn)


def sleeps(seconds: float) -> Do:
    """Return a message whose handler sleeps."""

    async def fn(_: object) -> None:
        await trio.sleep(seconds)

    return Do(fn)


def ignore_cancel(seconds: float) -> Do:
    """Return a message whose handler sleeps, shielded from cancellation."""

    async def fn(_: object) -> None:
        with trio.CancelScope(shield=True):
            await trio.sleep(seconds)

    return Do(fn)


def spawns(body: Any, *args: Any, **options: Any) -> Do:
    """Return a request that spawns a child and replies with its ref."""

    async def fn(actor: Doer) -> Ref[Any]:
        return await actor.context.spawn(body, *args, **options)

    return Do(fn)


def supervises(*args: Any, **options: Any) -> Do:
    """Return a request that starts a supervisor and replies with its `Supervision`."""

    async def fn(actor: Doer) -> object:
        return await actor.context.supervise(*args, **options)

    return Do(fn)


def calls(fn: Callable[[Any], object]) -> DoNow:
    """Return a request for the result of `fn(actor)`."""
    return DoNow(fn)


async def settled(seconds: float = 0.0) -> None:
    """Wait `seconds`, then until all tasks are blocked."""
    if seconds:
        await trio.sleep(seconds)
    await wait_all_tasks_blocked()


async def crash(ref: Ref[Any], exc: Exception | None = None) -> None:
    """Crash the actor, and wait for the immediate effects."""
    ref.tell(raises(exc))
    await settled()


async def until_ended(ref: Ref[Any], mode: str, exits: list[tuple[float, Exit]]) -> None:
    """Stop the actor, and record the time and the exit."""
    exit_ = await getattr(ref, mode)()
    exits.append((trio.current_time(), exit_))


def state_of(ref: Ref[Any]) -> str:
    """Return the actor's state as shown in a dump."""
    return cell_of(ref).state


def virtual(test: Callable[..., Awaitable[T]]) -> Callable[..., T]:
    """Run a test that opens its own systems, with a virtual clock and a seeded scheduler."""

    @functools.wraps(test)
    def run(**fixtures: Any) -> T:
        return run_virtual(functools.partial(test, **fixtures))

    return run


def small_system(context: Any = None, *, shutdown_within: float = 10.0, **options: Any) -> Any:
    """Open a system. By default, the shutdown deadline is 10 s and the work deadline is 9 s."""
    return open_system(context, shutdown_within=shutdown_within, slices="count", seed=0, **options)


def kinds(system: System) -> dict[str, int]:
    """Return the nonzero outcome counts of the report."""
    assert system.report is not None
    return system.report.totals().nonzero()
