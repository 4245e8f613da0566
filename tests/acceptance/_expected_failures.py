"""The scenarios that the product fails today. Delete a row when its rule holds; its test fails until then."""

import re

import pytest

RULES = {}

# Scenario: (rule, {checker: pattern}). Each checker must report its pattern, and no checker may report anything else.
EXPECTED_FAILURES = {}


class ExpectedFailure(Exception):
    """A scenario failed exactly as its row says."""


def marks_for(name):
    if name not in EXPECTED_FAILURES:
        return []
    rule, patterns = EXPECTED_FAILURES[name]
    reason = f"{rule}: {RULES[rule]} ({', '.join(patterns)})"
    return [pytest.mark.xfail(reason=reason, raises=ExpectedFailure, strict=True)]


def judge(name, violations, hint=""):
    """Raise `ExpectedFailure` if the violations are those of the scenario's row, and fail the test for any others."""
    _, patterns = EXPECTED_FAILURES.get(name, ("", {}))
    known = [each for each in violations if each.checker in patterns and re.search(patterns[each.checker], each.text)]
    if unexpected := [str(each) for each in violations if each not in known]:
        pytest.fail("\n".join([f"{len(unexpected)} unexpected violations:", *unexpected[:20], hint]), pytrace=False)
    if known and (silent := patterns.keys() - {each.checker for each in known}):
        pytest.fail(f"{name} no longer violates {sorted(silent)}. Update its row in {__name__}. {hint}", pytrace=False)
    if known:
        raise ExpectedFailure(known[0])
