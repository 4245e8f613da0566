"""Conformance tests for all payload stores."""

from array import array
from random import Random

import pytest
import trio

from actors.testing import eventually
from leases import (
    ArgumentRefused,
    LeaseContractViolation,
    LeaseExists,
    LeaseNotFound,
    PayloadStore,
    PayloadUsage,
    StoreClosed,
    ValueRefused,
    ValueTooLarge,
)
from leases.payload import Parts
from tests._scale import scaled

from ._backends import Backend

LATE = 20.0  # allowed expiry delay of a real store, in seconds


def plain(found: dict[str, Parts]) -> dict[str, tuple[bytes, ...]]:
    return {name: tuple(map(bytes, parts)) for name, parts in found.items()}


async def lease(payloads: PayloadStore) -> int:
    return (await payloads.grant(60)).id


# -- values

SHAPES: dict[str, Parts] = {
    "one": (b"content",),
    "several": (b"head", b"\x00\xff\r\n", b"tail"),
    "an empty one": (b"",),
    "empty ones": (b"", b"a", b"", b""),
    "none": (),
    "a thousand": tuple(bytes([number % 256]) * (number % 7) for number in range(1000)),
}


@pytest.mark.parametrize("parts", SHAPES.values(), ids=SHAPES)
async def test_parts_round_trip(payloads: PayloadStore, parts: Parts) -> None:
    lease_id = await lease(payloads)
    await payloads.put(lease_id, {"value": parts})
    assert plain(await payloads.get(lease_id, ["value"])) == {"value": parts}


async def test_other_buffers_are_copied_and_come_back_read_only(payloads: PayloadStore) -> None:
    lease_id = await lease(payloads)
    changing = bytearray(b"before")
    scattered = memoryview(b"a-b-c-")[::2]
    numbers = memoryview(array("d", [1.5, 2.5]))
    await payloads.put(lease_id, {"value": (memoryview(changing), scattered, numbers, memoryview(array("d")))})
    changing[:] = b"after!"
    (parts,) = (await payloads.get(lease_id, ["value"])).values()
    assert [bytes(part) for part in parts] == [b"before", b"abc", numbers.tobytes(), b""]
    assert all(memoryview(part).readonly for part in parts)


async def test_a_large_value_between_small_parts(payloads: PayloadStore, payload_backend: Backend) -> None:
    lease_id = await lease(payloads)
    parts = (b"head", Random(1).randbytes(payload_backend.large), b"", b"tail")
    await payloads.put(lease_id, {"large": parts, "small": (b"1",)})
    assert plain(await payloads.get(lease_id, ["small", "large"])) == {"large": parts, "small": (b"1",)}
    assert await payloads.usage(lease_id) == PayloadUsage(2, payload_backend.large + 9)
    await payloads.put(lease_id, {"large": (b"small now",)})
    assert plain(await payloads.get(lease_id, ["large"])) == {"large": (b"small now",)}
    assert await payloads.usage(lease_id) == PayloadUsage(2, 10)


async def test_put_again_replaces(payloads: PayloadStore) -> None:
    lease_id = await lease(payloads)
    await payloads.put(lease_id, {"value": (b"old", b"parts")})
    await payloads.put(lease_id, {"value": (b"new",)})
    assert plain(await payloads.get(lease_id, ["value"])) == {"value": (b"new",)}
    assert await payloads.usage(lease_id) == PayloadUsage(1, 3)


async def test_missing_values_are_omitted(payloads: PayloadStore) -> None:
    lease_id = await lease(payloads)
    await payloads.put(lease_id, {"there": (b"1",)})
    assert plain(await payloads.get(lease_id, ["there", "not", "there"])) == {"there": (b"1",)}
    assert await payloads.get(lease_id, []) == {}
    assert await payloads.get(lease_id + 1, ["there"]) == {}
    assert list(await payloads.names(lease_id + 1)) == []


async def test_delete_returns_the_count(payloads: PayloadStore) -> None:
    lease_id = await lease(payloads)
    await payloads.put(lease_id, dict.fromkeys("abc", (b"1",)))
    assert await payloads.delete(lease_id, ["a", "b", "a", "x"]) == 2
    assert await payloads.delete(lease_id, ["a", "b"]) == 0
    assert await payloads.delete(lease_id, []) == 0
    assert await payloads.delete(lease_id + 1, ["c"]) == 0
    assert list(await payloads.names(lease_id)) == ["c"]


