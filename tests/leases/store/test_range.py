"""Store conformance: range reads, pagination, past revisions and compaction."""

from collections.abc import Iterable

import pytest
from hypothesis import HealthCheck, given, settings, strategies as st

from leases import NO_LEASE, Compacted, CoordinationStore, LeaseContractViolation, Page, Put, RevisionNotReached
from tests._scale import scaled
from tests.leases._backends import Backend

HIGHEST = "\U0010ffff"


async def fill(store: CoordinationStore, *keys: str) -> int:
    """Write each key with itself as the value, and return the revision."""
    puts = [Put(key, key.encode(), lease=NO_LEASE) for key in keys]
    return (await store.transact([], puts)).revision


async def compact(store: CoordinationStore) -> int:
    """Compact a possibly shared store to its current revision, and return that revision."""
    revision = await fill(store, "compacted")
    await store.compact(revision)
    return revision


def names(page: Page) -> list[str]:
    return [item.key for item in page.items]


async def walk(store: CoordinationStore, prefix: str, limit: int) -> list[str]:
    """All keys of a prefix, page by page, at the revision of the first page."""
    page = await store.range(prefix, limit=limit)
    found, revision = names(page), page.revision
    while page.more:
        page = await store.range(prefix, limit=limit, after=found[-1], revision=revision)
        assert len(page.items) <= limit
        assert page.revision == revision
        found += names(page)
    return found


async def test_no_match_returns_an_empty_page(store: CoordinationStore) -> None:
    revision = (await store.status()).revision
    page = await store.range("nothing/")
    assert (page.items, page.more, page.count) == ((), False, 0)
    assert page.revision >= revision


async def test_page_items_match_get(store: CoordinationStore) -> None:
    await fill(store, "a/2", "a/1", "a", "b")
    await store.put("a/1", b"again", lease=NO_LEASE)
    page = await store.range("a/")
    assert page.items == (await store.get("a/1"), await store.get("a/2"))
    assert (page.more, page.count) == (False, 2)
    assert page.revision >= page.items[0].mod_revision


@pytest.mark.system
async def test_keys_are_in_the_order_of_their_utf8(store: CoordinationStore) -> None:
    keys = ["\U00010000", "\uffff", "é", "z", "a/", "a", "a\0", "A", "a0", HIGHEST, "中"]
    await fill(store, *keys)
    found = names(await store.range(""))
    assert found == sorted(keys, key=str.encode)
    assert found != sorted(keys, key=lambda key: key.encode("utf-16-be"))


@pytest.mark.parametrize(
    "prefix", ["a", "a/", "a/é", "/", "\uffff", HIGHEST, HIGHEST * 2, f"a{HIGHEST}", f"é{HIGHEST * 2}", "\0", "~\x7f"],
    ids=ascii,
)  # fmt: skip
async def test_prefix_matches_exactly(store: CoordinationStore, prefix: str) -> None:
    inside = [prefix, prefix + "\0", prefix + "x", prefix + HIGHEST, prefix + HIGHEST * 2]
    outside = ["0", "b", "zz", "\uffee", "a" + "\U0010fffe" * 2, "é" + "\U0010fffe" * 2]
    await fill(store, *inside, *(key for key in outside if not key.startswith(prefix)))
    page = await store.range(prefix)
    assert names(page) == sorted(inside)
    assert page.count == await store.count(prefix) == len(inside)
    assert await store.delete_prefix(prefix) == len(inside)
    assert await store.delete_prefix(prefix) == 0
    assert await store.count(prefix) == 0
    assert set(names(await store.range(""))) == {key for key in outside if not key.startswith(prefix)}


async def test_the_empty_prefix_is_every_key_and_is_never_deleted(store: CoordinationStore) -> None:
    await fill(store, "\0", "a", HIGHEST * 3)
    assert names(await store.range("")) == ["\0", "a", HIGHEST * 3]
    assert await store.count("") == 3
    with pytest.raises(LeaseContractViolation, match="Invalid key"):
        await store.delete_prefix("")
    assert await store.count("") == 3


async def test_keys_only_leaves_the_values_out(store: CoordinationStore) -> None:
    await fill(store, "a", "b")
    await store.put("b", b"changed", lease=NO_LEASE)
    full, bare = await store.range(""), await store.range("", keys_only=True)
    assert [item.value for item in bare.items] == [b"", b""]
    for one, other in zip(full.items, bare.items, strict=True):
        assert (one.key, one.create_revision, one.mod_revision, one.version, one.lease) == (
            other.key,
            other.create_revision,
            other.mod_revision,
            other.version,
            other.lease,
        )


async def test_limit_truncates_and_sets_more(store: CoordinationStore) -> None:
    await fill(store, *"abcde")
    for limit, found, more in [(1, "a", True), (4, "abcd", True), (5, "abcde", False), (6, "abcde", False)]:
        page = await store.range("", limit=limit)
        assert ("".join(names(page)), page.more, page.count) == (found, more, 5)


