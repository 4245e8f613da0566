"""The channel soak passes in virtual time and detects injected bugs."""

import pytest

from actors.mq._consumer._progress import UnackedMessage
from actors.mq._consumer._ready_queue import ReadyQueue
from actors.mq._producer._commit_tracker import CommitTracker
from actors.mq._producer._send_buffer import WriteBatch
from tests.soak._channels import soak_channels

SEED = 5


def test_no_message_is_lost_or_reordered() -> None:
    ledger = soak_channels("embedded", 60, SEED, print)
    assert not ledger.broken
    for what in ("members: killed", "members: slept too long", "messages: handed over again", "faults: restart"):
        assert ledger.counts[what] > 0, what
    assert ledger.counts["messages: put"] > 500


async def assume_applied(sender: CommitTracker, write_batch: WriteBatch) -> None:
    """Inject a bug: assume that an unanswered write was applied."""
    sender._in_flight = None
    sender._done(write_batch)


def put_last(queue: ReadyQueue, item: UnackedMessage) -> None:
    """Inject a bug: requeue at the back instead of in order."""
    producer = queue._queue_of(item)
    producer.ready.append(item)
    producer.schedule()


@pytest.mark.parametrize(
    ("place", "name", "mutant"), [(CommitTracker, "_settle", assume_applied), (ReadyQueue, "put_back", put_last)]
)
def test_soak_detects_an_injected_bug(monkeypatch, place, name, mutant):
    monkeypatch.setattr(place, name, mutant)
    assert soak_channels("embedded", 30, SEED, print).broken
