"""Simulated application processes: each has one client and one producer or consumer."""

from contextlib import suppress
from math import inf

import trio

import leases
from actors.mq import (
    ChannelClosed,
    ChannelError,
    ConsumerPresent,
    DeliveryEnded,
    Outgoing,
    PutInterrupted,
    open_channels,
)

from ._faults import InstantControl, InstantPayloads, RemoteControl, RemotePayloads

CHANNEL = "jobs"
INLINE = 256
_REFUSALS = (leases.LoginRefused, leases.PermissionRefused, leases.CertificateRefused, leases.NotAStore)


class ApplicationError(Exception):
    """Raised inside the block of a producer or consumer."""


class Process:
    """A process that runs `main(kv)` until it returns or is stopped or killed."""

    def __init__(self, simulation, name, main=None):
        scenario = simulation.scenario
        self.simulation = simulation
        self.name = name
        self.random = simulation.random
        self.connection = simulation.store.client(name)
        control = RemoteControl if scenario.control_latency else InstantControl
        payloads = RemotePayloads if scenario.payload_latency else InstantPayloads
        self.control = control(self.connection, simulation, scenario.control_latency)
        self.payloads = payloads(simulation.payloads, simulation, scenario.payload_latency)
        self.handle = None
        self.is_killed = False
        self._main = main or self._run_member
        self._is_crashing = False
        self._life = trio.CancelScope()
        self._work = trio.CancelScope()

    def open_client(self):
        return open_channels(self.control, payload=self.payloads, instance=self.name, inline=INLINE)

    async def run(self):
        with self._life:
            async with self.open_client() as kv:
                while not self.is_stopping:
                    try:
                        await self._main(kv)
                        break
                    except (leases.StoreError, leases.LeaseLost, ConsumerPresent) as error:
                        self.trace(f"retries after {error!r}")
                        if self.handle is not None:
                            self.simulation.report("store error escaped from an open handle", repr(error))
                            break
                    await trio.sleep(2)
        self.trace("exits")
        self.simulation.processes.remove(self)

    @property
    def is_stopping(self):
        return self.is_killed or self._work.cancel_called

    def stop(self, *, crash=False):
        """Leave the handle's block: normally, or with an exception."""
        self._is_crashing = crash
        self._work.cancel()

    def kill(self):
        """Simulate SIGKILL: no further call reaches either store."""
        self.is_killed = True
        self.connection.partition()
        self.payloads.disconnect()
        self._life.cancel()

    def trace(self, text):
        self.simulation.trace(f"{self.name} {text}")

    async def _run_member(self, kv):
        with suppress(ApplicationError):
            async with self._open(kv) as self.handle:
                self.trace(f"joins as {self.handle.member}")
                try:
                    with self._work:
                        async with trio.open_nursery() as nursery:
                            await self._serve(nursery)
                except* ChannelClosed as errors:
                    if not self.is_killed:
                        self.simulation.report("handle closed itself", f"{self.name}: {errors.exceptions[0]}")
                if self._is_crashing:
                    raise ApplicationError


