"""Clocks for tests that use short timeouts against real servers."""

from contextlib import contextmanager

SLOW_RATE = 1 / 30
"""The rate of the `slow_clock` fixture. A timeout of half a second lasts 15 s, and polls and retries still proceed."""


@contextmanager
def real_time(clock):
    """Run a `MockClock` at full speed for a block in which a timeout is expected to expire."""
    rate, clock.rate = clock.rate, 1
    try:
        yield
    finally:
        clock.rate = rate
