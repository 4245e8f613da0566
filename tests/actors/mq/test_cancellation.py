"""Each operation is cancelled at every step and fails at every store call.

Nothing may leak or be lost, and the next attempt must succeed.
"""

from collections import Counter
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager
from typing import Literal, get_args

import pytest
import trio
import trio.testing

from actors.mq import ChannelClient, ChannelError, Consumer, Message, Producer, PutInterrupted, open_channels
from actors.testing import run_virtual
from leases import LeasesError, MemoryClient, MemoryPayloads, MemoryStore, StoreLimits
from leases.memory import FaultKind
from tests._scale import scaled
from tests.leases.payload._faults import CallName, FaultyPayloads

from ._clients import consume, is_empty, numbers, take
from ._steps import Steps, at_each_step

Scenario = Callable[["World"], Awaitable[None]]

TTL = 6
LARGE = b"x" * 5000

Outcome = Literal["done", "failed", "cancelled"]


class World:
    """The process under test, `a`, and a healthy one, `b`. `attempt` runs the operation that is cancelled or fails."""

    def __init__(
        self,
        a: ChannelClient,
        b: ChannelClient,
        store: MemoryStore,
        client: MemoryClient,
        payloads: FaultyPayloads,
        disturb: Callable[[], None],
    ) -> None:
        self.a = a
        self.b = b
        self.store = store
        self.faults = client.faults
        self.payloads = payloads
        self.scope = trio.CancelScope()
        self.outcome: Outcome = "cancelled"
        self.calm: Callable[[], None] = lambda: None
        self.patience: float = 5
        self._disturb = disturb

    async def attempt(self, deed: Callable[[], Awaitable[None]]) -> Outcome:
        self._disturb()
        with self.scope:
            try:
                await deed()
                self.outcome = "done"
            except LeasesError, ChannelError:
                self.outcome = "failed"
        self.calm()
        return self.outcome

    async def keys(self, prefix: str) -> list[str]:
        return [item.key for item in (await self.store.range(prefix, keys_only=True)).items]

    async def assert_no_leaks(self) -> None:
        """Assert that `a` holds no lease, member record or endpoint."""
        await trio.sleep(self.patience)
        assert self.a.stores.manager.snapshot().handles == 0
        assert len(self.a.children) == 0
        for channel in await self.b.channels():
            present = [*channel.producers, *channel.consumers]
            assert [one for one in present if one.instance == "a"] == []
            assert {sub.owner for sub in channel.subs} <= {None, *(one.member for one in channel.consumers)}


@asynccontextmanager
async def world(disturb: Callable[[World], None]) -> AsyncGenerator[World]:
    """Set up both processes, and check for leaks on exit."""
    store = MemoryStore(seed=0, limits=StoreLimits(min_ttl=1))
    client, payloads = store.client("a"), MemoryPayloads(seed=0)
    faulty = FaultyPayloads(payloads)
    async with (
        open_channels(store.client("b"), payload=FaultyPayloads(payloads), instance="b") as b,
        open_channels(client, payload=faulty, instance="a") as a,
    ):
        here = World(a, b, store, client, faulty, lambda: disturb(here))
        yield here
    await trio.sleep(2 * TTL)
    assert await here.keys("channels/") == await here.keys("names/") == []
    assert store.state().leases == ()
    await payloads.usage(1)
    assert " 0 leases, 0 of " in repr(payloads)


# -- operations


def opening(role: Literal["producer", "consumer", "reader"], *, is_there: bool) -> Scenario:
    async def scenario(here: World) -> None:
        opened: list[Producer | Consumer] = []
        if is_there:
            keeper = await here.b.open_producer("frames", ttl=TTL, retention=TTL)
            await keeper.put_many([LARGE, *numbers(3)])

        async def open_() -> None:
            if role == "producer":
                opened.append(await here.a.open_producer("frames", ttl=TTL, retention=TTL))
            else:
                opened.append(
                    await here.a.open_consumer("frames", ttl=TTL, retention=TTL, dead_letters=role == "reader")
                )

        assert (await here.attempt(open_) == "done") == bool(opened)
        for endpoint in opened:
            await endpoint.aclose()
        await here.assert_no_leaks()
        async with here.a.producer("frames", ttl=TTL, retention=TTL) as producer, here.a.consumer("frames") as frames:
            await producer.put(b"3")
            expected = [LARGE, *numbers(4)] if is_there else [b"3"]
            assert Counter(await consume(frames, len(expected))) == Counter(expected)

    return scenario


