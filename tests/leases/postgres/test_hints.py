"""The policy that decides when a writer notifies watchers, and when it relies on their polling."""

from math import inf
from random import Random

import pytest

pytest.importorskip("psycopg")

from leases.postgres._hints import HINT_INTERVAL, KEEP_POLLING, POLL_WINDOW, HintPolicy


def write(commits):
    """Drive the policy through (gap, duration, directories). Return each commit's end, and each hint's time and words.

    A hint that a commit carries is sent at its start, and arrives no earlier than its end.
    """
    policy, now, ends, hints = HintPolicy(), 0.0, [], []
    for gap, duration, directories in [*commits, (inf, 0, None)]:
        if policy.due < now + gap:
            sent = max(now, policy.due)
            hints.append((sent, sent, set(policy.take(sent).split())))
        if directories is None:
            return ends, hints
        began, now = now + gap, now + gap + duration
        if (hint := policy.begin(began, directories)) is not None:
            hints.append((began, now, set(hint.split())))
        policy.committed(now)
        ends.append((now, directories))
    raise AssertionError


@pytest.mark.parametrize("seed", range(4))
def test_each_commit_is_announced_promptly_or_ends_within_a_polling_window(seed):
    random = Random(seed)
    gaps, durations = [0.0001] * 12 + [0.004, 0.02, 0.3], [0.001] * 12 + [0.02, 0.06, 0.3]
    choices = [{b"a"}] * 20 + [{b"b"}, {b"a", b"c"}]
    ends, hints = write([(random.choice(gaps), random.choice(durations), random.choice(choices)) for _ in range(600)])
    for end, directories in ends:
        for directory in directories:
            assert any(
                (end <= arrived and sent <= end + HINT_INTERVAL + max(durations))
                or (KEEP_POLLING in words and arrived <= end < sent + POLL_WINDOW)
                for sent, arrived, words in hints
                if directory in words
            ), (end, directory)


@pytest.mark.parametrize("duration", [0.001, 0.02])
def test_a_busy_writer_sends_a_few_hints_per_second(duration):
    ends, hints = write([(0.0001, duration, {b"a"})] * 1000)
    assert len(hints) < 10 * ends[-1][0] + 4


def test_occasional_commits_start_no_polling():
    _, hints = write([(0.05, 0.001, {b"a"}), (0.006, 0.001, {b"a"})] * 20)
    assert [words for _, _, words in hints] == [{b"a"}] * 40
