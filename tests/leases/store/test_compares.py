"""Store conformance: transaction comparisons."""

import pytest

from leases import NO_LEASE, Compare, ComparedField, CoordinationStore, Relation


async def holds(store: CoordinationStore, *compares: Compare) -> bool:
    return (await store.transact(compares, [])).succeeded


@pytest.mark.parametrize("field", ["create_revision", "mod_revision", "version", "lease"])
async def test_every_number_is_compared_by_every_relation(store: CoordinationStore, field: ComparedField) -> None:
    lease = (await store.grant(1000)).id
    await store.put("a", b"", lease=lease)
    await store.put("a", b"", lease=lease)
    item = await store.get("a")
    assert item is not None
    number: int = getattr(item, field)
    assert number >= 2
    for operand, true in [(number, "="), (number - 1, "!= >"), (number + 1, "!= <")]:
        for relation in ("=", "!=", "<", ">"):
            expected = relation in true.split()
            assert await holds(store, Compare("a", field, relation, operand)) is expected, (relation, operand)
    await store.revoke(lease)


async def test_each_numeric_field_is_compared_separately(store: CoordinationStore) -> None:
    lease = (await store.grant(1000)).id
    await store.put("other", b"", lease=NO_LEASE)  # so that even in a new store no revision is 2
    created = await store.put("a", b"", lease=lease)
    modified = await store.put("a", b"", lease=lease)
    numbers: dict[ComparedField, int] = {
        "create_revision": created,
        "mod_revision": modified,
        "version": 2,
        "lease": lease,
    }
    for field in numbers:
        for other, number in numbers.items():
            assert await holds(store, Compare("a", field, "=", number)) is (field == other)
    await store.revoke(lease)


@pytest.mark.parametrize("field", ["create_revision", "mod_revision", "version", "lease"])
async def test_numeric_fields_of_a_missing_key_are_zero(store: CoordinationStore, field: ComparedField) -> None:
    assert await holds(store, Compare("a", field, "=", 0))
    assert await holds(store, Compare("a", field, "<", 1))
    assert await holds(store, Compare("a", field, "!=", 1))
    assert not await holds(store, Compare("a", field, "!=", 0))
    assert not await holds(store, Compare("a", field, ">", 0))


@pytest.mark.parametrize(
    ("relation", "operands"),
    [("=", [b"m\x80"]), ("!=", [b"", b"m", b"m\x7f", b"m\x80\0", b"z"]),
     ("<", [b"m\x80\0", b"m\x81", b"n", b"\xff"]), (">", [b"", b"m", b"m\x7f", b"a\xff"])],
)  # fmt: skip
async def test_values_are_compared_as_bytes(
    store: CoordinationStore, relation: Relation, operands: list[bytes]
) -> None:
    await store.put("a", b"m\x80", lease=NO_LEASE)
    everything = {b"", b"m", b"m\x7f", b"m\x80", b"m\x80\0", b"m\x81", b"n", b"z", b"\xff", b"a\xff"}
    if relation == "!=":
        operands = [*everything - {b"m\x80"}]
    for operand in operands:
        assert await holds(store, Compare("a", "value", relation, operand)), operand
    if relation == "=":
        for operand in everything - {b"m\x80"}:
            assert not await holds(store, Compare("a", "value", "=", operand)), operand


async def test_an_empty_value_is_a_value(store: CoordinationStore) -> None:
    await store.put("a", b"", lease=NO_LEASE)
    assert await holds(store, Compare.value_is("a", b""))
    assert not await holds(store, Compare("a", "value", "!=", b""))
    assert await holds(store, Compare("a", "value", "<", b"\0"))


@pytest.mark.parametrize("relation", ["=", "!=", "<", ">"])
@pytest.mark.parametrize("operand", [b"", b"x"])
async def test_value_compares_on_a_missing_key_fail(
    store: CoordinationStore, relation: Relation, operand: bytes
) -> None:
    assert not await holds(store, Compare("a", "value", relation, operand))


async def test_compare_convenience_constructors(store: CoordinationStore) -> None:
    assert await holds(store, Compare.absent("a"), Compare.unmodified("a", 0), Compare.leased_by("a", NO_LEASE))
    assert not await holds(store, Compare.present("a"))
    lease = (await store.grant(1000)).id
    created = await store.put("a", b"one", lease=lease)
    modified = await store.put("a", b"two", lease=lease)
    for compare, expected in [
        (Compare.absent("a"), False),
        (Compare.present("a"), True),
        (Compare.created_at("a", created), True),
        (Compare.created_at("a", modified), False),
        (Compare.unmodified("a", modified), True),
        (Compare.unmodified("a", created), False),
        (Compare.unmodified("a", 0), False),
        (Compare.version_is("a", 2), True),
        (Compare.version_is("a", 1), False),
        (Compare.value_is("a", b"two"), True),
        (Compare.value_is("a", b"one"), False),
        (Compare.leased_by("a", lease), True),
        (Compare.leased_by("a", NO_LEASE), False),
    ]:
        assert await holds(store, compare) is expected, compare
    await store.revoke(lease)


async def test_all_compares_must_hold(store: CoordinationStore) -> None:
    await store.put("a", b"", lease=NO_LEASE)
    right, wrong = Compare.present("a"), Compare.present("b")
    assert await holds(store)
    assert await holds(store, right, right)
    assert not await holds(store, right, wrong)
    assert not await holds(store, wrong, right)
