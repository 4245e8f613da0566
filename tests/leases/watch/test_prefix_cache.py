"""Updating the prefix cache from listings and watch events."""

import attrs
from hypothesis import given, strategies as st

from leases import Batch, Change, Changed, KeyValue, Page, Removed
from leases._watch._prefix_cache import PrefixCache, PrefixDiff, PrefixListing


def item(key: str, revision: int, *, created: int | None = None, value: bytes = b"") -> KeyValue:
    created = revision if created is None else created
    return KeyValue(key, value, created, revision, 1 + revision - created)


def listing(revision: int, *items: KeyValue) -> PrefixListing:
    made = PrefixListing()
    assert made.add(Page(items, False, len(items), revision)) is None
    return made


def filled(revision: int, *items: KeyValue) -> PrefixCache:
    mirror = PrefixCache()
    assert mirror.replace(listing(revision, *items), "one") == PrefixDiff()
    return mirror


# -- lists


def test_all_pages_use_the_revision_of_the_first() -> None:
    made = PrefixListing()
    assert made.add(Page((item("a", 2), item("b", 3)), True, 3, 7)) == "b"
    assert made.add(Page((item("c", 4),), False, 3, 9)) is None
    assert (made.revision, set(made.items)) == (7, {"a", "b", "c"})


def test_listing_can_use_an_explicit_revision() -> None:
    made = PrefixListing(5)
    assert made.add(Page((), False, 0, 9)) is None
    assert made.revision == 5


def test_empty_page_always_ends_the_listing() -> None:
    assert PrefixListing().add(Page((), True, 4, 7)) is None


def test_initial_list_emits_no_changes() -> None:
    mirror = filled(7, item("a", 2))
    assert (mirror.revision, mirror.cluster, set(mirror.items)) == (7, "one", {"a"})


# -- batches


def test_changes_are_taken_in_order() -> None:
    mirror = filled(7, item("a", 2))
    changes = (Changed(item("b", 8)), Removed("a", 9), Changed(item("b", 9, created=8)))
    assert mirror.apply(Batch(changes, 9)) == changes
    assert mirror.items == {"b": item("b", 9, created=8)}
    assert mirror.revision == 9


def test_duplicate_events_are_skipped() -> None:
    mirror = filled(7, item("a", 7))
    batch = Batch((Changed(item("a", 6)), Removed("a", 7), Changed(item("b", 8))), 8)
    assert mirror.apply(batch) == (Changed(item("b", 8)),)
    assert mirror.apply(batch) == ()
    assert set(mirror.items) == {"a", "b"}
    assert mirror.apply(Batch((), 3)) == ()
    assert mirror.revision == 8


def test_removal_of_an_unknown_key_is_skipped() -> None:
    mirror = filled(7)
    assert mirror.apply(Batch((Removed("a", 8),), 8)) == ()
    assert mirror.revision == 8


# -- relisting


def test_difference_is_ordered_by_revision() -> None:
    mirror = filled(7, item("gone", 2), item("same", 3), item("old", 4))
    live = mirror.items
    difference = mirror.replace(listing(12, item("same", 3), item("old", 11, created=4), item("new", 9)), "one")
    assert difference == PrefixDiff(
        (Changed(item("new", 9)), Changed(item("old", 11, created=4)), Removed("gone", 12)), False
    )
    assert mirror.items is live
    assert set(live) == {"same", "old", "new"}
    assert mirror.revision == 12


def test_recreated_key_emits_a_removal_first() -> None:
    mirror = filled(7, item("a", 2))
    difference = mirror.replace(listing(12, item("a", 10)), "one")
    assert difference.changes == (Removed("a", 9), Changed(item("a", 10)))


def test_identical_list_emits_nothing() -> None:
    mirror = filled(7, item("a", 2))
    assert mirror.replace(listing(9, item("a", 2)), "one") == PrefixDiff()
    assert mirror.revision == 9


def test_cluster_change_resets_the_cache() -> None:
    mirror = filled(7, item("a", 2, value=b"x"))
    live = mirror.items
    assert mirror.replace(listing(7, item("a", 2, value=b"y")), "two") == PrefixDiff((), True)
    assert live == {"a": item("a", 2, value=b"y")}
    assert mirror.cluster == "two"


def test_data_loss_resets_the_cache() -> None:
    assert filled(7, item("a", 6)).replace(listing(5), "one").anew
    assert filled(7, item("a", 6)).replace(listing(9, item("a", 4)), "one").anew
    assert filled(7, item("a", 6)).replace(listing(9, item("a", 6, value=b"other")), "one").anew
    assert filled(7, item("a", 6)).replace(listing(9, item("a", 6)), "one", anew=True).anew
    assert not filled(7, item("a", 6)).replace(listing(9, item("a", 6)), "one").anew


# -- convergence

KEYS = st.sampled_from(["a", "b", "c"])
STEPS = st.lists(
    st.tuples(KEYS, st.sampled_from(["put", "put", "delete"]), st.sampled_from(["watch", "watch", "list", "miss"])),
    max_size=40,
)


@attrs.define
class Store:
    """A minimal model of etcd's key versioning."""

    revision: int = 1
    items: dict[str, KeyValue] = attrs.field(factory=dict[str, KeyValue])

    def write(self, key: str, how: str) -> Batch | None:
        was = self.items.get(key)
        if how == "delete" and was is None:
            return None
        self.revision += 1
        change: Change
        if how == "put":
            created = self.revision if was is None else was.create_revision
            version = 1 if was is None else was.version + 1
            now = KeyValue(key, b"%d" % self.revision, created, self.revision, version)
            self.items[key] = now
            change = Changed(now)
        else:
            del self.items[key]
            change = Removed(key, self.revision)
        return Batch((change,), self.revision)


@given(STEPS)
def test_replayed_changes_reproduce_the_state(steps: list[tuple[str, str, str]]) -> None:
    """With watched, missed or duplicated changes, replay reproduces the store and no key regresses."""
    store, mirror = Store(), PrefixCache()
    mirror.replace(listing(1), "one")
    replayed: dict[str, KeyValue] = {}
    last: dict[str, int] = {}
    missed: list[Batch] = []
    for key, how, seen in [*steps, ("a", "put", "list")]:
        batch = store.write(key, how)
        if batch is None:
            continue
        changes: tuple[Change, ...] = ()
        if seen == "list":
            changes = mirror.replace(listing(store.revision, *store.items.values()), "one").changes
            missed.clear()
        elif seen == "miss" or missed:  # after a gap, changes are unavailable until the next listing
            missed.append(batch)
            continue
        else:
            changes = (*mirror.apply(batch), *mirror.apply(batch))
        for change in changes:
            assert change.revision > last.get(change.key, 0)
            last[change.key] = change.revision
            if isinstance(change, Changed):
                replayed[change.key] = change.item
            else:
                del replayed[change.key]
        assert replayed == mirror.items == store.items
