"""Who reads which sub-channel. Every consumer decides by itself, by the same rule on the same roster, so that no two
want the same; where their rosters differ for a reader, the store lets one of them have it."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

import attrs

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence


@attrs.frozen
class Assignment:
    """What a consumer is to do: `claim` sub-channels that have no owner, `create` new ones of these names, and give up
    so many (`surplus`) of its own, so that others get theirs."""

    claim: tuple[str, ...] = ()
    create: tuple[str, ...] = ()
    surplus: int = 0


def assign(member: str, consumers: Sequence[str], owners: Mapping[str, str | None], taken: int = 0) -> Assignment:
    """The share of one consumer.

    `consumers` are all, in the order in which they came; `owners` are the sub-channels in their order, each with its
    owner or None; `taken` is the highest number that a sub-channel ever had as its name. Each consumer gets as many as
    any other, or one more; if there are fewer sub-channels than consumers, those without one make one of their own.
    """
    if member not in consumers:
        return Assignment()
    free = [sub for sub, owner in owners.items() if owner is None]
    has = Counter(owner for owner in owners.values() if owner is not None)
    wanted = max(len(owners), len(consumers))
    least, rest = divmod(wanted, len(consumers))
    # Those that have most get the odd ones, so that nothing moves without need.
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
