"""How many seeds, examples and sweep points the tests run.

`make test` runs every test function on a few of its inputs. `make test-all` and CI set TENURE_TEST_FULL=1, and run all.
"""

from __future__ import annotations

import os

FULL = os.environ.get("TENURE_TEST_FULL", "") not in ("", "0")


def scaled(short, full):
    """Return `full` in a full run, and otherwise `short`."""
    return full if FULL else short


def sample(points, count):
    """Return a list of all `points` in a full run, and otherwise `count` evenly spaced ones, including both ends."""
    points = list(points)
    if FULL or len(points) <= count:
        return points
    return [points[index * (len(points) - 1) // max(count - 1, 1)] for index in range(count)]
