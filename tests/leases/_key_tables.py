"""Key tables, which document the content, lease and cleanup owner of every stored key.

Tests check actual writes against them.
"""

import re
from collections.abc import Sequence
from itertools import combinations, product
from typing import Final

import attrs

from leases import ArgumentRefused

OWN: Final = "own"
"""A lease granted for the object that writes the key."""

GIVEN: Final = "given"
"""A lease that the caller supplies and that can outlive the object."""

_PLACEHOLDER: Final = re.compile(r"\{[a-z_]+(\.\.\.)?\}")
_LEASE: Final = "{lease}"


@attrs.define(eq=False)
class KeyNotInTable(Exception):
    """A key matches no rule of a key table, or several. `layouts` lists the matches."""

    key: str
    layouts: tuple[str, ...]

    def __str__(self) -> str:
        if self.layouts:
            return f"Key {self.key!r} matches several layouts, which must not overlap: {self.layouts}"
        return f"Key {self.key!r} is not in the key table. Add a rule with its layout, lease and cleanup owner."


def _check_layout(layout: str) -> None:
    """Raise `ArgumentRefused` if `layout` is not a valid key pattern."""
    parts = layout.split("/")
    readable = all(_PLACEHOLDER.fullmatch(part) or (part and not {"{", "}"} & {*part}) for part in parts)
    if not readable or parts.count(_LEASE) > 1:
        raise ArgumentRefused("layout", f"{layout!r} must consist of words, {{placeholders}} and at most one {_LEASE}")


@attrs.frozen
class KeyRule:
    """The description of all keys that match one pattern.

    Attributes:
        layout: The pattern. `{name}` matches one slash-separated segment and `{name...}` one or more. `{lease}` matches
            the key's lease ID as 16 hexadecimal digits.
        holds: A description of the value.
        leases: The names of the leases that the key may be attached to.
        owner: The class that writes the key and deletes it on a clean close, or None if it only expires.
        loss: The consequence of deleting the key.
        operator: The call that others may use to delete it deliberately.
    """

    layout: str = attrs.field(validator=lambda _rule, _field, layout: _check_layout(layout))
    holds: str
    leases: tuple[str, ...]
    owner: str | None
    loss: str
    operator: str | None = None

    def lease_in(self, key: str) -> int | None:
        """Return the lease ID embedded in `key`, or None."""
        found = re.fullmatch(_layout_regex(self.layout), key)
        return int(found["lease"], 16) if found is not None and _LEASE in self.layout else None


@attrs.frozen
class KeyTable:
    """A set of non-overlapping key rules.

    `permanent` lists the patterns of keys that may have no lease; they can be narrower than the rules. All other keys
    must have one.

    Raises `KeyNotInTable`, with an example key, if two rules overlap. Raises `ArgumentRefused` if a rule has no lease
    and is not permanent, or if a permanent pattern has no rule.
    """

    rules: tuple[KeyRule, ...]
    permanent: tuple[str, ...] = ()

    def __attrs_post_init__(self) -> None:
        for one, other in combinations(self.rules, 2):
            key = _common_key(one.layout, other.layout)
            if key is not None:
                raise KeyNotInTable(key, (one.layout, other.layout))
        for layout in self.permanent:
            _check_layout(layout)
            if all(_common_key(layout, rule.layout) is None for rule in self.rules):
                raise ArgumentRefused("permanent", f"no rule matches {layout!r}")
        for rule in self.rules:
            if not rule.leases and all(_common_key(layout, rule.layout) is None for layout in self.permanent):
                raise ArgumentRefused("permanent", f"must include {rule.layout!r}, which has no lease")

    def find(self, key: str) -> KeyRule:
        """Return the rule that matches `key`. Raises `KeyNotInTable`."""
        for rule in self.rules:
            if re.fullmatch(_layout_regex(rule.layout), key):
                return rule
        raise KeyNotInTable(key, ())

    def may_stay(self, key: str) -> bool:
        """Return whether `key` may exist without a lease."""
        return any(re.fullmatch(_layout_regex(layout), key) for layout in self.permanent)

    def merged(self, other: KeyTable) -> KeyTable:
        """Return the union of both tables. Raises `KeyNotInTable` if they overlap."""
        return KeyTable((*self.rules, *other.rules), (*self.permanent, *other.permanent))

    def explain(self, key: str) -> str:
        """Describe a key's content, lease, owner and the effect of deleting it, in one line. Raises `KeyNotInTable`."""
        rule = self.find(key)
        leases = " or ".join((*rule.leases, *(["none (permanent)"] if self.may_stay(key) else [])))
        deleters = " or ".join(name for name in (rule.owner, rule.operator) if name) or "nobody"
        return f"{key}: {rule.holds}; lease: {leases}; deleted by: {deleters}; if it is deleted: {rule.loss}"


def _layout_regex(layout: str) -> str:
    """Convert a layout to a regular expression."""
    return "/".join(_segment_regex(part) for part in layout.split("/"))


def _segment_regex(part: str) -> str:
    if part == _LEASE:
        return "(?P<lease>[0-9a-f]{16})"
    if part.endswith("...}"):
        return "[^/]+(?:/[^/]+)*"
    return "[^/]+" if part.startswith("{") else re.escape(part)


def _common_key(one: str, other: str) -> str | None:
    """Return a key that matches both layouts, or None."""
    parts = _shared_parts(one.split("/"), other.split("/"))
    return None if parts is None else "/".join(parts)


def _shared_parts(one: Sequence[str], other: Sequence[str]) -> list[str] | None:
    if not one or not other:
        return None if one or other else []
    first = _shared_part(one[0], other[0])
    if first is None:
        return None
    for rests in product(_remainders(one), _remainders(other)):
        if rests != (one, other) and (found := _shared_parts(*rests)) is not None:
            return [first, *found]
    return None


def _remainders(parts: Sequence[str]) -> list[Sequence[str]]:
    """Return the patterns that can remain after matching one segment."""
    return [parts[1:], parts] if parts[0].endswith("...}") else [parts[1:]]


def _shared_part(one: str, other: str) -> str | None:
    for word, part in ((one, other), (other, one)):
        if not word.startswith("{"):
            return word if re.fullmatch(_segment_regex(part), word) else None
    return "0" * 16  # Matches every placeholder.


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
            loss="the member leaves the cluster and its `join` block is cancelled",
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
"""The keys that `leases` writes. Use `merged` to add the tables of other users of the store."""

PAYLOAD_KEYS: Final = KeyTable(
    rules=(
        KeyRule(
            "payloads/{lease}/{name...}",
            holds="a payload",
            leases=(GIVEN,),
            owner=None,
            operator="CoordinatedPayloads.delete",
            loss="readers find the payload missing",
        ),
        KeyRule(
            "payloads/{lease}",
            holds="nothing; writing it checks that the lease of payloads without one still exists",
            leases=(GIVEN,),
            owner=None,
            loss="nothing",
        ),
    ),
    permanent=("payloads/{lease}/{name...}",),
)
"""The keys that `CoordinatedPayloads` writes."""
