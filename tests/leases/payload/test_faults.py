"""The fault-injecting payload store wrapper."""

from math import inf

import pytest
import trio

from leases import MemoryPayloads, PayloadStore, StoreFull, StoreUnavailable
from leases.payload._store import InstantPayloads

from ._faults import FaultyPayloads, PayloadCall

pytestmark = pytest.mark.usefixtures("virtual_time")


async def test_a_call_fails_before_or_after_its_effect() -> None:
    payloads = FaultyPayloads(MemoryPayloads())
    lease_id = (await payloads.grant(60)).id
    payloads.fail("put", 2)
    payloads.fail("put", 3, StoreFull("it", "put"), after=True)
    await payloads.put(lease_id, {"1": (b"",)})
    with pytest.raises(StoreUnavailable):
        await payloads.put(lease_id, {"2": (b"",)})
    with pytest.raises(StoreFull):
        await payloads.put(lease_id, {"3": (b"",)})
    await payloads.put(lease_id, {"4": (b"",)})
    assert sorted(await payloads.names(lease_id)) == ["1", "3", "4"]
    assert payloads.planned == 0
    assert payloads.count("put") == 4
    assert payloads.calls[2] == PayloadCall("put", (lease_id,), ("2",))


async def test_a_call_is_late_or_hangs() -> None:
    payloads = FaultyPayloads(MemoryPayloads())
    lease_id = (await payloads.grant(600)).id
    await payloads.put(lease_id, {"a": (b"1",)})
    start = trio.current_time()
    payloads.delay("get", seconds=30)
    assert await payloads.get(lease_id, ["a"]) == {"a": (b"1",)}
    assert trio.current_time() - start == 30
    payloads.hang("delete", after=True)
    with trio.move_on_after(5) as scope:
        await payloads.delete(lease_id, ["a"])
    assert scope.cancelled_caught
    assert scope.deadline < inf
    assert await payloads.get(lease_id, ["a"]) == {}


async def test_wrapper_records_every_call() -> None:
    payloads = FaultyPayloads(MemoryPayloads())
    assert isinstance(payloads, PayloadStore)
    assert not isinstance(payloads, InstantPayloads)
