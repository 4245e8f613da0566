"""Service lifecycle settings."""

from collections.abc import Iterator

import attrs

from lifecycle._errors import ConfigInvalid
from lifecycle._util._durations import to_optional_seconds, to_seconds
from lifecycle._util._validation import describe_number, is_number

MIN_STALE, MAX_STALE = 2.0, 300.0
MIN_SHUTDOWN, MAX_SHUTDOWN = 1.0, 300.0


@attrs.frozen
class ServiceSettings:
    """The timeouts of a `ServiceLifecycle`. Raises `ConfigInvalid`, listing every problem."""

    stale_after: float = attrs.field(default=30.0, converter=to_seconds)
    """Seconds without progress before liveness fails, from 2 to 300.

    The heartbeat records progress every second, so this detects a blocked event loop.
    """

    shutdown_within: float | None = attrs.field(default=None, converter=to_optional_seconds)
    """The timeout for shutdowns requested through the service, from 1 to 300 seconds. Defaults to the runtime's."""

    def __attrs_post_init__(self) -> None:
        mistakes = tuple(_validation_errors(self))
        if mistakes:
            raise ConfigInvalid(mistakes)


def _validation_errors(settings: ServiceSettings) -> Iterator[str]:
    limits = (("stale_after", MIN_STALE, MAX_STALE), ("shutdown_within", MIN_SHUTDOWN, MAX_SHUTDOWN))
    for name, minimum, maximum in limits:
        value: object = getattr(settings, name)
        if value is None and name == "shutdown_within":
            continue
        if not is_number(value, minimum, maximum):
            yield f"{name} must be from {minimum:g} to {maximum:g} seconds, not {describe_number(value)}"
