"""A sans-I/O cache of the keys under a prefix, updated from listings and watch events."""

import attrs

from leases._store._values import Batch, Change, Changed, KeyValue, Page, Removed


@attrs.define
class PrefixListing:
    """The accumulated pages of a prefix, all at the first page's revision."""

    revision: int = 0
    items: dict[str, KeyValue] = attrs.field(factory=dict[str, "KeyValue"])

    def add(self, page: Page) -> str | None:
        """Add a page. Return the `after` key for the next page, or None if this was the last."""
        self.revision = self.revision or page.revision
        for item in page.items:
            self.items[item.key] = item
        return page.items[-1].key if page.more and page.items else None


@attrs.frozen
class PrefixDiff:
    """The changes found by relisting. With `anew`, the store was reset, so no changes can be computed."""

    changes: tuple[Change, ...] = ()
    anew: bool = False


@attrs.define
class PrefixCache:
    """The keys under a prefix at `revision` of `cluster`. `filled` is true after the initial list.

    `items` is unordered and always updated in place, because views reference it.
    """

    items: dict[str, KeyValue] = attrs.field(factory=dict[str, "KeyValue"])
    revision: int = 0
    cluster: str = ""
    filled: bool = False

    def apply(self, batch: Batch) -> tuple[Change, ...]:
        """Apply a batch and return its changes, skipping old revisions and deletions of unknown keys."""
        new: list[Change] = []
        for change in batch.changes:
            if change.revision <= self.revision:
                continue
            if isinstance(change, Changed):
                self.items[change.key] = change.item
            elif self.items.pop(change.key, None) is None:
                continue
            new.append(change)
        self.revision = max(self.revision, batch.revision)
        return tuple(new)

    def replace(self, listing: PrefixListing, cluster: str, *, anew: bool = False) -> PrefixDiff:
        """Replace the contents with `listing` and return the difference.

        A missing key is Removed at the listing's revision, and a recreated key just before its new creation revision.
        `anew` reports data loss, which is also inferred from a different cluster ID or a revision that went backward.
        """
        anew = self.filled and (anew or cluster != self.cluster or self._went_backward(listing))
        changes = () if anew or not self.filled else self._difference(listing)
        if changes:
            for change in changes:
                if isinstance(change, Changed):
                    self.items[change.key] = change.item
                else:
                    self.items.pop(change.key, None)
        elif anew or not self.filled:
            self.items.clear()
            self.items.update(listing.items)
        self.revision, self.cluster, self.filled = listing.revision, cluster, True
        return PrefixDiff(changes, anew)

    def has_missed(self, listing: PrefixListing) -> bool:
        """Return whether `listing` shows a write that the cache lacks, although it has passed that revision."""
        items = listing.items.values()
        return any(item.mod_revision <= self.revision and item != self.items.get(item.key) for item in items)

    def _went_backward(self, listing: PrefixListing) -> bool:
        if listing.revision < self.revision:
            return True
        for key, now in listing.items.items():
            was = self.items.get(key)
            if was is not None and now != was and now.mod_revision <= was.mod_revision:
                return True
        return False

    def _difference(self, listing: PrefixListing) -> tuple[Change, ...]:
        changes: list[Change] = []
        for key, now in listing.items.items():
            was = self.items.get(key)
            if was is not None and was.create_revision != now.create_revision:
                changes.append(Removed(key, now.create_revision - 1))
            if was is None or was.mod_revision != now.mod_revision:
                changes.append(Changed(now))
        changes.extend(Removed(key, listing.revision) for key in self.items if key not in listing.items)
        changes.sort(key=lambda change: change.revision)  # Stable, so a removal stays ahead of the recreation.
        return tuple(changes)
