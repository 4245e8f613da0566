"""Random operations on one channel, followed by a fault-free drain and an audit of both stores."""

import logging
from collections import Counter
from contextlib import AsyncExitStack, suppress
from functools import partial
from itertools import count
from math import inf
from random import Random, SystemRandom
from unittest.mock import patch

import attrs
import trio

from actors.mq import ChannelBroken
from actors.testing import run_virtual
from leases import Compacted, LeaseNotFound, MemoryPayloads, MemoryStore, StoreUnavailable
from lifecycle._util._wall_clock import WallClock

from ._faults import CONTROL_ERRORS, PAYLOAD_ERRORS, Fault
from ._oracle import MAX_DELIVERIES, Oracle
from ._process import CHANNEL, ConsumerProcess, Process, ProducerProcess

TTL = 10
RETENTION = 3600
DRAIN_TIMEOUT = 900
"""Seconds. Shorter than the default `stall_after`, so that an eviction cannot hide a stuck consumer."""

# The relative frequencies of the operations, which are methods of `Simulation`.
ORDERLY = {"put": 30, "join": 10, "close": 5, "pause": 3, "redrive": 2, "idle_gap": 1}
FAULTS = {
    "store_errors": 14,
    "interrupt_write": 10,
    "kill": 2,
    "crash": 2,
    "partition": 2,
    "revoke": 2,
    "compact": 2,
    "outage": 1,
    "raise_retention": 1,
}


@attrs.frozen
class Scenario:
    """The configuration of a run. A latency of 0 selects the embedded store's synchronous fast path."""

    seed: int
    control_latency: float
    payload_latency: float
    settings: dict
    backlog: int
    operations: dict = attrs.field(repr=False)
    has_faults: bool
    steps: int = 80

    @classmethod
    def from_seed(cls, seed):
        """Derive a scenario. Any eight consecutive seeds cover all store types with both capacity scopes."""
        random = Random(seed)
        backlog = random.randint(2500, 5000) if seed % 7 == 3 else 0
        has_faults = seed % 5 != 4
        settings = {
            "kind": "mpsc" if seed % 9 == 4 else "mpmc",
            "scope": "sub-channel" if seed & 4 else "channel",
            "capacity": 6000 if backlog else random.choice((20, 300, 2000)),
            "capacity_bytes": random.choice((None, None, 10**7 if backlog else 100_000)),
            "max_deliveries": MAX_DELIVERIES,
            "ttl": TTL,
            "retention": RETENTION,
        }
        operations = ORDERLY | FAULTS if has_faults else ORDERLY
        if has_faults and seed % 11 in (5, 6):  # these excuse missing messages, so most runs go without them
            operations |= {"purge" if seed % 11 == 5 else "lose_payloads": 2}
        latency = 0.004 if backlog else random.choice((0.004, 0.05))
        return cls(seed, latency * bool(seed & 1), latency * bool(seed & 2), settings, backlog, operations, has_faults)


