"""What a prefix holds, as its list and the changes after it tell: pages and batches in, changes out."""

from __future__ import annotations

from typing import TYPE_CHECKING

import attrs

from leases._store._values import Changed, Removed

if TYPE_CHECKING:
    from leases._store._values import Batch, Change, KeyValue, Page


@attrs.define
class Listing:
    """A list in the making: all pages of a prefix, at the revision of the first one."""

    revision: int = 0
    items: dict[str, KeyValue] = attrs.field(factory=dict[str, "KeyValue"])

    def add(self, page: Page) -> str | None:
        """Take the next page. The key after which the page that follows begins, or None if this was the last."""
        self.revision = self.revision or page.revision
        for item in page.items:
            self.items[item.key] = item
        return page.items[-1].key if page.more and page.items else None


@attrs.frozen
class Difference:
    """What a new list changed. With `anew`, revisions from before it cannot be compared with those after it, since the
    store was made anew or has lost data: then there are no changes to tell, only what is."""

    changes: tuple[Change, ...] = ()
    anew: bool = False


@attrs.define
class PrefixCache:
    """What a prefix held at `revision` in the store `cluster`. `filled` once the first list is in.

    `items` is one dictionary for the life of the mirror; it is in no order.
    """

    items: dict[str, KeyValue] = attrs.field(factory=dict[str, "KeyValue"])
    revision: int = 0
    cluster: str = ""
    filled: bool = False

    def apply(self, batch: Batch) -> tuple[Change, ...]:
        """Take changes that follow. What is not after `revision`, and a removal of what is not there, is left out."""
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

    def replace(self, listing: Listing, cluster: str, *, anew: bool = False) -> Difference:
        """Take a list in place of all that was known, and tell the difference.

        A key that is gone is Removed at the revision of the list. One that went and came again is Removed just before
        it was created, since then it was not there. `anew` says that the store has lost data; it is found out here if
        the cluster is another one, or a key is older than it was.
        """
        anew = self.filled and (anew or cluster != self.cluster or self._goes_back(listing))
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
        return Difference(changes, anew)

    def _goes_back(self, listing: Listing) -> bool:
        if listing.revision < self.revision:
            return True
        for key, now in listing.items.items():
            was = self.items.get(key)
            if was is not None and now != was and now.mod_revision <= was.mod_revision:
                return True
        return False

    def _difference(self, listing: Listing) -> tuple[Change, ...]:
        changes: list[Change] = []
        for key, now in listing.items.items():
            was = self.items.get(key)
            if was is not None and was.create_revision != now.create_revision:
                changes.append(Removed(key, now.create_revision - 1))
            if was is None or was.mod_revision != now.mod_revision:
                changes.append(Changed(now))
        changes.extend(Removed(key, listing.revision) for key in self.items if key not in listing.items)
        changes.sort(key=lambda change: change.revision)  # stable: the removal of a key stays before its return
        return tuple(changes)
