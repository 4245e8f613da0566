"""The worker actor, which counts blocks and is restarted after injected crashes."""

from __future__ import annotations

from actors import Actor, handles

from ._counts import Counts, count_text
from ._faults import CrashPlan
from ._messages import Count


class Worker(Actor[Count]):
    """A stateless actor, so a crash loses only the current attempt."""

    def __init__(self, faults: CrashPlan) -> None:
        self._faults = faults

    @handles(Count)
    def count(self, msg: Count) -> Counts:
        self._faults.maybe_fail(msg.place, msg.attempt)
        return count_text(msg.text, msg.kind)
