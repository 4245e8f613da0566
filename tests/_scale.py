"""How many seeds, examples and sweep points the tests run.

`make test` runs every test function on a few of its inputs. `make test-all` sets TENURE_TEST_FULL=1, and runs more.
`make soak` also sets TENURE_TEST_SOAK=1, which adds seeds and combinations that mostly repeat the paths of the others.

CI repeats a case of `make test` in a full run only if that can differ; see `_repeats.py`. So a module of helpers must
call these functions while a test runs, or in a parametrization, and must not read `FULL`.
"""

import os

SOAK = os.environ.get("TENURE_TEST_SOAK", "") not in ("", "0")
FULL = SOAK or os.environ.get("TENURE_TEST_FULL", "") not in ("", "0")

calls = 0
"""How often the functions below have been called."""


def scaled(short, full, *, soak=None):
    """Return `soak` in a soak run if it is given, `full` in a full run, and otherwise `short`."""
    global calls
    calls += 1
    if SOAK and soak is not None:
        return soak
    return full if FULL else short


def sample(points, count):
    """Return a list of all `points` in a full run, and otherwise `count` evenly spaced ones, including both ends."""
    points = list(points)
    if len(points) <= count or scaled(False, True):
        return points
    return [points[index * (len(points) - 1) // max(count - 1, 1)] for index in range(count)]
