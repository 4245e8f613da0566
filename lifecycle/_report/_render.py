"""Human-readable formatting of shutdown reports."""

from __future__ import annotations

import itertools
from collections.abc import Iterator

import attrs

from lifecycle._util._text import printable_with_cause

from ._outcomes import Outcomes
from ._report import RemainingTask, ShutdownReport

MAX_INDENT = 24
"""Maximum indentation levels. Deeper nodes show their depth as a number."""

MAX_TEXT = 400
"""Maximum characters of a name, detail or stack line."""

MAX_FRAMES = 40
"""Maximum frames per stack. The innermost are kept."""


def render_report(report: ShutdownReport, max_lines: int) -> str:
    """Format the summary, the unfinished tasks and the tree in about `max_lines` lines or fewer."""
    lines = [summary_line(report), f"  total: {_counts(report.totals())}"]
    lines += [f"  note: {_sanitize(note)}" for note in report.annotations]
    # Unfinished tasks matter most, so they get up to three quarters of the lines.
    running = itertools.chain(_remaining_lines(report), _blocking_lines(report))
    lines += _bounded(running, max(8, max_lines * 3 // 4), "running tasks")
    lines.append("")
    lines += _bounded(_tree_lines(report, max_lines), max(8, max_lines - len(lines)), "components")
    return "\n".join(lines)


def summary_line(report: ShutdownReport) -> str:
    """Format the first line of a report."""
    health = "healthy" if report.is_healthy() else "NOT HEALTHY"
    reason = "" if report.reason is None else f" (reason: {_sanitize(report.reason)})"
    return (
        f"shutdown of {_sanitize(report.name)}: {health}, {_sanitize(report.outcome)} in {report.elapsed:.3f} s{reason}"
    )


def _remaining_lines(report: ShutdownReport) -> Iterator[str]:
    omitted = sum(node.remaining_omitted for node in report.walk())
    tasks = report.still_running()
    if not tasks and not omitted:
        yield "no task was still running" if report.blocking else "nothing was still running"
        return
    yield f"still running: {len(tasks) + omitted}"
    for task in tasks:
        yield from _task_lines(task)
    if omitted:
        yield f"  and {omitted} more that the report does not list"


def _blocking_lines(report: ShutdownReport) -> Iterator[str]:
    if report.blocking_still_running:
        yield f"blocking calls that have not returned: {report.blocking_still_running}"
    for node in report.walk():
        for task in node.blocking:
            state = task.state.replace("_", " ")
            yield f"  {_sanitize(task.name)} in lane {_sanitize(task.lane)}: {state}, {task.elapsed:.3f} s"
            yield from _stack_lines(task.stack)
        if node.blocking_omitted:
            yield f"  and {node.blocking_omitted} more that the report does not list"


def _task_lines(task: RemainingTask) -> Iterator[str]:
    detail = f": {_sanitize(task.detail)}" if task.detail else ""
    yield f"  {_sanitize(task.path)}{detail}"
    yield from _stack_lines(task.stack)


def _stack_lines(stack: tuple[str, ...]) -> Iterator[str]:
    hidden = len(stack) - MAX_FRAMES
    if hidden > 0:
        yield f"      ({hidden} outer frames omitted)"
    for frame in stack[-MAX_FRAMES:]:
        yield f"      {_sanitize(frame)}"


@attrs.frozen
class _TreeRow:
    """A node, the prefix of its line, the prefix that its children inherit, and its depth."""

    node: ShutdownReport
    lead: str
    inherited: str
    depth: int


def _tree_lines(report: ShutdownReport, max_lines: int) -> Iterator[str]:
    # If an unhealthy tree is too long, omit its healthy parts.
    brief = not report.is_healthy() and _longer_than(report, max_lines)
    todo = [_TreeRow(report, "", "", 0)]
    while todo:
        place = todo.pop()
        node = place.node
        if brief and place.depth > MAX_INDENT and node.outcomes.is_healthy():
            # Skip healthy intermediate levels of a very deep tree.
            todo.extend(_below(place, child, last=True) for child in reversed(node.children) if not child.is_healthy())
            continue
        yield place.lead + _node_line(node)
        if place.depth:
            for note in node.annotations:
                yield f"{place.inherited}    note: {_sanitize(note)}"
        shown = [child for child in node.children if not (brief and child.is_healthy())]
        left_out = len(node.children) - len(shown)
        if left_out:
            yield f"{place.inherited}{'├' if shown else '└'}── ({left_out} healthy)"
        if node.children_omitted:
            yield f"{place.inherited}{'├' if shown else '└'}── ({node.children_omitted} more, counted above)"
        places = [_below(place, child, last=child is shown[-1]) for child in shown]
        todo.extend(reversed(places))


def _below(parent: _TreeRow, child: ShutdownReport, last: bool) -> _TreeRow:
    depth = parent.depth + 1
    if depth > MAX_INDENT:
        return _TreeRow(child, f"{parent.inherited}(level {depth}) ", parent.inherited, depth)
    branch, rail = ("└── ", "    ") if last else ("├── ", "│   ")
    return _TreeRow(child, parent.inherited + branch, parent.inherited + rail, depth)


def _node_line(node: ShutdownReport) -> str:
    mark = "" if node.outcomes.is_healthy() and not node.blocking else "  <-- not healthy"
    counts = _counts(node.outcomes)
    return f"{_sanitize(node.name)}  {_sanitize(node.outcome)}, {node.elapsed:.3f} s, {counts}{mark}"


def _counts(outcomes: Outcomes) -> str:
    counts = outcomes.nonzero()
    return ", ".join(f"{count} {name.replace('_', ' ')}" for name, count in counts.items()) or "no tasks"


def _longer_than(report: ShutdownReport, lines: int) -> bool:
    return any(place >= lines for place, _ in enumerate(report.walk()))


def _bounded(lines: Iterator[str], maximum: int, of_what: str) -> list[str]:
    kept: list[str] = []
    for line in lines:
        if len(kept) == maximum:
            return [*kept, f"(more {of_what} omitted; see the JSON report)"]
        kept.append(line)
    return kept


def _sanitize(text: str) -> str:
    return printable_with_cause(text, MAX_TEXT)
