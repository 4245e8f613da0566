"""The scenarios that the product fails today. Delete a row when its rule holds; its test fails until then."""

from __future__ import annotations

import re

import pytest

RULES = {
    "workers 1": "a job that succeeded is not run again or reported as failed",
    "workers 2": "every way out of a handler settles the job",
    "workers 3": "a crash does not reduce concurrency",
    "workers 4": "a crash makes a dead letter only of an isolated message",
    "workers 5": "new messages avoid a dead consumer",
    "workers 6": "a due message has a bounded wait, however many producers come and go",
    "workers 7": "a deploy can change a setting without deleting the channel",
    "workers 8": "stalls and failures name their cause, and idle channels are cheap",
}

# Scenario: (rule, {checker: pattern}). Each checker must report its pattern, and no checker may report anything else.
EXPECTED_FAILURES = {
    "jobs_that_block_briefly-sqlite": ("workers 1", {"once": "ran again after it succeeded"}),
    "plain_def_handlers-sqlite": ("workers 1", {"once": "ran again after it succeeded", "diagnosis": "TypeError"}),
    "channel_job_that_exits-sqlite": ("workers 2", {"attempts": "limit of 1", "availability": "itself with status 2"}),
    "tube_job_that_exits-sqlite": ("workers 2", {"availability": "itself with status 2", "diagnosis": "SystemExit"}),
    "long_job_after_a_crash-sqlite": ("workers 3", {"delay": "images-.* for its (re)?start"}),
    "job_that_kills_its_process-sqlite": ("workers 4", {"isolation": "reports-2 is healthy, but became a dead letter"}),
    "new_jobs_after_a_crash-sqlite": ("workers 5", {"delay": r"waited \d\d\.\d s for its start"}),
    "new_jobs_after_a_crash-cluster": ("workers 5", {"delay": r"waited \d\d\.\d s for its start"}),
    "short_lived_producers-sqlite": ("workers 6", {"delay": "was overtaken"}),
    "deploy_changes_max_deliveries-sqlite": ("workers 7", {"availability": "status 1", "diagnosis": "worker-3"}),
    "jobs_that_always_fail-sqlite": ("workers 8", {"diagnosis": "dead letter images-1 does not name its error"}),
    "job_that_blocks_for_long-sqlite": ("workers 8", {"diagnosis": "no warning names its handler"}),
    "full_channel-sqlite": ("workers 8", {"diagnosis": "stalled .* without a warning"}),
    "idle_channels-sqlite": ("workers 8", {"cost": "of a core while idle"}),
}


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