async def test_usage_and_names_by_prefix(payloads: PayloadStore) -> None:
    lease_id, other = await lease(payloads), await lease(payloads)
    await payloads.put(lease_id, {"a/1": (b"12", b"3"), "a/2": (b"",), "b/1": (b"12345",)})
    await payloads.put(other, {"a/3": (b"1",)})
    assert await payloads.usage(lease_id) == PayloadUsage(3, 8)
    assert await payloads.usage(lease_id, "a/") == PayloadUsage(2, 3)
    assert await payloads.usage(lease_id, "c") == PayloadUsage(0, 0)
    assert sorted(await payloads.names(lease_id, "a")) == ["a/1", "a/2"]
    assert sorted(await payloads.names(lease_id)) == ["a/1", "a/2", "b/1"]


async def test_many_values_at_once(payloads: PayloadStore) -> None:
    lease_id = await lease(payloads)
    values: dict[str, Parts] = {f"v/{number}": (b"%d" % number,) for number in range(1500)}
    await payloads.put(lease_id, values)
    assert plain(await payloads.get(lease_id, list(values))) == values
    assert (await payloads.usage(lease_id)).count == 1500
    assert await payloads.delete(lease_id, list(values)) == 1500


# -- names


async def test_names_may_be_any_text(payloads: PayloadStore) -> None:
    lease_id = await lease(payloads)
    names = [
        "a/b//c",
        "/",
        "ü€😀",
        "with space",
        "ttl",
        "+a",
        "=a",
        ".a",
        "a\nb",
        "*[a]?",
        "a" * payloads.limits.max_key,
    ]
    await payloads.put(lease_id, {name: (name.encode(),) for name in names})
    assert plain(await payloads.get(lease_id, names)) == {name: (name.encode(),) for name in names}
    assert sorted(await payloads.names(lease_id)) == sorted(names)
    assert await payloads.delete(lease_id, names) == len(names)


