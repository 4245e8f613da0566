"""The actors whose timers and tasks continue in a shutdown, because others may rely on them without sending messages.

A *provider*, such as one that renews a session, *serves* while one of its *users* has work. Its users are its parent,
its later siblings under a supervisor, and the actors that need it. It stops serving for good when they are all idle, or
when its timer or task sends them a message, because their work would then never end.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, final

from ._work import has_work

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from actors._core._cell import Cell
    from actors._core._system import System

MIN_CHECK_INTERVAL: Final = 0.05
SECONDS_PER_BUSY_ACTOR: Final = 1e-5
"""Lengthens the interval, so that the checks of a large system do not use up its shutdown."""


@final
class Providers:
    """The providers of one shutdown. Each stands for its descendants too."""

    def __init__(self, system: System, busy: Callable[[], list[Cell]]) -> None:
        self._system = system
        self._busy = busy
        self._serving: set[Cell] = set()
        self._needed: dict[Cell, list[Cell]] = {}
        """For each actor at or below one in `needs=`, the nearest such actors."""
        self._feeders: set[Cell] = set()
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

    def note_input(self, sender: Cell, recipient: Cell) -> None:
        """End the service of `sender` if this message, which a timer or task has caused, is for one of its users."""
        if sender is recipient or not (sender in self._serving or sender in self._needed):
            return
        if sender in _providers_of([recipient]):
            self._serving.discard(sender)
            self._feeders.add(sender)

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
            is_progressing = cell.current is not None and cell.age < times.grace
            if cell in self._needed and cell not in self._serving and has_work(cell) and not is_progressing:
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
