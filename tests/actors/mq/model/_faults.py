"""Store proxies that inject errors and latency into the calls of one simulated process."""

from contextlib import asynccontextmanager, suppress
from math import inf

import attrs
import trio

import leases

INJECTED = {
    leases.StoreUnavailable: ("store", "call", "injected"),
    leases.StoreSilent: ("store", "call", "injected"),
    leases.OutcomeUnknown: ("store", "call", "injected"),
    leases.StoreBusy: ("store", "call"),
    leases.StoreFull: ("store", "call"),
    leases.PayloadsFull: ("store", "call"),
    leases.ServerError: ("store", "call", 13, "injected"),
    leases.LoginRefused: ("store", "user", "injected"),
    leases.PermissionRefused: ("store", "user", "call"),
    leases.CertificateRefused: ("store", "injected"),
    leases.NotAStore: ("store", "injected"),
}
"""Constructor arguments of the errors that do not depend on the stored data.

The others (LeaseNotFound, CompareFailed, Compacted, WatchLost and so on) state facts, so the simulation provokes them
with revocations, races, compactions and restarts.
"""

PAYLOAD_ERRORS = tuple(INJECTED)
CONTROL_ERRORS = tuple(kind for kind in INJECTED if kind not in (leases.StoreSilent, leases.PayloadsFull))

_AMBIGUOUS = (leases.OutcomeUnknown, leases.StoreSilent, leases.StoreFull, leases.ServerError)
_ALLOCATIONS = ("put", "create", "commit", "transact", "grant")
_WRITES = (*_ALLOCATIONS, "delete", "delete_prefix", "revoke")


@attrs.frozen
class Fault:
    """Calls fail with `error` at the given probability until the clock reaches `until`."""

    error: type
    probability: float
    until: float

    def applies_to(self, call):
        if issubclass(self.error, leases.StoreFull):
            return call in _ALLOCATIONS
        return self.error is not leases.OutcomeUnknown or call in _WRITES


def _forward(name):
    async def method(self, *args, **kwargs):
        return await self.call(name, *args, **kwargs)

    return method


class _Proxy:
    """The part that both kinds of store share. Methods are explicit because protocol checks ignore `__getattr__`."""

    def __init__(self, store, simulation, latency):
        self.store = store
        self.uid = store.uid
        self.limits = store.limits
        self.fault = None
        self.triggers = []
        """Callbacks or None. One is taken before each write, and one between its effect and its reply."""
        self._simulation = simulation
        self._random = simulation.random
        self._latency = latency

    get, put, delete, keep_alive, time_to_live = map(_forward, ("get", "put", "delete", "keep_alive", "time_to_live"))
    grant, revoke, aclose = map(_forward, ("grant", "revoke", "aclose"))

    @property
    def is_faulty(self):
        return self.fault is not None and trio.current_time() < self.fault.until

    def disconnect(self):
        self.fault = Fault(leases.StoreUnavailable, 1.0, inf)

    def draw_error(self, name):
        if not self.is_faulty or not self.fault.applies_to(name) or self._random.random() >= self.fault.probability:
            return None
        self._simulation.counts[f"errors: {self.fault.error.__name__}"] += 1
        return self.fault.error(*INJECTED[self.fault.error])

    async def delay(self):
        if self._latency:
            await trio.sleep(self._random.uniform(0, self._latency))

    async def call(self, name, *args, **kwargs):
        async def apply():
            result = await getattr(self.store, name)(*args, **kwargs)
            self.record(name, args, result)
            return result

        async def apply_without_reply(delay):
            await trio.sleep(delay)
            with suppress(leases.StoreError):
                await apply()

        await self.delay()
        await self._trigger(name)
        error = self.draw_error(name)
        if error is None:
            result = await apply()
            if await self._trigger(name) and self._random.random() < 0.5:
                raise leases.OutcomeUnknown(*INJECTED[leases.OutcomeUnknown])
            await self.delay()
            return result
        self._simulation.trace(f"{self.store!r} {name} fails with {type(error).__name__}")
        if type(error) in _AMBIGUOUS and self._random.random() < 0.6:
            if isinstance(error, leases.OutcomeUnknown) and self._random.random() < 0.4:
                # The request is still in flight, so it can overtake the caller's read-back or retry.
                self._simulation.nursery.start_soon(apply_without_reply, self._random.expovariate(5))
            else:
                await apply_without_reply(0)
        await trio.sleep(0.001)
        raise error

    async def _trigger(self, name):
        callback = self.triggers.pop(0) if self.triggers and name in _WRITES else None
        if callback is not None:
            await callback()
        return callback is not None

    def record(self, name, args, result):
        """Note a call that took effect."""
        if name == "revoke":
            self._simulation.revoked.add(args[0])


class RemoteControl(_Proxy):
    """A coordination store that has no synchronous fast path, like etcd."""

    status, range, count, create, compact = map(_forward, ("status", "range", "count", "create", "compact"))
    delete_prefix, transact, commit = map(_forward, ("delete_prefix", "transact", "commit"))

    @asynccontextmanager
    async def watch(self, prefix, *, after):
        await trio.lowlevel.checkpoint()
        if error := self.draw_error("watch"):
            raise error
        async with self.store.watch(prefix, after=after) as stream:
            yield _DelayedWatch(stream, self) if self._latency else stream


class _DelayedWatch:
    def __init__(self, stream, proxy):
        self._stream = stream
        self._proxy = proxy
        self._batch = None

    async def receive(self):
        if self._batch is None:  # kept across a cancellation during the delay
            self._batch = await self._stream.receive()
        await self._proxy.delay()
        batch, self._batch = self._batch, None
        return batch


class InstantControl(RemoteControl):
    """An embedded coordination store. Its fast path is unavailable during a fault, as with `MemoryFaults`."""

    @property
    def is_at_hand(self):
        return not self.is_faulty and self.store.is_at_hand

    def commit_now(self, *args):
        return None if self.is_faulty else self.store.commit_now(*args)


class RemotePayloads(_Proxy):
    """A payload store that has no synchronous fast path, like Redis."""

    usage, names = map(_forward, ("usage", "names"))

    def record(self, name, args, result):
        if name == "grant":
            self._simulation.payload_leases[result.id] = result.ttl


class InstantPayloads(RemotePayloads):
    """An embedded payload store."""

    def get_now(self, *args):
        return self._call_now("get_now", args)

    def _call_now(self, name, args):
        if error := self.draw_error(name):
            raise error
        return getattr(self.store, name)(*args)
