"""How long actors stay open in a shutdown. Sans-I/O: callers pass in times, and a function that samples an actor.

An actor stays open while any actor of its scope has *work*: the messages and jobs that it had at the request to drain,
and the messages that it has accepted since. The wait is limited to the first quarter of the timeout, or to three
quarters for an actor that a handler has *used* by sending it a message
(`test_stuck_handler_delays_an_idle_actor_by_one_or_three_quarters`).

Two actors that answer each other's messages always have work. To detect that, work is taken in *rounds*: a round is the
work that exists when the previous round has ended. A pipeline empties from its source to its sink, so each round has
new actors or fewer messages. If two rounds in a row have neither, the exchange gets another `exchange_timeout`.
It then counts as endless, and the actors close (`test_endless_exchange_ends_promptly_and_healthily`).

Design: Work is a goal for the actor's count of handled messages. So envelopes carry no mark, and nothing is recorded
outside a shutdown.

Rejected:

- Three quarters for every actor. One stuck handler would postpone every `stopping` hook to 22 s, which is after a
  container's usual grace period of 10 s, and a hook of 8 s would no longer fit.
- Staying open within a supervisor's order. It delays the earlier siblings, and breaks programs with slow hooks.
- Waiting until all mailboxes are empty. Timers, background tasks and endless exchanges would prevent that.
"""

from __future__ import annotations

from collections.abc import Hashable
from math import inf
from typing import TYPE_CHECKING, Final, Generic, NamedTuple, TypeVar, final

from actors._stopping._policy import Progress

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from actors._stopping._policy import StopPolicy

A = TypeVar("A", bound=Hashable)

MAX_REPEATED_ROUNDS: Final = 20
"""Ends an exchange that takes no time, as on a virtual clock."""

MAX_REQUESTS_TO_ANCESTOR: Final = 3
"""A handler that makes more may be a loop that ends only when its `send` or `ask` is refused."""

FIRST_POLL_INTERVAL: Final = 0.005


class Workload(NamedTuple):
    """A sample of one actor."""

    handled: int
    """The number of messages and jobs that it has finished."""
    unfinished: int
    """The number of those that are running or queued."""
    postponed: int = 0
    """The number of messages that are stashed or wait for mailbox space."""
    handler: object = None
    """The identity of the running handler call."""
    deferred_reply: object = None
    """The identity of a deferred reply, if the handler waits only for such replies."""
    awaits_stop: bool = False
    """Whether the handler waits for the shutdown to stop another actor, which staying open would only delay."""