async def claiming(here: World) -> None:
    """Join as a second consumer, take a sub-channel and release it."""
    first = await here.b.open_consumer("frames", ttl=TTL, retention=TTL)
    keeper = await here.b.open_producer("frames")
    put: list[bytes] = []
    got: list[object] = []

    async def claim() -> None:
        async with here.a.consumer("frames") as second:
            while len(got) < 2:
                put.append(b"%d" % len(put))
                await keeper.put(put[-1])
                with trio.move_on_after(0.1):
                    message = await second.get()
                    got.append(message.payload)
                    await message.ack()

    await here.attempt(claim)
    await here.assert_no_leaks()
    await trio.sleep(2 * TTL)
    while not await is_empty(first):
        got += await consume(first, 1)
    assert Counter(got) in (Counter(put), Counter(put[:-1]))  # the last put may have been cancelled
    owners = [sub.owner for sub in (await here.b.channel("frames")).subs]
    assert set(owners) == {first.member}


def putting(payload: bytes) -> Scenario:
    async def scenario(here: World) -> None:
        frames = await here.b.open_consumer("frames", ttl=TTL, retention=TTL)
        producer = await here.a.open_producer("frames")
        await producer.put(b"before")
        cause: list[BaseException | None] = []

        async def put() -> None:
            try:
                await producer.put(payload)
            except trio.Cancelled as cancelled:
                cause.append(cancelled.__cause__)
                raise

        outcome = await here.attempt(put)
        assert outcome != "failed"
        await producer.put(b"after")
        got = []
        while not await is_empty(frames):
            got += await consume(frames, 1)
        known = [one.outcome for one in cause if isinstance(one, PutInterrupted)]
        assert got.count(payload) in {"done": (1,), "cancelled": (0, 1) if "unknown" in known else (0,)}[outcome]
        assert [one for one in got if one != payload] == [b"before", b"after"]
        await producer.aclose()
        await here.assert_no_leaks()
        await trio.sleep(2 * TTL)
        meta = frames._engine.membership.meta
        assert await here.b.stores.payloads.names(meta.payload_lease) == []

    return scenario


async def getting(here: World) -> None:
    frames = await here.a.open_consumer("frames", ttl=TTL, retention=TTL)
    producer = await here.b.open_producer("frames")
    await producer.put_many([LARGE, *numbers(3)])
    got: list[Message] = []

    async def get() -> None:
        got.append(await frames.get())
        got.extend(await frames.get_many(2))

    await here.attempt(get)
    for message in reversed(got):
        message.put_back()
    messages = await take(frames, 4, within=2 * TTL)
    assert [message.payload for message in messages] == [LARGE, *numbers(3)]
    assert {message.deliveries for message in messages} == {1}
    await frames.aclose()
    await here.assert_no_leaks()


async def settling(here: World) -> None:
    frames = await here.a.open_consumer("frames", ttl=TTL, retention=TTL)
    producer = await here.b.open_producer("frames")
    await producer.put_many(numbers(4))
    done, failed, kept = await take(frames, 3)
    settled: list[Message] = []

    async def settle() -> None:
        await done.ack()
        settled.append(done)
        await failed.nack()
        settled.append(failed)
        await frames.flush()

    outcome = await here.attempt(settle)
    assert outcome != "failed"
    assert kept.is_in_flight
    await frames.aclose()
    await here.assert_no_leaks()
    async with here.b.consumer("frames") as others:
        left = await take(others, 4 - (done in settled), within=2 * TTL)
        assert [message.payload for message in left] == numbers(4)[done in settled :]
        assert [message.deliveries for message in left][-3:] == [2, 2, 1]
        assert await is_empty(others)


def closing(role: Literal["producer", "consumer"]) -> Scenario:
    async def scenario(here: World) -> None:
        keeper = await here.b.open_producer("frames", ttl=TTL, retention=TTL)
        await keeper.put_many(numbers(4))
        endpoint: Producer | Consumer
        if role == "producer":
            endpoint = await here.a.open_producer("frames")
        else:
            endpoint = frames = await here.a.open_consumer("frames")
            await (await take(frames, 2))[0].ack()
        await here.attempt(endpoint.aclose)
        await trio.sleep(5)
        await endpoint.aclose()
        assert endpoint.is_closed
        await trio.sleep(TTL)
        await here.assert_no_leaks()
        async with here.b.consumer("frames") as others:
            left = [message.payload for message in await take(others, 4 if role == "producer" else 3, within=2 * TTL)]
            assert left == numbers(4)[-len(left) :]
            assert await is_empty(others)

    return scenario