async def test_range_after_returns_subsequent_keys(store: CoordinationStore) -> None:
    await fill(store, "a", "p/a", "p/a\0", "p/b", "p/c", "q")
    for after, found in [
        ("", ["p/a", "p/a\0", "p/b", "p/c"]),
        ("p/a", ["p/a\0", "p/b", "p/c"]),
        ("p/a\0", ["p/b", "p/c"]),
        ("p/aa", ["p/b", "p/c"]),  # the key need not exist
        ("p/c", []),
        ("a", ["p/a", "p/a\0", "p/b", "p/c"]),  # nor be under the prefix
        ("q", []),
        (HIGHEST, []),
    ]:
        page = await store.range("p/", after=after)
        assert (names(page), page.more) == (found, False), after
        assert page.count == 4, f"all keys of the prefix, also those up to {after!r}"


async def test_pages_share_a_snapshot(store: CoordinationStore) -> None:
    await fill(store, *"abcdef")
    first = await store.range("", limit=2)
    await fill(store, "aa", "cc", "g")
    await store.delete("d")
    changed = await store.put("e", b"changed", lease=NO_LEASE)
    second = await store.range("", limit=2, after="b", revision=first.revision)
    third = await store.range("", limit=2, after="d", revision=first.revision)
    assert [*names(first), *names(second), *names(third)] == list("abcdef")
    assert (first.more, second.more, third.more) == (True, True, False)
    assert {page.revision for page in (first, second, third)} == {first.revision}
    assert [page.count for page in (first, second, third)] == [6, 6, 6]
    assert third.items[0].value == b"e"
    now = await store.range("")
    assert names(now) == ["a", "aa", "b", "c", "cc", "e", "f", "g"]
    assert now.revision >= changed


async def test_a_key_as_it_was_at_a_revision(store: CoordinationStore) -> None:
    before = (await store.status()).revision
    first = await store.put("a", b"one", lease=NO_LEASE)
    second = await store.put("a", b"two", lease=NO_LEASE)
    await store.delete("a")
    last = await store.put("b", b"", lease=NO_LEASE)
    assert await store.get("a", revision=before) is None
    for revision, value in [(first, b"one"), (second, b"two")]:
        item = await store.get("a", revision=revision)
        assert item is not None
        assert (item.value, item.mod_revision, item.create_revision) == (value, revision, first)
    assert await store.get("a", revision=last) is None


async def test_reading_a_future_revision_is_rejected(store: CoordinationStore) -> None:
    future = (await store.status()).revision + 1_000_000
    for call in (
        lambda: store.get("a", revision=future),
        lambda: store.range("", revision=future),
        lambda: store.compact(future),
    ):
        with pytest.raises(RevisionNotReached) as caught:
            await call()
        assert caught.value.revision == future


async def test_compacted_revision_is_unreadable(store: CoordinationStore) -> None:
    first = await store.put("a", b"one", lease=NO_LEASE)
    second = await store.put("a", b"two", lease=NO_LEASE)
    last = await store.put("a", b"three", lease=NO_LEASE)
    await store.compact(second)
    for call in (
        lambda: store.get("a", revision=first),
        lambda: store.range("", revision=first),
        lambda: store.compact(first),
        lambda: store.compact(second),
    ):
        with pytest.raises(Compacted) as caught:
            await call()
        assert caught.value.oldest in (0, second)
    for revision, value in [(second, b"two"), (last, b"three"), (0, b"three")]:
        item = await store.get("a", revision=revision)
        assert item is not None
        assert item.value == value
    await store.compact(last)
    with pytest.raises(Compacted):
        await store.get("a", revision=second)


async def test_compaction_preserves_current_keys(store: CoordinationStore) -> None:
    revision = await fill(store, "a", "b", "gone")
    await store.delete("gone")
    await compact(store)
    assert names(await store.range("")) == ["a", "b", "compacted"]
    item = await store.get("a")
    assert item is not None
    assert (item.value, item.create_revision, item.version) == (b"a", revision, 1)


KEYS = st.text(st.sampled_from(["a", "b", "/", "\0", "é", "\uffff", "\U00010000", HIGHEST]), min_size=1, max_size=4)


def ordered(keys: Iterable[str], prefix: str) -> list[str]:
    return sorted((key for key in keys if key.startswith(prefix)), key=str.encode)


@settings(max_examples=scaled(4, 12), suppress_health_check=[HealthCheck.function_scoped_fixture, HealthCheck.too_slow])
@given(keys=st.sets(KEYS, max_size=30), prefix=st.one_of(st.just(""), KEYS), limit=st.integers(1, 7))
async def test_pages_cover_the_whole_prefix(backend: Backend, keys: set[str], prefix: str, limit: int) -> None:
    # Opened here, because Trio fixtures last for only one example.
    async with backend.open("example") as store:
        for key in names(await store.range("")):
            await store.delete(key)
        await fill(store, *keys)
        assert await walk(store, prefix, limit) == ordered(keys, prefix)
        if prefix:
            assert await store.delete_prefix(prefix) == len(ordered(keys, prefix))
            assert names(await store.range("")) == ordered(keys - set(ordered(keys, prefix)), "")
