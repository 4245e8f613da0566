"""Mailbox limits and overflow policies."""

from __future__ import annotations

from collections.abc import Callable, Hashable
from datetime import timedelta
from typing import Any, Final, Literal, get_args

import attrs

from actors._errors import InvalidSetting
from lifecycle._util._callables import is_async
from lifecycle._util._durations import to_seconds
from lifecycle._util._validation import is_integer, is_number
lazy from lifecycle import Budget
lazy from lifecycle._util._queue_policies import Coalesce, DropStale

NamedPolicy = Literal["wait", "reject", "drop_newest", "drop_oldest"]
NAMED_POLICIES: Final[tuple[NamedPolicy, ...]] = get_args(NamedPolicy)


@attrs.frozen
class CoalescePolicy:
    """The policy in which a new message replaces the queued message with the same key."""

    key: Callable[[Any], Hashable]

    def __attrs_post_init__(self) -> None:
        key: object = self.key
        if not callable(key) or is_async(key):
            raise InvalidSetting(f"coalesce(key) requires a function of a message that is not async (got {key!r})")


@attrs.frozen
class DropStalePolicy:
    """The policy that drops messages queued for more than `age` seconds, and rejects new ones when full."""

    age: float

    def __attrs_post_init__(self) -> None:
        if not is_number(self.age) or self.age <= 0:
            raise InvalidSetting(f"drop_stale(age) must be a finite number of seconds above 0 (got {self.age!r})")


def coalesce(key: Callable[[Any], Hashable]) -> CoalescePolicy:
    """Return a mailbox policy that keeps only the newest queued message for each `key(message)`.

    If `key` raises or returns an unhashable value, the message replaces no other.
    """
    return CoalescePolicy(key)


def drop_stale(age: float | timedelta) -> DropStalePolicy:
    """Return a mailbox policy that drops messages queued for more than `age` seconds."""
    age = to_seconds(age)
    return DropStalePolicy(age)


Policy = NamedPolicy | CoalescePolicy | DropStalePolicy


@attrs.frozen
class Mailbox:
    """The capacity and overflow policy of an actor's mailbox.

    When the mailbox is full, `policy` applies:

    - `wait`: backpressure. `send` and `ask` block in FIFO order, and `tell` raises `MailboxFull`.
    - `reject`: all three raise `MailboxFull`.
    - `drop_newest`, `drop_oldest`: the incoming or the oldest message is dropped.
    - `coalesce(key)`: a message with a new key raises `MailboxFull`.
    - `drop_stale(age)`: raises `MailboxFull` unless a queued message has expired.

    Only `wait` blocks. A dropped ask raises `MessageDropped`, and a dropped tell becomes a dead letter. Invalid
    settings raise `InvalidSetting`.

    Without a budget, `wait` exceeds the limit for two kinds of senders that cannot wait: the hooks of a shutdown, and,
    at the default limit, a burst of broadcasts; see `Topic.publish`.

    Example::

        async def collect(inbox: Inbox[str], seen: list[str]) -> None:
            async for msg in inbox:
                seen.append(msg)

        seen: list[str] = []
        ref = await system.spawn(collect, seen, mailbox=Mailbox(limit=2, policy="drop_oldest"))
        for msg in ("a", "b", "c"):
            ref.tell(msg)
        await ref.drain()
        assert seen == ["b", "c"]
    """

    limit: int = 1000
    """The maximum number of queued messages, excluding control messages."""

    policy: Policy | Coalesce | DropStale = "wait"
    """The overflow policy. `lifecycle.coalesce` and `lifecycle.drop_stale` are converted to their mailbox equivalents.

    `lifecycle.drop_stale()` without an age uses the `max_age` of `budget`.
    """

    control_limit: int = 100
    """The maximum number of queued control messages. Exceeding it raises `MailboxFull` under every policy."""

    budget: Budget | None = None
    """A budget that is charged one permit, and `size(message)` bytes, for each accepted message.

    The permit is released when the message is processed, deferred with `later` or discarded. A stashed message keeps
    it. Control messages may use the control reserve. An exhausted budget triggers `policy`, like a full mailbox. Under
    `wait`, a message never overtakes others that are waiting for the same budget.
    """

    size: Callable[[Any], int] | None = None
    """A function that returns a message's size in bytes, for `budget`.

    The size counts as 0 if this is None or returns a negative number. It also does if this raises or returns anything
    but an `int`, which is logged as a warning.
    """

    def __attrs_post_init__(self) -> None:
        _check_limit("limit", self.limit)
        _check_limit("control_limit", self.control_limit)
        _check_budget(self.budget, self.size)
        if not isinstance(self.policy, (CoalescePolicy, DropStalePolicy)) and self.policy not in NAMED_POLICIES:
            object.__setattr__(self, "policy", _from_queue_policy(self.policy, self.budget))

    @property
    def policy_name(self) -> str:
        """The policy's name in counters and error messages."""
        if isinstance(self.policy, CoalescePolicy):
            return "coalesce"
        return self.policy if isinstance(self.policy, str) else "drop_stale"


def _from_queue_policy(policy: object, budget: Budget | None) -> CoalescePolicy | DropStalePolicy:
    """Convert a `lifecycle` queue policy, or raise `InvalidSetting` if it has no mailbox equivalent."""
    if isinstance(policy, Coalesce):
        return CoalescePolicy(policy.key)
    if isinstance(policy, DropStale):
        age = policy.age
        if age is None and budget is not None:
            age = budget.limits_in_force.max_age
        if age is None:
            raise InvalidSetting("drop_stale() requires an age, or a mailbox budget with max_age")
        return DropStalePolicy(age)
    names = ", ".join(NAMED_POLICIES)
    raise InvalidSetting(f"Mailbox policy must be one of {names}, coalesce(key) or drop_stale(age) (got {policy!r})")


def _check_limit(name: str, value: object) -> None:
    if not is_integer(value, 1):
        raise InvalidSetting(f"Mailbox {name} must be an integer of at least 1 (got {value!r})")


def _check_budget(budget: object, size: object) -> None:
    if budget is not None and not isinstance(budget, Budget):
        raise InvalidSetting(f"Mailbox budget must be a lifecycle.Budget (got {budget!r})")
    if size is not None and (budget is None or not callable(size) or is_async(size)):
        raise InvalidSetting("Mailbox size must be a synchronous function of a message, and requires a budget")
