"""The actors whose timers and tasks continue in a shutdown, because others may rely on them without sending messages.

A *provider*, such as one that renews a session, *serves* while one of its *users* has work. Its users are its parent,
its later siblings under a supervisor, and the actors that need it. It stops serving for good when they are all idle, or
when it gives them new work, because their work would then never end. If a periodic timer does that, only that pauses.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final, NamedTuple, final

lazy from actors._model.core._cell import Cell
lazy from actors._model.core._follow_ups import FollowUp
lazy from actors._model.core._system_core import SystemCore

from ._work import is_working

MIN_CHECK_INTERVAL: Final = 0.05
SECONDS_PER_BUSY_ACTOR: Final = 1e-5
"""Lengthens the interval, so that the checks of a large system do not use up its shutdown."""


class Source(NamedTuple):
    """What begins new work: a periodic timer of an actor, or else its tasks, jobs and other timers."""

    actor: Cell
    timer: object | None = None
    follow_up: FollowUp | None = None
    """The task or timer, if a handler has begun it."""


@final
class Providers:
    """The providers of one shutdown. Each stands for its descendants too."""

    def __init__(self, system: SystemCore, busy: Callable[[], list[Cell]]) -> None:
        self._system = system
        self._busy = busy
        self._serving: set[Cell] = set()
        self._needed: dict[Cell, list[Cell]] = {}
        """For each actor at or below one in `needs=`, the nearest such actors."""
        self._feeders: set[Cell] = set()
        self._feeding_timers: set[object] = set()
        self._positions: dict[Cell, int] = {}
        """The start order of the children of the supervisors that `_is_earlier_sibling` has examined."""
        self._stuck: set[Cell] = set()
        """The needed actors whose running code may be waiting for `context.stopping`."""
        self._postponed: list[tuple[Cell, Callable[[], None]]] = []
        self._is_over = False

    def begin(self, cells: list[Cell]) -> None:
        """Find the providers among `cells`, in which parents come first."""
        for cell in cells:
            above = self._needed.get(cell.namespace.cell) if self._needed and cell.namespace.cell else None
            if cell.needs is not None and cell.needs.dependents:
                self._needed[cell] = [cell, *(above or ())[:8]]
            elif above:
                self._needed[cell] = above
        self._check(is_first=True)

    def end(self) -> None:
        """End all service, because the actors begin to stop. Those in `needs=` still wait for their dependents."""
        self._is_over = True
        self._serving.clear()
        self._postponed.clear()

    def is_serving(self, cell: Cell) -> bool:
        """Return whether a user of the actor has work."""
        return cell in self._serving

    def is_needed(self, cell: Cell) -> bool:
        """Return whether the actor or an ancestor is in the `needs=` of one that has not stopped."""
        return any(each.needs is not None and each.needs.dependents for each in self._needed.get(cell, ()))

    def runs_for_dependents(self, cell: Cell) -> bool:
        """Return whether the actor is needed, and has not given its dependents new work."""
        return self.is_needed(cell) and cell not in self._feeders

    def hides_stopping(self, cell: Cell) -> bool:
        """Return whether `context.stopping` must still be false."""
        return cell in self._serving or (self.runs_for_dependents(cell) and cell not in self._stuck)

    def after_service(self, cell: Cell, call: Callable[[], None]) -> None:
        """Call `call` now, or when the actor stops serving, unless the second phase comes first."""
        if cell in self._serving:
            self._postponed.append((cell, call))
        else:
            call()

    def feeds_users(self, timer: object) -> bool:
        """Return whether a periodic timer has given work to a user of its actor."""
        return timer in self._feeding_timers

    def note_input(self, source: Source, recipient: Cell) -> None:
        """End the service of `source` if a message that it has caused is for one of its users."""
        actor, timer, _ = source
        is_provider = actor in self._serving or actor in self._needed
        if actor is recipient or not is_provider or not self._is_user(recipient, actor):
            return
        if timer is None:
            self._serving.discard(actor)
            self._feeders.add(actor)
        else:
            self._feeding_timers.add(timer)

    def _is_user(self, cell: Cell, provider: Cell) -> bool:
        """Like `provider in _providers_of([cell])`, but without a visit to each sibling for each message."""
        child_towards_provider = {each.namespace.cell: each for each in provider.lineage()}
        if cell in child_towards_provider:
            return True
        needed: list[Cell] = []
        for each in cell.lineage():
            needed += () if each.needs is None else each.needs.needed
            sibling = child_towards_provider.get(each.namespace.cell)
            if sibling is not None and self._is_earlier_sibling(sibling, each):
                return True
        seen = set(needed)
        for each in needed:  # The list grows during the loop.
            further = [one for one in (() if each.needs is None else each.needs.needed) if one not in seen]
            needed += further
            seen.update(further)
        return not seen.isdisjoint(provider.lineage())

    def _is_earlier_sibling(self, one: Cell, other: Cell) -> bool:
        parent = one.namespace.cell
        supervisor = None if parent is None else parent.as_supervisor
        if parent is None or supervisor is None or one is other or one.exit or other.exit:
            return False
        if supervisor.is_independent_(one) or supervisor.is_independent_(other):
            return not supervisor.is_independent_(one)
        if one not in self._positions or other not in self._positions:
            self._positions.update((child, index) for index, child in enumerate(parent.child_actors()))
        return self._positions[one] < self._positions[other]

    def _check(self, *, is_first: bool = False) -> None:
        if self._is_over:
            return
        busy = self._busy()
        found = _providers_of(busy)
        for cell in self._serving - found:
            if cell.exit is None and cell.deferred is not None and cell.reads_own_inbox:
                cell.mailbox.wake()  # A proxy tells its process.
        self._serving = found if is_first else self._serving & found
        postponed, self._postponed = self._postponed, []
        for cell, call in postponed:
            self.after_service(cell, call)
        times, now = self._system.shutdown_.intake.times, self._system.now()
        for cell in busy if now >= times.began + times.grace else ():
            is_progressing = cell.is_handling and cell.age < times.grace
            if cell in self._needed and cell not in self._serving and is_working(cell) and not is_progressing:
                self._stuck.add(cell)
                cell.mailbox.wake()
        if self._serving or self._postponed or self._needed:
            interval = max(MIN_CHECK_INTERVAL, (len(busy) + len(found)) * SECONDS_PER_BUSY_ACTOR)
            self._system.timers.call_after(interval, self._check)


def _providers_of(users: Iterable[Cell]) -> set[Cell]:
    """Return the providers of `users`, with their descendants and the actors that those need."""
    found: list[Cell] = []
    at_or_above: set[Cell] = set()
    for user in users:
        found += () if user.children is None else user.child_actors()
        for cell in user.lineage():
            if cell in at_or_above:
                break
            at_or_above.add(cell)
    for cell in at_or_above:
        found += () if cell.needs is None else cell.needs.needed
        if (supervisor := cell.as_supervisor) is not None:
            children = sorted(cell.child_actors(), key=supervisor.is_independent_)
            while children and children.pop() not in at_or_above:
                pass
            found += (each for each in children if not supervisor.is_independent_(each))
    providers: set[Cell] = set()
    for cell in found:  # The list grows during the loop.
        if cell not in providers and cell.exit is None:
            providers.add(cell)
            found += cell.child_actors()
            found += () if cell.needs is None else cell.needs.needed
    return providers