@final
class StayOpenPolicy(Generic[A]):
    """The work and the open actors among `actors`, of which those in `busy` have work at the time `since`."""

    def __init__(self, actors: Iterable[A], busy: Iterable[A], sample: Callable[[A], Workload], since: float) -> None:
        self._sample = sample
        self._since = since
        self._open: dict[A, None] = {}
        self._used: set[A] = set()
        self._ignored: set[A] = set()
        """The actors that have exceeded their `Child.shutdown`."""
        self._goals: dict[A, int] = {}
        """For each actor with work, the value of `handled` at which that work is done."""
        self._round: dict[A, int] = {}
        """The goals of the current round."""
        self._rounds: RoundHistory[A] = RoundHistory(actors)
        self._requests: dict[A, tuple[object, int]] = {}
        """A handler call of each actor, and the number of its requests to an open ancestor."""
        self._limits: dict[A, tuple[object, float]] = {}
        """A handler call or reply of each actor that may never end, and until when it counts as work."""
        self._has_closed_unused = False
        self.is_over: bool = False
        self.in_endless_exchange: set[A] = set()
        """The actors whose work was cut off, because it looked endless."""
        for actor in busy:
            self.add_work(actor, 0)

    def try_keep_open(self, actor: A, times: StopPolicy, now: float) -> bool:
        """Keep an actor open that is asked to drain now. Return False if it is too late for that."""
        closes_at = times.cutoff if actor in self._used else times.unused_close_at(self._since)
        if self.is_over or now >= closes_at:
            return False
        self._open[actor] = None
        return True

    def forget(self, actor: A) -> None:
        """Forget an actor that has closed."""
        self._open.pop(actor, None)

    def end(self) -> list[A]:
        """Give up the remaining work, and return the actors that close now."""
        self.is_over = True
        return list(self._open)

    def add_work(self, actor: A, new: int) -> None:
        """Count as work all that the actor has, and `new` messages that it is about to accept."""
        if actor not in self._ignored:
            load = self._sample(actor)
            self._goals[actor] = load.handled + load.unfinished + load.postponed + new

    def stop_waiting_for(self, actor: A) -> None:
        """Ignore the work of an actor that has exceeded a timeout of its own."""
        self._ignored.add(actor)
        self._goals.pop(actor, None)
        self._round.pop(actor, None)

    def record_use(self, actor: A, sender: A) -> None:
        """Record that a handler of `sender` has sent the actor a message, and may send more."""
        if sender not in self._ignored:
            self._used.add(actor)

    def record_request_to_ancestor(self, actor: A, times: StopPolicy, now: float) -> None:
        """Record a `send` or `ask` from the actor's handler to an open ancestor. After too many, its time is short."""
        handler = self._sample(actor).handler
        earlier, count = self._requests.get(actor, (None, 0))
        count = count + 1 if earlier is handler else 1
        self._requests[actor] = handler, count
        if count == MAX_REQUESTS_TO_ANCESTOR + 1:
            self._limits[actor] = handler, now + times.exchange_timeout

    def waits_for(self, actor: A) -> bool:
        """Return whether the actor had work at the last `advance`, or has accepted some since."""
        return actor in self._goals

    @property
    def awaited(self) -> A | None:
        """The actor whose work the last `advance` found unfinished."""
        return None if self.is_over else next(reversed(self._round), None)

    def has_work(self, actor: A, times: StopPolicy, now: float) -> bool:
        """Return whether the actor has work for which others stay open."""
        if self.is_over or actor not in self._goals:
            return False
        return self._works_toward(actor, self._goals[actor], times, now)

    def _works_toward(self, actor: A, goal: int, times: StopPolicy, now: float) -> bool:
        """Return whether the actor still has work before `goal`. This begins the time limit of a deferred reply."""
        load = self._sample(actor)
        if load.handled >= goal or not load.unfinished or load.awaits_stop:
            return False
        limited, until = self._limits.get(actor, (None, inf))
        is_limited_handler = limited is not None and limited is load.handler
        is_limited_reply = limited is not None and limited is load.deferred_reply
        if is_limited_handler and now >= until:
            self.in_endless_exchange.add(actor)
        if is_limited_handler or is_limited_reply:
            return now < until
        # The reply may be that of a long poll, which comes only when its actor stops
        # (`test_long_poll_does_not_let_a_task_extend_a_backlog`).
        if load.deferred_reply is not None:
            self._limits[actor] = load.deferred_reply, now + times.reply_timeout
        return True

    def advance(self, times: StopPolicy, now: float) -> list[A]:
        """Check the work, and return the actors that close now."""
        self._drop_finished_work(times, now)
        if not self._round:
            self._begin_round(times, now)
        is_endless = bool(self._round) and self._rounds.is_endless(now)
        if is_endless:
            self.in_endless_exchange.update(self._goals, self._rounds.recent)
        self.is_over = not self._round or is_endless or now >= times.cutoff
        if self.is_over:
            return list(self._open)
        if self._has_closed_unused or now < times.unused_close_at(self._since):
            return []
        self._has_closed_unused = True
        return [actor for actor in self._open if actor not in self._used]

    def _drop_finished_work(self, times: StopPolicy, now: float) -> None:
        """Shorten the round to its last actor that still works. One is enough to wait, so the rest is not sampled."""
        while self._round:
            actor, goal = next(reversed(self._round.items()))
            if self._works_toward(actor, goal, times, now):
                return
            self._round.popitem()

    def _begin_round(self, times: StopPolicy, now: float) -> None:
        recent = list(self._goals)
        left = {actor: goal - self._sample(actor).handled for actor, goal in self._goals.items()}
        self._goals = {actor: goal for actor, goal in self._goals.items() if left[actor] > 0}
        self._round = {
            actor: goal for actor, goal in self._goals.items() if self._works_toward(actor, goal, times, now)
        }
        self._rounds.add({actor: left[actor] for actor in self._round}, recent, now + times.exchange_timeout)

    def next_check(self, times: StopPolicy, now: float) -> float:
        """Return when to call `advance` if nothing else happens first. Not all work has an event at its end."""
        if not self._open:
            return inf
        # Short work is checked soon, and long work less and less often.
        interval = max(FIRST_POLL_INTERVAL, (now - self._since) / 2)
        next_poll = min(now + interval, times.next_poll(now))
        unused_close_at = inf if self._has_closed_unused else times.unused_close_at(self._since)
        return min(next_poll, unused_close_at, times.cutoff, self._rounds.ends_at)


@final
class RoundHistory(Generic[A]):
    """Detects rounds of work that repeat. `actors` are those that exist at the beginning."""

    def __init__(self, actors: Iterable[A]) -> None:
        self._known = set(actors)  # A new actor is no progress, or a loop that spawns one would never end.
        self._involved: set[A] = set()
        self._combinations: set[frozenset[A]] = set()
        self._messages = Progress()
        self._repeats = 0
        self.ends_at: float = inf
        """When the exchange counts as endless, unless a round makes progress first."""
        self.recent: list[A] = []
        """The actors that have had work since the previous round began."""

    def add(self, work: dict[A, int], recent: list[A], limit: float) -> None:
        """Add a round with that many messages for each actor. If it is a repeat, the exchange may last to `limit`."""
        self.recent = recent
        combination = frozenset(self._known.intersection(work))
        self._involved |= combination
        # Work that flows one way cannot pass through more combinations than there are actors.
        is_new = combination not in self._combinations and len(self._combinations) < len(self._involved)
        if is_new:
            self._combinations.add(combination)
        if self._messages.advances("round", sum(work.values())) or is_new:
            self._repeats, self.ends_at = 0, inf
        else:
            self._repeats += 1
            if self._repeats > 1:  # The first repeat may be the replies to an earlier round.
                self.ends_at = min(self.ends_at, limit)

    def is_endless(self, now: float) -> bool:
        """Return whether the rounds have repeated for too long."""
        return self._repeats > MAX_REPEATED_ROUNDS or now >= self.ends_at
