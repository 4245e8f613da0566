"""A payload store wrapper with fault injection."""

from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from typing import Literal, TypeVar

import attrs
import trio

from leases import LeaseGrant, LeaseInfo, PayloadStore, PayloadUsage, StoreLimits, StoreUnavailable
from leases.payload import Parts

CallName = Literal["put", "get", "delete", "usage", "names", "grant", "keep_alive", "time_to_live", "revoke"]
"""The operations that support fault injection."""

_Answer = TypeVar("_Answer")


@attrs.frozen
class PayloadCall:
    """A recorded call: its operation, leases and value names."""

    name: CallName
    leases: tuple[int, ...] = ()
    values: tuple[str, ...] = ()


@attrs.frozen
class _Fault:
    after: bool
    error: Exception | None = None
    delay: float = 0.0


class FaultyPayloads:
    """A `PayloadStore` wrapper that records `calls` and injects one-shot faults.

    A fault applies to the `nth` call of a method, counted from 1 (0 is the next), before or `after` its effect. The
    wrapper does not implement `InstantPayloads`, so no call bypasses it, and it leaves the wrapped store open.
    """

    def __init__(self, store: PayloadStore) -> None:
        self.store = store
        self.calls: list[PayloadCall] = []
        self._faults: dict[tuple[CallName, int], _Fault] = {}

    # -- fault configuration

    def fail(self, name: CallName, nth: int = 0, error: Exception | None = None, *, after: bool = False) -> None:
        """Raise this error, or StoreUnavailable."""
        error = error or StoreUnavailable(self.uid, name, "a fault was planned")
        self._faults[name, nth or self.count(name) + 1] = _Fault(after, error)

    def delay(self, name: CallName, nth: int = 0, *, seconds: float, after: bool = False) -> None:
        """Delay a call."""
        self._faults[name, nth or self.count(name) + 1] = _Fault(after, delay=seconds)

    def hang(self, name: CallName, nth: int = 0, *, after: bool = False) -> None:
        """Block a call until it is cancelled."""
        self.delay(name, nth, seconds=float("inf"), after=after)

    def count(self, name: CallName) -> int:
        """Return the number of calls to a method."""
        return sum(call.name == name for call in self.calls)

    @property
    def planned(self) -> int:
        """The number of pending faults."""
        return len(self._faults)

    async def _call(self, call: PayloadCall, effect: Callable[[], Awaitable[_Answer]]) -> _Answer:
        self.calls.append(call)
        fault = self._faults.pop((call.name, self.count(call.name)), None)
        if fault is None:
            return await effect()
        if not fault.after:
            await self._happen(fault)
            return await effect()
        answer = await effect()
        await self._happen(fault)
        return answer

    async def _happen(self, fault: _Fault) -> None:
        await trio.sleep(fault.delay)
        if fault.error is not None:
            raise fault.error

    # -- the store

    @property
    def uid(self) -> str:
        return self.store.uid

    @property
    def limits(self) -> StoreLimits:
        return self.store.limits

    async def put(self, lease_id: int, values: Mapping[str, Parts]) -> None:
        call = PayloadCall("put", (lease_id,), tuple(values))
        await self._call(call, lambda: self.store.put(lease_id, values))

    async def get(self, lease_id: int, names: Collection[str]) -> dict[str, Parts]:
        call = PayloadCall("get", (lease_id,), tuple(names))
        return await self._call(call, lambda: self.store.get(lease_id, names))

    async def delete(self, lease_id: int, names: Collection[str]) -> int:
        call = PayloadCall("delete", (lease_id,), tuple(names))
        return await self._call(call, lambda: self.store.delete(lease_id, names))

    async def usage(self, lease_id: int, prefix: str = "") -> PayloadUsage:
        return await self._call(PayloadCall("usage", (lease_id,)), lambda: self.store.usage(lease_id, prefix))

    async def names(self, lease_id: int, prefix: str = "") -> Sequence[str]:
        return await self._call(PayloadCall("names", (lease_id,)), lambda: self.store.names(lease_id, prefix))

    async def grant(self, ttl: int, *, lease_id: int = 0) -> LeaseGrant:
        return await self._call(PayloadCall("grant", (lease_id,)), lambda: self.store.grant(ttl, lease_id=lease_id))

    async def keep_alive(self, lease_ids: Collection[int]) -> dict[int, float]:
        asked = tuple(lease_ids)
        return await self._call(PayloadCall("keep_alive", asked), lambda: self.store.keep_alive(asked))

    async def time_to_live(self, lease_id: int) -> LeaseInfo:
        return await self._call(PayloadCall("time_to_live", (lease_id,)), lambda: self.store.time_to_live(lease_id))

    async def revoke(self, lease_id: int) -> None:
        await self._call(PayloadCall("revoke", (lease_id,)), lambda: self.store.revoke(lease_id))

    async def aclose(self) -> None:
        """Leave the wrapped store open."""
        await trio.lowlevel.checkpoint()
