"""The shutdown report tree. Totals are computed at construction, so reading them needs no recursion."""

from collections.abc import Iterator
from typing import Literal

import attrs

from ._outcomes import NO_OUTCOMES, Outcomes
lazy from ._json import report_from_json, report_to_json
lazy from ._render import render_report, summary_line

MAX_REMAINING = 64
"""How many remaining tasks one node lists; the others are counted in `remaining_omitted`."""

CAUSE = "cause: "
"""The prefix of a note that says why its node is not healthy."""

RECOVERED = "recovered"
"""The outcome of the node for a schedule's failed runs, if they do not make the report unhealthy."""


@attrs.frozen
class RemainingTask:
    """A task that was still running when the report was created."""

    path: str
    """The task's path in the tree, such as `/system/orders/worker`."""
    detail: str = ""
    """A short description of its activity, such as an actor's current message. May be empty."""
    stack: tuple[str, ...] = ()
    """The stack, one line per frame with the innermost last. Empty if unavailable."""


BlockingState = Literal["queued", "running", "timed_out_still_running"]
"""The state of a blocking call. `timed_out_still_running` means that its caller has stopped waiting."""


@attrs.frozen
class BlockingTask:
    """A blocking call in a thread or process pool that had not returned when the report was made."""

    name: str
    lane: str
    state: BlockingState
    elapsed: float
    """Seconds since the call was made."""
    stack: tuple[str, ...] = ()
    """The stack, one line per frame with the innermost last. Empty if unavailable."""


# The `__init__` that attrs generates has a copy of the globals, in which `get_type_hints` could not find the class.
type _Children = tuple[ShutdownReport, ...]


@attrs.frozen(eq=False, repr=False)
class ShutdownReport:
    """An immutable report on the shutdown of a component and its descendants. Compares by value.

    Example::

        async with open_runtime() as context:
            uploads = context.component("uploads")
            uploads.group.spawn(trio.sleep, 0.01)
            report = await uploads.group.shutdown(within=5)
        assert report.is_healthy()
        assert (report.name, report.totals().total) == ("uploads", 1)
    """

    name: str
    reason: str | None = None
    """The reason for the shutdown. None for descendants of the component that was shut down."""
    outcome: str = "completed"
    """The component's own final state."""
    elapsed: float = 0.0
    """Seconds from the stop request until the component finished, or until the report was created."""
    outcomes: Outcomes = NO_OUTCOMES
    """Outcomes of its own tasks and of children that finished earlier or were omitted."""
    children: _Children = ()
    children_omitted: int = 0
    """The number of children without their own node. Their tasks are counted in `outcomes`."""
    remaining: tuple[RemainingTask, ...] = ()
    """Up to 64 of its own tasks that were still running."""
    remaining_omitted: int = 0
    blocking: tuple[BlockingTask, ...] = ()
    """Blocking calls that had not returned, at most 64 of them."""
    blocking_omitted: int = 0
    annotations: tuple[str, ...] = ()
    """Human-readable notes."""
    _totals: Outcomes = attrs.field(init=False, default=NO_OUTCOMES)
    _still_blocking: int = attrs.field(init=False, default=0)

    def __attrs_post_init__(self) -> None:
        if len(self.remaining) > MAX_REMAINING:
            omitted = self.remaining_omitted + len(self.remaining) - MAX_REMAINING
            object.__setattr__(self, "remaining_omitted", omitted)
            object.__setattr__(self, "remaining", self.remaining[:MAX_REMAINING])
        if len(self.blocking) > MAX_REMAINING:
            omitted = self.blocking_omitted + len(self.blocking) - MAX_REMAINING
            object.__setattr__(self, "blocking_omitted", omitted)
            object.__setattr__(self, "blocking", self.blocking[:MAX_REMAINING])
        totals = self.outcomes
        blocking = len(self.blocking) + self.blocking_omitted
        for child in self.children:
            totals += child._totals
            blocking += child._still_blocking
        object.__setattr__(self, "_totals", totals)
        object.__setattr__(self, "_still_blocking", blocking)

    def totals(self) -> Outcomes:
        """Return the combined outcomes of this node and its descendants."""
        return self._totals

    @property
    def blocking_still_running(self) -> int:
        """The number of unfinished blocking calls in this node and its descendants."""
        return self._still_blocking

    def is_healthy(self) -> bool:
        """Return whether the subtree has no failed, panicked, timed-out or leaked tasks and no unfinished blocking
        calls."""
        return self._totals.is_healthy() and not self._still_blocking

    def walk(self) -> Iterator[ShutdownReport]:
        """Yield this node and its descendants in preorder."""
        todo: list[ShutdownReport] = [self]
        while todo:
            node = todo.pop()
            yield node
            todo.extend(reversed(node.children))

    def still_running(self) -> tuple[RemainingTask, ...]:
        """Return the listed unfinished tasks of the whole tree."""
        return tuple(task for node in self.walk() for task in node.remaining)

    def to_json(self) -> str:
        """Serialize the report to JSON with the keys `format`, `healthy`, `totals` and `nodes`.

        `nodes` is a flat list in `walk` order. Each node's `parent` is an index into it, or null for the root.
        """
        return report_to_json(self)

    @staticmethod
    def from_json(text: str | bytes) -> ShutdownReport:
        """Parse the output of `to_json`. Raises `FormatTooNew` or `ReportMalformed`."""
        return report_from_json(text)

    def render(self, *, max_lines: int = 400) -> str:
        """Format the report as text: a summary, unfinished tasks with their stacks, and the tree.

        If the tree exceeds about `max_lines`, unhealthy parts take priority and omissions are marked.
        """
        return render_report(self, max_lines)

    def for_console_(self, *, max_lines: int = 400) -> str:
        """Like `render`, but return only the first line if the report is healthy."""
        return summary_line(self) if self.is_healthy() else self.render(max_lines=max_lines)

    def __str__(self) -> str:
        return self.render()

    def __repr__(self) -> str:
        health = "healthy" if self.is_healthy() else "unhealthy"
        return f"<ShutdownReport {self.name!r} {self.outcome}, {health}, {self._totals.nonzero()}>"

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, ShutdownReport):
            return NotImplemented
        todo: list[tuple[ShutdownReport, ShutdownReport]] = [(self, other)]
        while todo:
            one, two = todo.pop()
            if one is two:
                continue
            if one._own() != two._own() or len(one.children) != len(two.children):
                return False
            todo.extend(zip(one.children, two.children, strict=True))
        return True

    def __hash__(self) -> int:
        return hash((self._own(), self._totals))

    def _own(self) -> tuple[object, ...]:
        return tuple(getattr(self, name) for name in _OWN_FIELDS)


_OWN_FIELDS = tuple(field.name for field in attrs.fields(ShutdownReport) if field.init and field.name != "children")
"""The fields that describe one node. Comparing `children` with them would recurse, and fail for a deep tree."""
