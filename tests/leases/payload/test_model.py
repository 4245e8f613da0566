"""Model-based tests that compare each payload store with a dictionary."""

from typing import Any

import trio
import trio.testing
from hypothesis import HealthCheck, given, settings, strategies as st

from leases import LeaseNotFound, MemoryStore, PayloadStore, PayloadUsage, RedisPayloads
from leases.payload import MemoryPayloads
from leases.payload._coordinated import CoordinatedPayloads
from tests._scale import scaled

from ._redis import RedisServer

NAMES = st.sampled_from(["a", "a/b", "b", "ü", "+a", "ttl"])
# Sizes near the threshold at which Redis values are split into chunks.
PARTS = st.lists(
    st.binary(max_size=5) | st.sampled_from([bytes(65_530), bytes(65_536), b"x" * 65_537]), max_size=4
).map(tuple)
LEASES = st.integers(0, 2)  # an index into the existing leases
STEP = st.one_of(
    st.tuples(st.just("put"), LEASES, st.dictionaries(NAMES, PARTS, max_size=3)),
    st.tuples(st.just("get"), LEASES, st.lists(NAMES, max_size=4)),
    st.tuples(st.just("delete"), LEASES, st.lists(NAMES, max_size=4)),
    st.tuples(st.just("usage"), LEASES, st.sampled_from(["", "a", "x"])),
    st.tuples(st.just("revoke"), LEASES, st.none()),
    st.tuples(st.just("grant"), LEASES, st.none()),
)


class Model:
    """A reference payload store made of nested dicts. Leases never expire."""

    def __init__(self) -> None:
        self.leases: dict[int, dict[str, Any]] = {}

    def do(self, call: str, lease_id: int, given: Any) -> object:
        held = self.leases.get(lease_id)
        match call:
            case "grant":
                self.leases.setdefault(lease_id, {})
                return held is None
            case "put" | "revoke" if held is None:
                return LeaseNotFound
            case "put":
                self.leases[lease_id] |= given
            case "revoke":
                del self.leases[lease_id]
            case "get":
                return {name: held[name] for name in given if name in held} if held else {}
            case "delete":
                return sum(held.pop(name, None) is not None for name in given) if held else 0
            case "usage":
                sizes = [sum(map(len, parts)) for name, parts in (held or {}).items() if name.startswith(given)]
                return PayloadUsage(len(sizes), sum(sizes))
        return None


async def do(payloads: PayloadStore, call: str, lease_id: int, given: Any) -> object:
    try:
        match call:
            case "grant":
                missing = await payloads.keep_alive([lease_id]) == {lease_id: 0.0}
                if missing:
                    await payloads.grant(600, lease_id=lease_id)
                return missing
            case "revoke":
                return await payloads.revoke(lease_id)
            case "get":
                found = await payloads.get(lease_id, given)
                return {name: tuple(map(bytes, parts)) for name, parts in found.items()}
            case _:
                return await getattr(payloads, call)(lease_id, given)
    except LeaseNotFound:
        return LeaseNotFound


async def compare(payloads: PayloadStore, script: list[tuple[str, int, Any]]) -> None:
    model = Model()
    first = (await payloads.grant(600)).id >> 2  # unused IDs
    for call, lease, given_ in [("grant", 0, None), ("grant", 1, None), *script]:
        expected = model.do(call, first + lease, given_)
        assert await do(payloads, call, first + lease, given_) == expected, call


SCRIPTS = st.lists(STEP, max_size=25)


@given(script=SCRIPTS)
def test_in_process_stores_match_the_model(script: list[tuple[str, int, Any]]) -> None:
    for payloads in (MemoryPayloads(), CoordinatedPayloads(MemoryStore())):
        trio.run(compare, payloads, script, clock=trio.testing.MockClock(autojump_threshold=0))


@settings(max_examples=scaled(12, 60), deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(script=SCRIPTS)
def test_redis_matches_the_model(redis_server: RedisServer, script: list[tuple[str, int, Any]]) -> None:
    async def main() -> None:
        async with RedisPayloads(redis_server.url) as payloads:
            await compare(payloads, script)

    trio.run(main)
