"""A pytest plugin that keeps `make test-sample` from repeating exactly what `make test` has just run.

The sample is a full run in the sense of `_scale.py`, so a case is an exact repeat only if it does the same at every
scale. That is assumed unless its file mentions `_scale` or Hypothesis, it calls `_scale` through a helper, or it
uses etcd, whose shared servers have several threads only in a full run.
"""

import re
from functools import cache
from pathlib import Path

import pytest

from tests import _scale

MENTIONS_SCALE = re.compile(r"\b(_scale|hypothesis|TENURE_TEST_FULL)\b")


def pytest_addoption(parser):
    text = "append the cases that do the same in a full run to FILE"
    parser.addoption("--record-unscaled", type=Path, metavar="FILE", help=text)
    parser.addoption("--skip-unscaled", type=Path, metavar="FILE", help="deselect the cases that FILE records")


@cache
def _mentions_scale(path):
    return MENTIONS_SCALE.search(path.read_text(encoding="utf-8")) is not None


def _uses_etcd(item):
    return any("etcd" in name for name in (item.nodeid, *getattr(item, "fixturenames", ())))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item):
    calls_before = _scale.calls
    result = yield
    if (path := item.config.getoption("--record-unscaled")) is not None:
        is_scaled = _scale.calls > calls_before or item.get_closest_marker("hypothesis") or _mentions_scale(item.path)
        if not (is_scaled or _uses_etcd(item)):
            path = item.config.invocation_params.dir / path
            path.parent.mkdir(parents=True, exist_ok=True)
            with path.open("a", encoding="utf-8") as file:  # The workers of xdist each append whole lines.
                file.write(f"{item.nodeid}\n")
    return result


def exact_repeats(config, items):
    """Return the items that `--skip-unscaled` names. A run that has recorded none has left no file."""
    path = config.getoption("--skip-unscaled")
    recorded = set(path.read_text(encoding="utf-8").splitlines()) if path and path.exists() else set()
    return {item for item in items if item.nodeid in recorded}