class Simulation:
    """One run. Afterward, `violations` has the first example of each kind, and `counts` says what was exercised."""

    def __init__(self, scenario, trace=None):
        self.scenario = scenario
        self.random = Random(scenario.seed)
        self.violations = {}
        self.counts = Counter()
        self.oracle = Oracle(self.report, is_strict=not scenario.has_faults)
        self.store = MemoryStore(seed=scenario.seed)
        self.payloads = MemoryPayloads(seed=scenario.seed)
        self.processes = []
        self.revoked = set()
        self.payload_leases = {}  # their TTLs, by id
        self.is_draining = False
        self._trace = trace
        self._names = count()
        self._retention = RETENTION
        self._redrives = 0

    def run(self):
        handler = logging.Handler(logging.WARNING)
        handler.emit = self._log
        entropy, seed = Random(f"entropy {self.scenario.seed}"), Random.seed
        with (
            patch.multiple(logging.getLogger("tenure"), handlers=[handler], propagate=False),
            # Clients of remote stores take ids and jitter from the operating system, which would prevent replays.
            patch.object(Random, "seed", lambda self, a=None: seed(self, entropy.getrandbits(64) if a is None else a)),
            patch.object(SystemRandom, "getrandbits", entropy.getrandbits),
            patch(f"{WallClock.__module__}.time", return_value=entropy.uniform(1e9, 2e9)),
        ):
            run_virtual(self._main, seed=self.scenario.seed)
        return self

    def trace(self, text):
        if self._trace is not None:
            self._trace(f"{trio.current_time():9.3f} {text}")

    def report(self, kind, detail):
        self.trace(f"VIOLATION {kind}: {detail}")
        self.counts[f"violations: {kind}"] += 1
        self.violations.setdefault(kind, f"at {trio.current_time():.3f} s: {detail}")

    def _log(self, record):
        text = logging.Formatter().format(record)
        self.trace(f"log: {text}")
        # A supervised restart would otherwise hide the bug.
        if record.exc_info and BaseExceptionGroup("", [record.exc_info[1]]).subgroup(_is_builtin_error):
            self.report("internal error", text)

    async def _main(self):
        async with AsyncExitStack() as stack:
            self.admin = await stack.enter_async_context(Process(self, "admin").open_client())
            self.nursery = await stack.enter_async_context(trio.open_nursery())
            await self._create_channel()
            await self._run_operations()
            if await self._drain():
                await self._audit()
            for process in self.processes:
                process.kill()

    async def _create_channel(self):
        await (await self.admin.open_producer(CHANNEL, **self.scenario.settings)).aclose()

    async def _run_operations(self):
        scenario = self.scenario
        if scenario.backlog:
            producers = [self._start(ProducerProcess) for _ in range(2)]
            for producer, batch in zip(producers, (2, self.random.choice((1, 10, 150))), strict=True):
                producer.request(scenario.backlog // 2, batch)
            await trio.sleep(20)
        self._start(ConsumerProcess)
        for name in self.random.choices(list(scenario.operations), scenario.operations.values(), k=scenario.steps):
            self.trace(f"operation: {name}")
            self.counts[f"operations: {name}"] += 1
            await getattr(self, name)()
            await trio.sleep(self.random.choice((0, 0.02, 0.3, 5)) * self.random.random())

    def _start(self, kind, main=None):
        name = f"{kind.__name__.removesuffix('Process').lower() or main.__name__}-{next(self._names)}"
        process = kind(self, name) if main is None else kind(self, name, main)
        self.processes.append(process)
        self.nursery.start_soon(process.run)
        return process

    async def _administer(self, command):
        process = self._start(Process, command)
        if self.scenario.has_faults and self.random.random() < 0.5:
            await self.interrupt_write(process)

    def _running(self, kind=Process):
        return [process for process in self.processes if isinstance(process, kind) and not process.is_stopping]

    def _pick(self, kind=Process):
        """Return a list of at most one running process."""
        running = self._running(kind)
        picked = self.random.sample(running, min(1, len(running)))
        for process in picked:
            process.trace("is the target")
        return picked

    def _duration(self):
        return self.random.choice((0.1, 2, TTL, 3 * TTL)) * self.random.uniform(0.5, 1.2)

    # -- operations

    async def put(self):
        (producer,) = self._pick(ProducerProcess) or [self._start(ProducerProcess)]
        # A batch of 120 is large enough to be stored as a bundle.
        producer.request(*self.random.choices(((1, 1), (8, 1), (20, 5), (120, 120)), (4, 4, 3, 1))[0])

    async def join(self):
        kind = self.random.choice((ProducerProcess, ConsumerProcess, ConsumerProcess))
        is_exclusive = kind is ConsumerProcess and self.scenario.settings["kind"] == "mpsc"
        if len(self._running(kind)) < (1 if is_exclusive else 4):
            self._start(kind)

    async def close(self, *targets):
        for process in targets or self._pick():
            process.stop()

    async def crash(self, *targets):
        for process in targets or self._pick():
            process.stop(crash=True)

    async def kill(self, *targets):
        for process in targets or self._pick():
            process.kill()

    async def pause(self):
        for process in self._pick(ConsumerProcess):
            process.paused_until = trio.current_time() + self._duration()

    async def idle_gap(self):
        for process in self._running():
            process.stop()
        await trio.sleep(self.random.uniform(3, 8) * TTL)

    async def store_errors(self):
        store, errors = self.random.choice((("control", CONTROL_ERRORS), ("payloads", PAYLOAD_ERRORS)))
        until = trio.current_time() + self._duration()
        fault = Fault(self.random.choice(errors), self.random.choice((0.1, 0.5, 1)), until)
        self.trace(f"{store}: {fault}")
        for process in self._running() if self.random.random() < 0.4 else self._pick():
            getattr(process, store).fault = fault

    async def partition(self, *targets):
        for process in targets or self._pick():
            process.connection.partition(lasting=self._duration(), patience=self.random.choice((0, 5)))

    async def revoke(self, *targets):
        for process in targets or self._pick():
            if process.handle is not None:
                lease = int(process.handle.member, 16)
                self.revoked.add(lease)
                with suppress(LeaseNotFound, StoreUnavailable):
                    await self.store.revoke(lease)

    async def interrupt_write(self, *targets):
        """Time a fault to hit one of a process's next writes, which random timing rarely does."""
        for process in targets or self._pick():
            fault = self.random.choice((self.close, self.crash, self.kill, self.partition, self.revoke, self.revoke))
            process.trace(f"will be interrupted by {fault.__name__}")
            process.control.triggers = [None] * self.random.randrange(16) + [partial(fault, process)]

    async def lose_payloads(self):
        """Simulate a restart of a Redis without persistence."""
        for lease in list(self.payload_leases):
            with suppress(LeaseNotFound):
                await self.payloads.revoke(lease)
        self.oracle.payloads_lost_below = len(self.oracle.records)

    async def purge(self):
        async def purge(kv):
            try:
                with suppress(ChannelBroken):  # interrupted by a fault
                    await kv.purge(CHANNEL)
            finally:
                self.oracle.purged_below = len(self.oracle.records)

        await self._administer(purge)

    async def compact(self):
        for process in self._running():
            process.connection.lose_watches()
        with suppress(Compacted):
            await self.store.compact((await self.store.status()).revision)

    async def outage(self):
        self.store.stop()
        await trio.sleep(self._duration())
        self.store.start()

    async def raise_retention(self):
        self._retention = retention = self.random.choice((2 * self._retention, 2 * self._retention, inf))

        async def migrate(kv):
            await (await kv.open_producer(CHANNEL, retention=retention)).aclose()

        await self._administer(migrate)

    async def redrive(self):
        async def redrive(kv):
            self._redrives += 1
            self.oracle.redrive_until = inf
            try:
                moved = await kv.redrive(CHANNEL)
                self.counts["messages: redriven"] += moved
            finally:
                self._redrives -= 1
                if not self._redrives:
                    self.oracle.redrive_until = trio.current_time()

        await self._administer(redrive)

    # -- final checks

    async def _wait_until_none(self, violation, find_problem):
        deadline, interval = trio.current_time() + DRAIN_TIMEOUT, 1
        while problem := await find_problem():
            if trio.current_time() > deadline:
                self.report(violation, problem)
                return False
            await trio.sleep(interval)
            interval *= 1.3
        return True

    async def _drain(self):
        """Stop the faults. The surviving handles must finish all work without being reopened."""
        self.trace("faults stop")
        self.is_draining = True
        for process in self.processes:
            if not process.is_killed:
                process.control.fault = process.payloads.fault = None
                process.control.triggers.clear()
                process.connection.heal()
        for producer in self._running(ProducerProcess):
            producer.request(1, 1)

        async def unfinished_work():
            if not self._running(ConsumerProcess):
                self._start(ConsumerProcess)
            busy = [one.name for one in self.processes if type(one) is Process or getattr(one, "pending", 0)]
            channel = await self.admin.channel(CHANNEL)
            return (busy or channel.messages) and f"busy: {busy}, {channel}"

        async def open_processes():
            return [process.name for process in self.processes]

        if not await self._wait_until_none("backlog does not drain", unfinished_work):
            return False
        for process in self.processes:
            process.stop()
        return await self._wait_until_none("close hangs", open_processes)

    async def _audit(self):
        await (await self.admin.open_producer(CHANNEL)).aclose()  # finishes a migration whose client was killed
        await trio.sleep(2 * TTL)  # the leases of killed processes expire
        self.trace("audit")
        expected = (await self.admin.channel(CHANNEL)).dead_letters.messages
        async with self.admin.consumer(CHANNEL, dead_letters=True) as reader:
            letters = await _consume_all(reader)
        for message in letters:
            self.oracle.dead_lettered(message)
        self.counts["messages: dead-lettered"] = len(letters)
        if len(letters) != expected:
            self.report("wrong dead-letter count", f"{expected} reported, {len(letters)} read")
        self.oracle.check_outcomes()
        async with self.admin.consumer(CHANNEL) as consumer:
            if extra := await _consume_all(consumer):
                self.report("empty channel delivers messages", extra[:5])
            await self._wait_until_none("payloads leaked", self._stored_payloads)
            await self._check_capacity(consumer)
        channel = await self.admin.channel(CHANNEL)
        if channel.messages or channel.size or channel.in_hand or channel.dead_letters.messages or channel.damaged:
            self.report("counters are not zero", channel)
        await self._check_delete()

    async def _stored_payloads(self):
        # The lease from before a raise of the retention is shorter, and expires by itself if its revocation fails.
        return sorted(await self.payloads.names(max(self.payload_leases, key=self.payload_leases.get)))[:5]

    async def _check_capacity(self, consumer):
        settings = self.scenario.settings
        async with self.admin.producer(CHANNEL) as producer:
            with trio.move_on_after(TTL):
                while producer.snapshot().put < 20 * settings["capacity"]:
                    await producer.put_many([b""] * settings["capacity"])
        channel = await self.admin.channel(CHANNEL)
        filled = {sub.messages for sub in channel.subs if sub.is_open}
        if ({channel.messages} if settings["scope"] == "channel" else filled) != {settings["capacity"]}:
            self.report("wrong capacity", channel)
        if (received := len(await _consume_all(consumer))) != channel.messages:
            self.report("wrong message count", f"{channel.messages} reported, {received} read")

    async def _check_delete(self):
        root = f"channels/default/{(await self.admin.channel(CHANNEL)).id}/"
        await self.admin.delete(CHANNEL)
        keys = [item.key for item in (await self.store.range(root, keys_only=True)).items]
        if left := keys + await self._stored_payloads():
            self.report("delete leaves data", left[:5])


def _is_builtin_error(error):
    return isinstance(error, AssertionError | AttributeError | LookupError | NameError | RuntimeError | TypeError)


async def _consume_all(consumer):
    messages = []
    with trio.move_on_after(10 * TTL), trio.move_on_after(TTL) as idle:
        while True:
            for message in await consumer.get_many(200):
                messages.append(message)
                await message.ack()
            idle.relative_deadline = TTL
    await consumer.flush()
    return messages