class ProducerProcess(Process):
    def __init__(self, simulation, name):
        super().__init__(simulation, name)
        self.pending = 0
        self._requests, self._queue = trio.open_memory_channel(inf)

    def request(self, count, batch):
        """Put `count` messages in calls of `batch`, concurrently with other requests."""
        self.pending += 1
        self._requests.send_nowait((count, batch))

    def _open(self, kv):
        return kv.producer(CHANNEL, weight=self.random.randint(1, 3), **self.simulation.scenario.settings)

    async def _serve(self, nursery):
        async for count, batch in self._queue:
            nursery.start_soon(self._put_all, count, batch)

    async def _put_all(self, count, batch):
        sequence = object() if self.simulation.scenario.settings["kind"] == "mpsc" else None
        special = self.random.choice((0, 0, 0.02, 0.3))
        timeout = self.random.choice((inf, inf, inf, 0.01, 2)) if count < 1000 else inf
        for _ in range(0, count, batch):
            records, messages = zip(*(self._create(sequence, special) for _ in range(batch)), strict=True)
            with trio.move_on_after(timeout):
                await self._put(records, messages)
            if records[0].outcome == "unknown":
                sequence = None
        self.pending -= 1

    def _create(self, sequence, special):
        random, now = self.random, trio.current_time()
        options = {}
        if random.random() < special:
            if random.random() < 0.5:
                options["priority"] = random.randint(-2, 2)
            if random.random() < 0.5:
                options["delay"] = random.uniform(0, 20)
            if random.random() < 0.1:
                options["ttl"] = random.uniform(21, 60)
        record = self.simulation.oracle.create(
            size=random.choices((10, INLINE - 40, 4 * INLINE), (2, 7, 1))[0],
            due=now + options.get("delay", 0),
            expires=now + options.get("ttl", inf),
            is_poison=random.random() < 0.01,
            sequence=None if options else sequence,
        )
        return record, Outgoing(record.payload, **options)

    async def _put(self, records, messages):
        outcome = "unknown"
        try:
            if len(messages) == 1:
                (one,) = messages
                await self.handle.put(one.payload, ttl=one.ttl, delay=one.delay, priority=one.priority)
            else:
                await self.handle.put_many(messages)
            outcome = "accepted"
        except trio.Cancelled as cancelled:
            if getattr(cancelled.__cause__, "outcome", None) == "not put":
                outcome = "rejected"
            raise
        except _REFUSALS:
            if len(messages) == 1:  # a batch can be written in several transactions
                outcome = "rejected"
        except leases.StoreError as error:
            self.simulation.report("put did not retry", repr(error))
        except ChannelClosed as error:
            if not isinstance(error.__cause__, PutInterrupted):
                raise
        finally:
            if self.is_killed:
                outcome = "unknown"
            self.trace(f"puts {records[0].number}..{records[-1].number}: {outcome}")
            self.simulation.counts[f"messages: {outcome}"] += len(records)
            for record in records:
                record.outcome = outcome


class ConsumerProcess(Process):
    def __init__(self, simulation, name):
        super().__init__(simulation, name)
        self.paused_until = 0
        self._unflushed = []

    def _open(self, kv):
        window, prefetch = self.random.choice((8, 32, 256)), self.random.choice((0, 4, 16))
        settings = self.simulation.scenario.settings
        return kv.consumer(CHANNEL, window=window, prefetch=prefetch, ack_within=30, **settings)

    async def _serve(self, nursery):
        for _ in range(self.random.randint(1, 4)):
            nursery.start_soon(self._consume, self.random.choice((1, 1, 8)))
        while True:
            await trio.sleep(self.random.expovariate(0.5))
            count = len(self._unflushed)
            try:
                await self.handle.flush()
            except ChannelError as error:
                self.trace(f"cannot flush: {error!r}")
                self._unflushed.clear()
                continue
            if count and not self.is_killed:
                self.trace(f"flushes {count} acks")
                self.simulation.counts["acks: flushed"] += count
                for record in self._unflushed[:count]:
                    record.is_flushed = True
                del self._unflushed[:count]

    async def _consume(self, batch):
        simulation = self.simulation
        # Handlers without a timeout expose lost wakeups, which polling would hide.
        timeout = self.random.choice((inf, inf, inf, 3))
        while True:
            if self.paused_until > trio.current_time():
                await trio.sleep_until(self.paused_until)
            messages = []
            with trio.move_on_after(timeout):
                messages = [await self.handle.get()] if batch == 1 else await self.handle.get_many(batch)
            is_fenced = self.is_killed or int(self.handle.member, 16) in simulation.revoked
            records = [simulation.oracle.delivered(message, is_fenced=is_fenced) for message in messages]
            for message, record in zip(messages, records, strict=True):
                self.trace(f"gets #{record.number} {message!r}")
            for message, record in zip(messages, records, strict=True):
                try:
                    await self._handle(message, record)
                except DeliveryEnded:
                    if not simulation.scenario.has_faults:
                        simulation.report("in-flight message taken away", record)

    async def _handle(self, message, record):
        action = "ack"
        if not self.simulation.is_draining:
            if self.random.random() < 0.1:
                await trio.sleep(self.random.choice((0.01, 0.2, 3)))
            (action,) = self.random.choices(("ack", "nack", "put back", "ignore"), (90, 7, 2, 1))
        if self.is_killed:
            return
        if record.is_poison:
            action = "nack"
        if action == "ack":
            await message.ack()
            record.is_acked = True
            self._unflushed.append(record)
        elif action == "put back":
            message.put_back()
        else:
            record.failures += 1
            if action == "nack":
                delay = self.random.choice((0, 0, 5))
                await message.nack(delay)
                if not self.simulation.scenario.has_faults and record.failures == 1:
                    record.due = trio.current_time() + delay
        self.trace(f"{action} #{record.number}")
