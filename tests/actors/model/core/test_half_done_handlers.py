"""The running handler of a cancelled ask: `shield`, and the grace of one that has half changed its actor."""

import asyncio
import logging
import time
from collections.abc import AsyncIterator
from functools import wraps
from types import SimpleNamespace
from typing import Any, ClassVar

import pytest
import trio

from actors import Actor, Request, System, aio, batched, handles, method, open_system


def logged(fn: Any) -> Any:
    @wraps(fn)
    async def wrapper(self: Any, *args: Any) -> Any:
        result = await fn(self, *args)
        return result  # noqa: RET504

    return wrapper


class Reserve(Request[int]):
    pass


class ReserveOrCancel(Reserve):
    shield: ClassVar[bool] = False


async def wait(outcomes: list[str], seconds: float = 1) -> int:
    """Record whether the handler that calls this is cancelled."""
    try:
        await trio.sleep(seconds)
    except trio.Cancelled:
        outcomes.append("cancelled")
        raise
    outcomes.append("finished")
    return 0


class Warehouse(Actor):
    def __init__(self, outcomes: list[str]) -> None:
        self.outcomes, self.stock, self.reserved, self.polls = outcomes, 10, 0, 0
        self.shelves, self.orders = {"a": SimpleNamespace(count=10)}, [1, 2]

    @method
    def total(self) -> int:
        return self.stock + self.reserved

    # -- half done

    @method
    async def reserve(self, seconds: float = 1) -> int:
        self.stock -= 3
        await wait(self.outcomes, seconds)
        self.reserved += 3
        return self.stock

    @method(concurrent=2)
    async def overlapping(self, seconds: float = 1) -> int:
        return await self.reserve(seconds)

    @method(exclusive=True)
    async def exclusive(self) -> int:
        return await self.reserve(1)

    @handles(Reserve)
    async def handled(self, msg: Reserve) -> int:
        return await self.reserve()

    @method(raises=LookupError)
    @logged
    async def decorated(self) -> None:
        self.stock -= 3
        await wait(self.outcomes)

    @method
    async def through_variable(self) -> None:
        shelf = self.shelves.get("a")
        shelf.count -= 3
        await wait(self.outcomes)

    @method
    async def through_loop(self) -> None:
        for _, shelf in self.shelves.items():  # noqa: PERF102
            shelf.count = 0
        await wait(self.outcomes)

    @method
    async def through_container(self) -> int:
        self.orders.append(3)
        await wait(self.outcomes)
        self.orders.pop(0)
        return 0

    @method
    async def through_helper(self) -> None:
        self._take()
        await wait(self.outcomes)

    def _take(self) -> None:
        del self.shelves["a"]

    @method
    async def in_closure(self) -> None:
        self.orders[0] += (lambda: self.stock)()
        await wait(self.outcomes)

    # -- safe to cancel

    @method
    async def changes_later(self) -> None:
        await wait(self.outcomes)
        self.stock -= 3

    @method
    async def calls_one_that_changes_later(self) -> None:
        await self.changes_later()

    @method
    async def only_reads(self) -> None:
        headers, lines = {}, list(self.orders)
        headers["stock"] = self.stock
        lines.append(self.stock)
        await wait(self.outcomes)

    @method
    async def awaits_its_result(self) -> int:
        self.polls += 1
        item = await wait(self.outcomes)
        self.reserved = item
        return item

    @method
    async def pops_its_result(self) -> int:
        self.polls += 1
        await wait(self.outcomes)
        return self.orders.pop(0)

    @method
    async def restores_in_finally(self) -> int:
        self.stock -= 3
        try:
            await wait(self.outcomes)
        finally:
            self.stock += 3
        return 0

    @method
    async def waits_for_event(self) -> None:
        self.polls += 1
        try:
            await trio.Event().wait()
        finally:
            self.outcomes.append("cancelled")

    @method
    async def waits_for_channel(self) -> None:
        self.polls += 1
        try:
            await trio.open_memory_channel(0)[1].receive()
        finally:
            self.outcomes.append("cancelled")

    # -- explicit

    @method(shield=False)
    async def unshielded(self) -> int:
        return await self.reserve()

    @method(shield=False, concurrent=2)
    async def unshielded_call(self) -> int:
        return await self.reserve()

    @method(shield=True)
    async def shielded(self) -> None:
        await wait(self.outcomes, 20)

    @method(shield=True, concurrent=2)
    async def shielded_call(self) -> None:
        await wait(self.outcomes, 20)

    @batched(10)
    async def batch(self, numbers: list[int]) -> None:
        await wait(self.outcomes, 20)

    @method
    async def stream(self) -> AsyncIterator[int]:
        yield await self.reserve()


class Patient(Warehouse):
    cancel_abandoned = False


async def give_up(ref: Any, message: Any) -> None:
    with pytest.raises(trio.TooSlowError):
        await ref.ask(message, timeout=0.5)


def errors(caplog: pytest.LogCaptureFixture) -> list[str]:
    return [record.getMessage() for record in caplog.records if record.levelno >= logging.ERROR]


FINISHED = [
    "reserve", "overlapping", "exclusive", "decorated", "through_variable", "through_loop", "through_container",
    "through_helper", "in_closure", "shielded", "shielded_call",
]  # fmt: skip
CANCELLED = [
    "changes_later", "calls_one_that_changes_later", "only_reads", "awaits_its_result", "pops_its_result",
    "restores_in_finally", "waits_for_event", "waits_for_channel", "unshielded", "unshielded_call",
]  # fmt: skip


