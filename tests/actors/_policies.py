"""Every overflow policy of a mailbox, so that a new one is tested wherever the others are."""

from typing import get_args

from actors import coalesce, drop_stale
from actors._mailbox._settings import NAMED_POLICIES, CoalescePolicy, DropStalePolicy, Policy

LOSSLESS = ("wait", "reject")


def policies(key=id, age=1000, *, without=()):
    """Return the policies by name, with these arguments for `coalesce` and `drop_stale`."""
    made = {CoalescePolicy: ("coalesce", coalesce(key)), DropStalePolicy: ("drop_stale", drop_stale(age))}
    found = {name: name for name in NAMED_POLICIES} | dict(made[cls] for cls in get_args(Policy)[1:])
    return {name: policy for name, policy in found.items() if name not in without}
