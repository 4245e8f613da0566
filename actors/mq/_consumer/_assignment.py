"""The assignment of sub-channels to consumers.

Every consumer applies the same rule to the same member list, so no coordinator is needed. If their lists differ
briefly, compare-and-swap decides.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

import attrs

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence


@attrs.frozen
class Assignment:
    """One consumer's next steps: sub-channels to `claim` or `create`, and how many to release (`surplus`)."""

    claim: tuple[str, ...] = ()
    create: tuple[str, ...] = ()
    surplus: int = 0


def assign(member: str, consumers: Sequence[str], owners: Mapping[str, str | None], taken: int = 0) -> Assignment:
    """Return one consumer's assignment.

    `consumers` is in join order, `owners` maps each sub-channel to its owner or None, and `taken` is the highest
    sub-channel number in use. Shares differ by at most one. If there are too few sub-channels, each consumer without
    one creates one.
    """
    if member not in consumers:
        return Assignment()
    free = [sub for sub, owner in owners.items() if owner is None]
    has = Counter(owner for owner in owners.values() if owner is not None)
    wanted = max(len(owners), len(consumers))
    least, rest = divmod(wanted, len(consumers))
    # The remainder goes to those that already own the most, which minimizes handovers.
    ranked = sorted(consumers, key=lambda one: -has[one])
    quota = {one: least + (index < rest) for index, one in enumerate(ranked)}
    missing = [str(taken + index) for index in range(1, len(consumers) - len(owners) + 1)]
    for one in consumers:
        wants = quota[one] - has[one]
        claim, free = free[: max(0, wants)], free[max(0, wants) :]
        create, missing = (missing[:1], missing[1:]) if not has[one] and not claim else ([], missing)
        if one == member:
            return Assignment(tuple(claim), tuple(create), max(0, -wants))
    return Assignment()