async def test_only_a_shielded_or_half_done_handler_finishes(actor_system: System, caplog) -> None:
    expected = {getattr(Warehouse, name)(): ["finished"] for name in FINISHED}
    expected |= {getattr(Warehouse, name)(): ["cancelled"] for name in CANCELLED}
    expected |= {Reserve(): ["finished"], ReserveOrCancel(): ["cancelled"], Warehouse.batch(1): ["finished"]}
    outcomes: dict[object, list[str]] = {message: [] for message in expected}
    for message, outcome in outcomes.items():
        await give_up(await actor_system.spawn(Warehouse, outcome), message)
        await actor_system.wait_idle()
    assert outcomes == expected
    assert errors(caplog) == []


@pytest.mark.parametrize("message", [Warehouse.unshielded(), Warehouse.unshielded_call(), ReserveOrCancel()])
async def test_shield_false_overrides_the_default_of_the_class(system: System, message: Any) -> None:
    outcomes: list[str] = []
    ref = await system.spawn(Patient, outcomes)
    await give_up(ref, message)
    await give_up(ref, Warehouse.changes_later())
    await system.wait_idle()
    assert outcomes == ["cancelled", "finished"]


async def test_a_half_done_stream_is_cancelled_at_once(system: System) -> None:
    outcomes: list[str] = []
    ref = await system.spawn(Warehouse, outcomes)
    with trio.move_on_after(0.5):
        async with ref.stream(Warehouse.stream()) as items:
            await anext(items)
    await system.wait_idle()
    assert outcomes == ["cancelled"]


@pytest.mark.parametrize("call", [Warehouse.reserve, Warehouse.overlapping])
async def test_a_handler_is_cut_after_five_seconds_with_an_error(system: System, caplog, call: Any) -> None:
    outcomes: list[str] = []
    ref = await system.spawn(Warehouse, outcomes, name="warehouse")
    began = trio.current_time()
    await give_up(ref, call(60))
    await system.wait_idle()
    assert (outcomes, trio.current_time() - began) == (["cancelled"], pytest.approx(5.5, abs=0.1))
    [error] = errors(caplog)
    assert all(part in error for part in ("/warehouse", call.__qualname__, "shield=True"))
    assert await ref.ask(Warehouse.total()) == 7


async def test_a_request_waits_for_the_grace_for_half_of_its_timeout(system: System, caplog) -> None:
    ref = await system.spawn(Warehouse, [])
    await give_up(ref, Warehouse.reserve(1))
    assert await ref.ask(Warehouse.total(), timeout=2) == 10
    await give_up(ref, Warehouse.reserve(60))
    began = trio.current_time()
    assert await ref.ask(Warehouse.total(), timeout=2) == 7
    assert trio.current_time() - began == pytest.approx(1, abs=0.05)
    assert len(errors(caplog)) == 1


@pytest.mark.parametrize(
    ("request_", "cut"), [(Warehouse.total(), 0), (Warehouse.overlapping(0), 1), (Warehouse.exclusive(), 2)]
)
async def test_a_request_cuts_only_the_concurrent_calls_in_its_way(system: System, request_: Any, cut: int) -> None:
    outcomes: list[str] = []
    ref = await system.spawn(Warehouse, outcomes)
    async with trio.open_nursery() as nursery:
        for _ in range(2):
            nursery.start_soon(give_up, ref, Warehouse.overlapping(4))
    await ref.ask(request_, timeout=3)
    await system.wait_idle()
    assert outcomes.count("cancelled") == cut


async def test_an_item_of_a_pool_has_no_grace_but_another_actor_that_it_asks_has(system: System) -> None:
    of_members: list[str] = []
    of_other: list[str] = []
    pool, other = await system.pool(Warehouse, of_members, size=1), await system.spawn(Warehouse, of_other)
    await pool.for_each(lambda ref: give_up(ref, Warehouse.reserve()), [pool, other])
    await system.wait_idle()
    assert (of_members, of_other) == (["cancelled"], ["finished"])


@pytest.mark.parametrize("call", [Warehouse.reserve, Warehouse.overlapping])
@pytest.mark.parametrize("within", [10, 1])
async def test_a_shutdown_waits_for_a_grace_or_is_unhealthy(autojump_clock, call: Any, within: float) -> None:
    outcomes: list[str] = []
    async with open_system(shutdown_within=within) as system:
        await give_up(await system.spawn(Warehouse, outcomes), call(3))
    assert (outcomes, system.report.is_healthy()) == ((["finished"], True) if within > 3 else (["cancelled"], False))


class Bridge(Actor):
    steps = 0

    @method
    async def cross(self, wait_for: Any) -> None:
        self.steps += 1
        await wait_for(self.context)
        await trio.lowlevel.checkpoint()
        self.steps += 1

    @method
    def count(self) -> int:
        return self.steps


WAITS = {
    "asyncio": lambda _: aio.call_asyncio(asyncio.sleep(0.1)),
    "lane": lambda context: context.service.lanes.storage_io.run(time.sleep, 0.1),
    "thread": lambda _: trio.to_thread.run_sync(time.sleep, 0.1),
}


@pytest.mark.parametrize("kind", WAITS)
def test_a_handler_that_waits_outside_trio_finishes_for_a_caller_on_asyncio(kind: str) -> None:
    async def main() -> int:
        async with aio.open_system() as system:
            ref = await aio.call(system.spawn(Bridge))
            began = asyncio.Event()
            asking = asyncio.create_task(
                aio.ask(ref, Bridge.cross(lambda context: began.set() or WAITS[kind](context)))
            )
            await began.wait()
            asking.cancel()
            return await aio.ask(ref, Bridge.count())

    assert asyncio.run(main()) == 2
