"""Limits and timeouts of entities."""

import attrs

from actors._errors import InvalidSetting
from lifecycle._util._durations import to_seconds
from lifecycle._util._validation import describe_number, is_integer, is_number

from ._partition_map import DEFAULT_PARTITIONS, MAX_PARTITIONS


@attrs.frozen(kw_only=True)
class EntitySettings:
    """Settings for `open_entities`. Durations are seconds or `timedelta`. Raises `InvalidSetting`."""

    partitions: int = DEFAULT_PARTITIONS
    """The number of partitions per entity type, up to 1024. It is fixed when the store is created."""

    max_active: int = 10_000
    """Maximum entities in this process's memory. The least recently used idle one is passivated to make space.

    Choose it to fit the keys that are in regular use. If it is too low, you pay for loading entities again, which costs
    as much as several turns. If it is very high, garbage collection blocks the event loop for longer. When no entity is
    idle, a request for another key waits for room, unless it comes from a handler.
    """

    idle_timeout: float = attrs.field(default=300.0, converter=to_seconds)
    """The time without a message after which an entity is passivated."""

    max_queued: int = 10_000
    """Maximum requests in flight for one key. The limit for all keys together is ten times as high."""

    timeout: float = attrs.field(default=30.0, converter=to_seconds)
    """The default timeout of a request, including retries. It also limits turns that have no waiting caller."""

    request_window: float = attrs.field(default=86_400.0, converter=to_seconds)
    """How long a request ID and its reply are remembered."""

    max_attempts: int = 20
    """Starts of a reminder or outbox message before it becomes a dead letter. The default takes about 8 hours.

    The first retry comes after one second, and the delay grows to one hour.
    A message whose process dies or loses its partition during the handler gets at least three."""

    def __attrs_post_init__(self) -> None:
        for name in ("partitions", "max_active", "max_queued", "max_attempts"):
            value, maximum = getattr(self, name), MAX_PARTITIONS if name == "partitions" else 10**9
            if not is_integer(value, 1, maximum):
                raise InvalidSetting(f"{name} must be an integer from 1 to {maximum} (got {describe_number(value)})")
        for name in ("idle_timeout", "timeout", "request_window"):
            value = getattr(self, name)
            if not is_number(value, 0.001, 10**9):
                raise InvalidSetting(f"{name} must be from 0.001 to 1e9 seconds (got {describe_number(value)})")