SCENARIOS: dict[str, Scenario] = {
    "a producer makes a channel": opening("producer", is_there=False),
    "a consumer makes a channel": opening("consumer", is_there=False),
    "a producer joins": opening("producer", is_there=True),
    "a consumer joins": opening("consumer", is_there=True),
    "a reader of dead letters joins": opening("reader", is_there=True),
    "a consumer claims its share": claiming,
    "a message is put": putting(b"x"),
    "a large message is put": putting(LARGE),
    "messages are got": getting,
    "messages are settled": settling,
    "a producer closes": closing("producer"),
    "a consumer closes": closing("consumer"),
}  # fmt: skip

scenarios = pytest.mark.parametrize("scenario", SCENARIOS.values(), ids=[name.replace(" ", "-") for name in SCENARIOS])


# -- fault injection


@scenarios
@pytest.mark.parametrize("slow", [None, "slow_reply"])
def test_cancellation_at_every_step(scenario: Scenario, slow: FaultKind | None) -> None:
    """Cancellation precedes a call's effect or, with `slow_reply`, falls between the effect and the reply."""

    async def main(steps: Steps) -> None:
        def disturb(here: World) -> None:
            faults = here.faults
            if slow is not None:
                faults.rate("any", slow, 1.0, delay=(0.01, 0.01))
            steps.begin(here.scope.cancel)

            def calm() -> None:
                steps.end()
                faults.clear()

            here.calm = calm

        async with world(disturb) as here:
            await scenario(here)

    assert at_each_step(main, stride=scaled(17, 1)) >= (
        1 if slow else 0
    )  # a small put to an embedded store takes no step


FAULTS: tuple[FaultKind, ...] = ("error", "lost_request", "lost_reply", "late", "partition", "restart", "lost_watch")


def fault_cases() -> Iterator[object]:
    """Pair each scenario with every kind of fault or, in a short run, with the next kind."""
    for number, (name, scenario) in enumerate(SCENARIOS.items()):
        for fault in scaled([FAULTS[number % len(FAULTS)]], FAULTS):
            yield pytest.param(scenario, fault, id=f"{fault}-{name.replace(' ', '-')}")


@pytest.mark.parametrize(("scenario", "fault"), list(fault_cases()))
def test_control_store_fault_at_every_call(scenario: Scenario, fault: FaultKind) -> None:
    met = True
    calls = 0
    while met:
        assert calls < 200

        async def main(calls: int = calls) -> bool:
            injected = 0

            def disturb(here: World) -> None:
                faults, here.patience = here.faults, TTL + 1  # after a failed cleanup, the lease must expire
                faults.next("any", "slow", times=calls)
                faults.next("any", fault, delay=0.5)
                before = len(faults.injected)

                def calm() -> None:
                    nonlocal injected
                    injected = len(faults.injected) - before
                    faults.clear()

                here.calm = calm

            async with world(disturb) as here:
                await scenario(here)
            return injected > calls

        try:
            met = run_virtual(main, clock=trio.testing.MockClock(autojump_threshold=0))
        except BaseException as error:
            error.add_note(f"after {calls} calls")
            raise
        calls += 1
    assert calls > 1


USES_PAYLOADS = {
    "a producer makes a channel": {"grant"},
    "a consumer makes a channel": {"grant"},
    "a producer joins": {"keep_alive"},
    "a consumer joins": {"keep_alive"},
    "a large message is put": {"put"},
    "messages are got": {"get"},
}


@pytest.mark.parametrize("after", [False, True])
@pytest.mark.parametrize("name", USES_PAYLOADS)
def test_payload_store_fault_at_every_call(name: str, after: bool) -> None:
    met: set[str] = set()
    for call in scaled(sorted(USES_PAYLOADS[name]), get_args(CallName)):

        async def main(call: CallName = call) -> None:
            def disturb(here: World) -> None:
                here.patience = TTL + 1
                here.payloads.fail(call, after=after)

                def calm() -> None:
                    if not here.payloads.planned:
                        met.add(call)

                here.calm = calm

            async with world(disturb) as here:
                await SCENARIOS[name](here)

        run_virtual(main, clock=trio.testing.MockClock(autojump_threshold=0))
    assert met >= USES_PAYLOADS[name]
