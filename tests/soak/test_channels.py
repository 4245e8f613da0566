"""The soak of channels: it runs, in virtual time, and notices what it is there to notice."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from actors.mq._consumer._ready_queue import ReadyQueue
from actors.mq._producer._commit_tracker import CommitTracker
from tests.soak._channels import soak_channels

if TYPE_CHECKING:
    from actors.mq._consumer._progress import UnackedMessage
    from actors.mq._producer._send_buffer import WriteBatch

SEED = 4


def test_nothing_is_lost_or_overtaken() -> None:
    ledger = soak_channels("embedded", 60, SEED, print)
    assert not ledger.broken
    for what in ("members: killed", "members: slept too long", "messages: handed over again", "faults: restart"):
        assert ledger.counts[what] > 0, what
    assert ledger.counts["messages: put"] > 500


async def believe(sender: CommitTracker, shipment: WriteBatch) -> None:
    """What has no answer was done, surely."""
    sender._in_flight = None
    sender._done(shipment, 0)


def put_last(queue: ReadyQueue, item: UnackedMessage) -> None:
    """What comes again comes after all others."""
    lane = queue._lane(item)
    lane.ready.append(item)
    lane.queue()


@pytest.mark.parametrize(
    ("place", "name", "mutant"), [(CommitTracker, "_settle", believe), (ReadyQueue, "put_back", put_last)]
)
def test_a_broken_promise_is_noticed(monkeypatch: pytest.MonkeyPatch, place: type, name: str, mutant: object) -> None:
    monkeypatch.setattr(place, name, mutant)
    assert soak_channels("embedded", 30, SEED, print).broken
