"""Shutdown dependencies, declared with `needs=`. `_policy` limits their waits.

A *dependent* needs an actor elsewhere in the tree, whose stop request is postponed until the dependent has terminated.

A *delegate* is a child that needs its parent. The parent's stop request cannot wait, because only the parent stops its
children. So its mailbox closes to everyone else, and it *collects*: after its last message from others, it drains the
delegates and handles their messages until they have terminated.

Rejected: Collecting from every child. A parent that answers each result with more work would crash or never stop.
"""

import logging
import weakref
from collections.abc import Collection
from itertools import chain
from math import inf
from typing import final

from actors._errors import ActorStopped, InvalidSetting
from actors._model.core._cell_state import STOP_SEVERITY
lazy from actors._model.core._cell import Cell
lazy from lifecycle import StopMode

from ._progress import policy_of


@final
class Needs:
    """The shutdown dependencies of one actor, in both directions."""

    __slots__ = (
        "_has_timer",
        "_postponed",
        "_weak_cell",
        "delegate_of",
        "delegates",
        "dependents",
        "needed",
    )

    def __init__(self, cell: Cell) -> None:
        self._weak_cell = weakref.ref(cell)  # A terminated actor keeps this part; see `_ended`.
        self.needed: tuple[Cell, ...] = ()
        self.dependents: dict[Cell, None] = {}
        self.delegates: Delegates | None = None
        self.delegate_of: Delegates | None = None
        """The parent's delegates, if this actor is one. Kept after it terminates, for messages that are on a link."""
        self._postponed: tuple[StopMode, bool] | None = None
        self._has_timer = False

    @property
    def _cell(self) -> Cell:
        cell = self._weak_cell()
        assert cell is not None
        return cell

    @property
    def is_postponed(self) -> bool:
        """Whether a stop request waits for the dependents."""
        return self._postponed is not None

    @property
    def awaited(self) -> Collection[Cell]:
        """The dependents that a stop request waits for."""
        return self.dependents if self.is_postponed else ()

    @property
    def has_collected(self) -> bool:
        """Whether the actor has drained its delegates, and all have terminated."""
        return self.delegates is not None and self.delegates.is_collecting and not self.delegates.live

    def postpone_end(self, mode: StopMode, explicit: bool) -> bool:
        """Postpone a stop request until the dependents have stopped. Return False if there are none."""
        if not self.dependents:
            return False
        if self._postponed is not None:
            earlier_mode, was_explicit = self._postponed
            mode = max(mode, earlier_mode, key=STOP_SEVERITY.__getitem__)
            explicit = explicit or was_explicit
        self._postponed = (mode, explicit)
        if self._cell.group.deadline.work < inf and not self._has_timer:
            self._has_timer = True
            now = self._cell.system.now()  # Its own hook must still get some time.
            self._cell.system.timers.add(policy_of(self._cell, now).turn_ends(now), self._end_postponed)
        return True

    def _end_postponed(self) -> None:
        """Apply the postponed stop request, because the dependents have stopped or timed out."""
        if self._postponed is None:
            return
        mode, explicit = self._postponed
        self._postponed = None
        self.dependents.clear()
        self._cell.end(mode, explicit=explicit, after_dependents=True)

    def ended(self) -> None:
        """Release the actors that this one needs, after it has terminated."""
        for needed in map(needs_of, self.needed):
            needed.dependents.pop(self._cell, None)
            if not needed.dependents:
                needed._end_postponed()
        self.needed, self.delegates = (), None
        if self.delegate_of is not None:
            self.delegate_of.remove(self._cell)