@pytest.mark.parametrize("name", ["", "\ud800", 5, "long"])
async def test_invalid_name_is_rejected(payloads: PayloadStore, name: str) -> None:
    lease_id = await lease(payloads)
    refused = "ü" * (payloads.limits.max_key // 2 + 1) if name == "long" else name
    with pytest.raises(LeaseContractViolation, match="Invalid key"):
        await payloads.put(lease_id, {"good": (b"1",), refused: (b"1",)})
    with pytest.raises(LeaseContractViolation, match="Invalid key"):
        await payloads.get(lease_id, [refused])
    with pytest.raises(LeaseContractViolation, match="Invalid key"):
        await payloads.delete(lease_id, [refused])
    assert (await payloads.usage(lease_id)).count == 0


async def test_invalid_prefix_is_rejected(payloads: PayloadStore) -> None:
    lease_id = await lease(payloads)
    for prefix in ("\ud800", "a" * (payloads.limits.max_key + 1)):
        with pytest.raises(LeaseContractViolation, match="Invalid key"):
            await payloads.names(lease_id, prefix)
        with pytest.raises(LeaseContractViolation, match="Invalid key"):
            await payloads.usage(lease_id, prefix)


async def test_bare_string_is_rejected_as_names(payloads: PayloadStore) -> None:
    lease_id = await lease(payloads)
    await payloads.put(lease_id, {"a": (b"1",)})
    with pytest.raises(ArgumentRefused):
        await payloads.delete(lease_id, "a")
    with pytest.raises(ArgumentRefused):
        await payloads.get(lease_id, "a")
    assert (await payloads.usage(lease_id)).count == 1


async def test_invalid_value_is_rejected_before_any_write(payloads: PayloadStore) -> None:
    lease_id = await lease(payloads)
    for bad, expected in ((b"bytes", ArgumentRefused), ([b"1"], ArgumentRefused), (("text",), ValueRefused)):
        with pytest.raises(expected):
            await payloads.put(lease_id, {"good": (b"1",), "bad": bad})  # type: ignore[dict-item]
    assert (await payloads.usage(lease_id)).count == 0


async def test_a_value_over_the_limit_is_refused_before_anything_is_stored(payloads: PayloadStore) -> None:
    lease_id = await lease(payloads)
    half = bytes(payloads.limits.max_value // 2)
    with pytest.raises(ValueTooLarge) as caught:
        await payloads.put(lease_id, {"good": (b"1",), "bad": (half, half, b"1")})
    assert caught.value.key == "bad"
    assert (await payloads.usage(lease_id)).count == 0


# -- leases


async def test_values_expire_with_their_lease(payloads: PayloadStore, payload_backend: Backend) -> None:
    short, long = (await payloads.grant(payload_backend.ttl)).id, await lease(payloads)
    await payloads.put(short, {"a": (b"1",), "large": (bytes(100_000),)})
    await payloads.put(long, {"a": (b"2",)})

    async def gone() -> bool:
        return not await payloads.get(short, ["a"])

    await eventually(gone, within=LATE, poll=0.1)
    assert await payloads.usage(short) == PayloadUsage(0, 0)
    with pytest.raises(LeaseNotFound):
        await payloads.time_to_live(short)
    assert await payloads.keep_alive([short, long]) == {short: 0.0, long: 60.0}
    assert plain(await payloads.get(long, ["a"])) == {"a": (b"2",)}


async def test_put_does_not_recreate_an_expired_lease(payloads: PayloadStore) -> None:
    lease_id = await lease(payloads)
    await payloads.put(lease_id, {"a": (b"1",)})
    await payloads.revoke(lease_id)
    for values in ({"a": (b"2",)}, {}):
        with pytest.raises(LeaseNotFound) as caught:
            await payloads.put(lease_id, values)
        assert caught.value.lease_id == lease_id
    assert await payloads.get(lease_id, ["a"]) == {}
    assert await payloads.keep_alive([lease_id]) == {lease_id: 0.0}
    with pytest.raises(LeaseNotFound):
        await payloads.revoke(lease_id)
    assert (await payloads.grant(60, lease_id=lease_id)).id == lease_id  # the ID is free again
    assert await payloads.get(lease_id, ["a"]) == {}


async def test_a_renewed_lease_lives_on(payloads: PayloadStore, payload_backend: Backend) -> None:
    lease_id = (await payloads.grant(payload_backend.ttl)).id
    await payloads.put(lease_id, {"a": (b"1",)})
    for _ in range(scaled(5, 8)):
        await trio.sleep(payload_backend.ttl / 4)
        assert await payloads.keep_alive([lease_id]) == {lease_id: float(payload_backend.ttl)}
    assert plain(await payloads.get(lease_id, ["a"])) == {"a": (b"1",)}
    assert 0 <= (await payloads.time_to_live(lease_id)).remaining <= payload_backend.ttl


async def test_ids_of_leases(payloads: PayloadStore) -> None:
    one, other = await lease(payloads), await lease(payloads)
    assert one != other
    with pytest.raises(LeaseExists):
        await payloads.grant(60, lease_id=one)
    with pytest.raises(LeaseContractViolation, match="Invalid TTL"):
        await payloads.grant(0)
    for bad in (0, -1, 2**63, True, "1"):
        with pytest.raises(ArgumentRefused):
            await payloads.put(bad, {"a": (b"1",)})  # type: ignore[arg-type]
        with pytest.raises(ArgumentRefused):
            await payloads.get(bad, ["a"])  # type: ignore[arg-type]
    assert await payloads.keep_alive([]) == {}
    info = await payloads.time_to_live(one)
    assert (info.id, info.ttl) == (one, 60)


# -- concurrency


async def test_two_clients_see_the_same_payloads(payload_backend: Backend) -> None:
    async with payload_backend.open() as one, payload_backend.open() as other:
        assert one.uid == other.uid
        lease_id = await lease(one)
        await one.put(lease_id, {"a": (b"1",)})
        assert plain(await other.get(lease_id, ["a"])) == {"a": (b"1",)}
        assert await other.delete(lease_id, ["a"]) == 1
        assert await one.get(lease_id, ["a"]) == {}


async def test_concurrent_payload_operations(payloads: PayloadStore) -> None:
    lease_id = await lease(payloads)

    async def work(number: int) -> None:
        for size in (0, 10, 70_000):
            name, content = f"{number}/{size}", bytes([number]) * size
            await payloads.put(lease_id, {name: (content,)})
            assert plain(await payloads.get(lease_id, [name])) == {name: (content,)}
            assert await payloads.delete(lease_id, [name]) == 1

    async with trio.open_nursery() as nursery:
        for number in range(40):
            nursery.start_soon(work, number)
    assert await payloads.usage(lease_id) == PayloadUsage(0, 0)


async def test_cancellation_never_mixes_up_replies(payloads: PayloadStore) -> None:
    lease_id, random = await lease(payloads), Random(5)
    contents = {f"v{number}": (bytes([number]) * (1 + 900 * number),) for number in range(100)}
    await payloads.put(lease_id, contents)
    cancelled, rounds = 0, scaled(20, 100)

    async def work(seed: int) -> None:
        nonlocal cancelled
        mine = Random(seed)
        for _ in range(rounds):
            name = f"v{mine.randrange(100)}"
            with trio.CancelScope() as scope:
                if mine.random() < 0.5:
                    nursery.start_soon(cancel_soon, scope, mine.random())
                assert plain(await payloads.get(lease_id, [name])) == {name: contents[name]}
                assert await payloads.keep_alive([lease_id]) == {lease_id: 60.0}
            cancelled += scope.cancelled_caught

    async def cancel_soon(scope: trio.CancelScope, share: float) -> None:
        await trio.sleep(0.002 * share if random.random() < 0.7 else 0)
        scope.cancel()

    async with trio.open_nursery() as nursery:
        for seed in range(12):
            nursery.start_soon(work, seed)
    assert cancelled >= rounds / 2
    assert plain(await payloads.get(lease_id, list(contents))) == contents


async def test_a_call_in_a_cancelled_scope_does_nothing(payloads: PayloadStore) -> None:
    lease_id = await lease(payloads)
    with trio.CancelScope() as scope:
        scope.cancel()
        await payloads.put(lease_id, {"a": (b"1",)})
    assert scope.cancelled_caught
    assert await payloads.get(lease_id, ["a"]) == {}


async def test_closed_store_raises_store_closed(payload_backend: Backend) -> None:
    async with payload_backend.open() as payloads:
        lease_id = await lease(payloads)
        await payloads.aclose()
        await payloads.aclose()
        with pytest.raises(StoreClosed):
            await payloads.get(lease_id, ["a"])
        with pytest.raises(StoreClosed):
            await payloads.grant(60)


async def test_a_lease_with_the_maximum_ttl_can_be_renewed_and_granted_again(payloads: PayloadStore) -> None:
    ttl, lease_id = payloads.limits.max_ttl, 0
    for _ in range(2):
        lease_id = (await payloads.grant(ttl, lease_id=lease_id)).id
        assert await payloads.get(lease_id, ["a"]) == {}
        await payloads.put(lease_id, {"a": (b"1",)})
        assert await payloads.keep_alive([lease_id]) == {lease_id: ttl}
        assert (await payloads.time_to_live(lease_id)).remaining == pytest.approx(ttl, abs=60)
        assert await payloads.get(lease_id, ["a"]) == {"a": (b"1",)}
        await payloads.revoke(lease_id)


async def test_a_lease_granted_again_does_not_inherit_the_old_expiry(
    payloads: PayloadStore, payload_backend: Backend
) -> None:
    revoked, expired = [(await payloads.grant(payload_backend.ttl)).id for _ in range(2)]
    await payloads.put(expired, {"old": (b"1",)})
    await payloads.revoke(revoked)
    await payloads.grant(payloads.limits.max_ttl, lease_id=revoked)

    async def has_expired() -> bool:
        return not await payloads.names(expired)

    await eventually(has_expired, within=20, poll=0.1)
    await payloads.grant(payloads.limits.max_ttl, lease_id=expired)
    for lease_id in (revoked, expired):
        await payloads.put(lease_id, {"new": (b"2",)})
        assert list(await payloads.names(lease_id)) == ["new"]
        await payloads.revoke(lease_id)
