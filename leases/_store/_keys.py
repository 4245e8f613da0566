"""The key table: of every key that is written, what it holds, which lease it is bound to, and who deletes it.

Tests hold what objects do against it; operators look up a key that they have met. Keys are made where they are written.
"""

from __future__ import annotations

import re
from itertools import combinations, product
from typing import TYPE_CHECKING, Final

import attrs

from leases._errors import ArgumentRefused, KeyNotInTable

if TYPE_CHECKING:
    from collections.abc import Sequence

OWN: Final = "own"
"""The lease that was granted for the object that writes the key."""

GIVEN: Final = "given"
"""The lease that the caller has given to the object that writes the key, and that lives on without it."""

_PLACEHOLDER: Final = re.compile(r"\{[a-z_]+(\.\.\.)?\}")
_LEASE: Final = "{lease}"


def _check_layout(layout: str) -> None:
    """Raises ArgumentRefused if it cannot be the layout of a key."""
    parts = layout.split("/")
    readable = all(_PLACEHOLDER.fullmatch(part) or (part and not {"{", "}"} & {*part}) for part in parts)
    if not readable or parts.count(_LEASE) > 1:
        raise ArgumentRefused("layout", f"{layout!r} must consist of words, {{placeholders}} and at most one {_LEASE}")


@attrs.frozen
class KeyRule:
    """What is settled about all keys of one layout.

    In a `layout`, `{name}` stands for one part of a key, between slashes, `{name...}` for one or more, whatever the
    word is; only `{lease}` is special: 16 hexadecimal digits, the id of the lease that the key is bound to.

    `leases` says by names which lease that is; of several names, the object's maker has chosen. `owner` is the class of
    the object that deletes the key at a normal close: the one that has written it, and no other. None: nobody does, the
    TTL does it. `operator` is the call by which somebody else may delete it on purpose. `loss` is what is lost then.
    """

    layout: str = attrs.field(validator=lambda _rule, _field, layout: _check_layout(layout))
    holds: str
    leases: tuple[str, ...]
    owner: str | None
    loss: str
    operator: str | None = None

    def lease_in(self, key: str) -> int | None:
        """The lease that a key of this layout names, or None if it names none."""
        found = re.fullmatch(_expression(self.layout), key)
        return int(found["lease"], 16) if found is not None and _LEASE in self.layout else None


@attrs.frozen
class KeyTable:
    """Rules for keys, one for each key.

    `permanent` is the list of the keys that may be bound to no lease, and so stay until somebody deletes them; by
    layouts, which may be narrower than those of the rules. What is not on it must have a lease.

    Raises KeyNotInTable if there can be a key with two rules, and names such a key; ArgumentRefused if a rule has
    neither a lease nor a place on the list, or the list has a layout without a rule.
    """

    rules: tuple[KeyRule, ...]
    permanent: tuple[str, ...] = ()

    def __attrs_post_init__(self) -> None:
        for one, other in combinations(self.rules, 2):
            key = _shared(one.layout, other.layout)
            if key is not None:
                raise KeyNotInTable(key, (one.layout, other.layout))
        for layout in self.permanent:
            _check_layout(layout)
            if all(_shared(layout, rule.layout) is None for rule in self.rules):
                raise ArgumentRefused("permanent", f"no rule matches {layout!r}")
        for rule in self.rules:
            if not rule.leases and all(_shared(layout, rule.layout) is None for layout in self.permanent):
                raise ArgumentRefused("permanent", f"must include {rule.layout!r}, which has no lease")

    def find(self, key: str) -> KeyRule:
        """The rule of a key. Raises KeyNotInTable."""
        for rule in self.rules:
            if re.fullmatch(_expression(rule.layout), key):
                return rule
        raise KeyNotInTable(key, ())

    def may_stay(self, key: str) -> bool:
        """Whether a key is on the list of those that may be bound to no lease."""
        return any(re.fullmatch(_expression(layout), key) for layout in self.permanent)

    def merged(self, other: KeyTable) -> KeyTable:
        """Both tables in one. Raises KeyNotInTable if there can be a key that is in both."""
        return KeyTable((*self.rules, *other.rules), (*self.permanent, *other.permanent))

    def explain(self, key: str) -> str:
        """A line for people: what a key holds, what it is bound to, who deletes it, and what is lost if it is deleted.
        Raises KeyNotInTable."""
        rule = self.find(key)
        leases = " or ".join((*rule.leases, *(["none (permanent)"] if self.may_stay(key) else [])))
        deleters = " or ".join(name for name in (rule.owner, rule.operator) if name) or "nobody"
        return f"{key}: {rule.holds}; lease: {leases}; deleted by: {deleters}; if it is deleted: {rule.loss}"


def _expression(layout: str) -> str:
    """The regular expression of a layout, or of a part of one."""
    return "/".join(_part(part) for part in layout.split("/"))


def _part(part: str) -> str:
    if part == _LEASE:
        return "(?P<lease>[0-9a-f]{16})"
    if part.endswith("...}"):
        return "[^/]+(?:/[^/]+)*"
    return "[^/]+" if part.startswith("{") else re.escape(part)


def _shared(one: str, other: str) -> str | None:
    """A key that has both layouts, or None if there can be none."""
    parts = _shared_parts(one.split("/"), other.split("/"))
    return None if parts is None else "/".join(parts)


def _shared_parts(one: Sequence[str], other: Sequence[str]) -> list[str] | None:
    if not one or not other:
        return None if one or other else []
    first = _shared_part(one[0], other[0])
    if first is None:
        return None
    for rests in product(_rests(one), _rests(other)):
        if rests != (one, other) and (found := _shared_parts(*rests)) is not None:
            return [first, *found]
    return None


def _rests(parts: Sequence[str]) -> list[Sequence[str]]:
    """What may follow when the first part has taken one of a key."""
    return [parts[1:], parts] if parts[0].endswith("...}") else [parts[1:]]


def _shared_part(one: str, other: str) -> str | None:
    for word, part in ((one, other), (other, one)):
        if not word.startswith("{"):
            return word if re.fullmatch(_part(part), word) else None
    return "0" * 16  # fits every placeholder


LEASE_KEYS: Final = KeyTable(
    rules=(
        KeyRule(
            "claims/{name...}/{lease}",
            holds="a wait queue entry for a claim, mutex or election, with its published value",
            leases=(OWN, GIVEN),
            owner="Claim",
            operator="Claim.unseat",
            loss="the contender loses its position; if it held the claim, the next waiter acquires it",
        ),
        KeyRule(
            "members/{cluster}/{name}/{lease}",
            holds="a cluster member's name, address, capabilities and metadata",
            leases=(OWN, GIVEN),
            owner="Membership",
            loss="the member leaves the cluster and its `join` block is canceled",
        ),
        KeyRule(
            "ids/{name...}",
            holds="the highest reserved ID",
            leases=(GIVEN,),
            owner=None,
            loss="IDs may be allocated twice",
        ),
    ),
    permanent=("ids/{name...}",),
)
"""The keys of this package. Whoever writes others on the same store has a table of its own, and merges the two."""