@final
class Delegates:
    """The children of one incarnation that need it, and the state of its drain."""

    __slots__ = ("_collecting_since", "_has_given_up", "_has_timer", "_parent", "_tasks_until", "_undrained", "live")

    def __init__(self, parent: Cell) -> None:
        self._parent = parent
        self.live: set[Cell] = set()
        self._undrained: dict[Cell, None] = {}
        self._collecting_since = inf
        self._tasks_until: float | None = None
        self._has_timer = False
        self._has_given_up = False

    @property
    def is_collecting(self) -> bool:
        """Whether the parent has begun to drain these children."""
        return self._collecting_since < inf

    def add(self, child: Cell) -> None:
        """Add a child, unless results have kept causing new children for a whole shutdown timeout."""
        parent, system = self._parent, self._parent.system
        # Without a deadline, nothing else would end a parent that spawns a child for each result
        # (`test_parent_that_spawns_a_child_for_each_result_still_stops`).
        if parent.group.deadline.work == inf and system.now() > self._collecting_since + system.within_:
            text = "has been draining for over %g s, and will not wait for the results of its new child %s"
            system.log_(parent, logging.WARNING, text, system.within_, child.name)
            return
        self.live.add(child)
        self._undrained[child] = None
        needs_of(child).delegate_of = self

    def remove(self, child: Cell) -> None:
        """Remove a child that has terminated."""
        self.live.discard(child)
        self._undrained.pop(child, None)
        if self._parent.ending == "drain":
            self._parent.mailbox.wake()

    def accepts_from(self, sender: Cell | None) -> bool:
        """Return whether the parent's closed mailbox takes a message from `sender`, or its termination notice."""
        if sender is None or not self._may_collect:
            return False
        child = self._parent.child_above(sender)
        return child is not None and child.needs is not None and child.needs.delegate_of is self

    def collect(self) -> bool:
        """Drain the children if it is time, and return whether the parent must wait for them.

        The parent calls this between messages, so that a handler can spawn a child and then send it work.
        """
        if not self._may_collect or not self.live:
            return False
        if not self.is_collecting:
            if self._may_delegate():
                return True
            self._collecting_since = self._parent.system.now()
        self._drain_new_delegates()
        self.limit_wait()
        return True

    def _drain_new_delegates(self) -> None:
        todo = list(self._undrained)
        self._undrained = {}
        seen = set(todo)
        for child in todo:  # The list grows during the loop.
            child.end("drain", after_dependents=True)
            # A sibling that needs this child, or one below it, would otherwise never be asked to stop
            # (`test_sibling_that_needs_a_collected_child_stops_first`).
            dependents = [one for each in child.subtree() if each.needs for one in each.needs.dependents]
            for sibling in map(self._parent.child_above, dependents):
                if sibling is not None and sibling not in seen:
                    seen.add(sibling)
                    todo.append(sibling)

    def _may_delegate(self) -> bool:
        """Return whether the parent has accepted work that it may yet give to its children."""
        parent, box, now = self._parent, self._parent.mailbox, self._parent.system.now()
        if self._tasks_until is None:
            # Only messages from others count. Busy children could keep the mailbox from ever being empty
            # (`test_child_that_keeps_the_mailbox_busy_is_drained`).
            if not all(self.accepts_from(sender) for _, sender, _ in chain(box.data, box.control)):
                return True
            self._tasks_until = now
            # A background task may be about to ask a child, for a reply that the parent has deferred
            # (`test_task_that_owes_a_reply_can_still_ask_a_child`).
            if parent.deferred is not None and parent.has_tasks:
                self._tasks_until = policy_of(parent, now).stalls_at(now)
                parent.system.timers.add(self._tasks_until, box.wake)
        return now < self._tasks_until and parent.deferred is not None and parent.deferred.owes_reply

    def limit_wait(self) -> None:
        """Schedule the end of the collection, as soon as it has begun and there is a shutdown deadline."""
        parent = self._parent
        if self.is_collecting and not self._has_timer and parent.group.deadline.work < inf:
            self._has_timer = True
            now = parent.system.now()
            parent.system.timers.add(policy_of(parent, now).turn_ends(now), self._give_up)

    def _give_up(self) -> None:
        """Let the parent stop despite a stuck child.

        Its other children need the time that is left for their final writes
        (`test_stuck_child_leaves_the_others_their_results_and_final_writes`).
        """
        self._has_given_up = True
        self._parent.mailbox.wake()

    @property
    def _may_collect(self) -> bool:
        parent = self._parent
        return parent.ending == "drain" and parent.state in ("starting", "running") and not self._has_given_up


def needs_of(cell: Cell) -> Needs:
    """Return `cell.needs`, creating it on first use."""
    if cell.needs is None:
        cell.needs = Needs(cell)
    return cell.needs


def declare_needs(cell: Cell, needs: tuple[Cell, ...]) -> None:
    """Record that `cell` needs these actors.

    Raise `ActorStopped` if one has terminated, and `InvalidSetting` if it must stop before `cell`.
    """
    parent = cell.namespace.cell
    others = tuple(needed for needed in needs if needed is not parent)
    first: set[Cell] = _must_end_before(cell) if others else set()
    for needed in others:
        if needed.exit is not None:
            raise ActorStopped(needed.path, needed.exit)
        if needed in first:
            remedy = " Give that need to its direct child instead." if needed in cell.lineage() else ""
            raise InvalidSetting(
                f"Circular shutdown dependency: {cell.path} cannot need {needed.path}, which must stop first. Remove"
                f" it from needs.{remedy}"
            )
    if parent is not None and parent in needs:
        delegates = needs_of(parent).delegates = parent.delegates or Delegates(parent)
        delegates.add(cell)
    needs_of(cell).needed = others
    for needed in others:
        needs_of(needed).dependents[cell] = None


def _must_end_before(cell: Cell) -> set[Cell]:
    """Return the actors whose shutdown precedes that of `cell`: ancestors, dependents and theirs, transitively."""
    found: set[Cell] = set()
    todo = [cell]
    while todo:
        each = todo.pop()
        waited_for = [] if each.needs is None else list(each.needs.dependents)
        for other in [*waited_for, *(child for one in waited_for for child in _children(one)), each.namespace.cell]:
            if other is not None and other not in found:
                found.add(other)
                todo.append(other)
    return found


def _children(cell: Cell) -> list[Cell]:
    return [] if cell.children is None else list(cell.children.names.values())
