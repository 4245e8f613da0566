"""Human-readable formatting of shutdown reports."""

import itertools
from collections.abc import Iterator

import attrs

from lifecycle._util._text import counted, printable_with_cause

from ._outcomes import Outcomes
from ._report import CAUSE, RemainingTask, ShutdownReport

MAX_INDENT = 24
"""Maximum indentation levels. Deeper nodes show their depth as a number."""

MAX_TEXT = 400
"""Maximum characters of a name, detail or stack line."""

MAX_CAUSES = 2
"""Maximum causes in the first line."""

MAX_CAUSE_TEXT = 160
"""Maximum characters of each."""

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
    name, outcome = _sanitize(report.name), _sanitize(report.outcome)
    reason = "" if report.reason is None else f" (reason: {_sanitize(report.reason)})"
    if report.is_healthy():
        return f"shutdown of {name}: healthy, {outcome} in {report.elapsed:.3f} s{reason}"
    causes = list(dict.fromkeys(_causes(report)))
    more = f"; and {len(causes) - MAX_CAUSES} more" if len(causes) > MAX_CAUSES else ""
    shown = "; ".join(printable_with_cause(cause, MAX_CAUSE_TEXT) for cause in causes[:MAX_CAUSES])
    outcome = "ended" if outcome == "completed" else outcome
    return f"shutdown of {name}: NOT HEALTHY, {outcome} in {report.elapsed:.3f} s{reason}: {shown}{more}"


def _causes(report: ShutdownReport) -> Iterator[str]:
    """Yield a phrase for each fault. A node that only waited for an unhealthy child has none."""
    todo = [(report, "")]
    while todo:
        node, path = todo.pop()
        unhealthy = [child for child in node.children if not child.is_healthy()]
        todo += [(child, f"{path[-MAX_CAUSE_TEXT:]}/{child.name}") for child in reversed(unhealthy)]
        noted = [note.removeprefix(CAUSE) for note in node.annotations if note.startswith(CAUSE)]
        yield from noted
        yield from (f"the blocking call {call.name} had not returned" for call in node.blocking)
        outcomes, subject = node.outcomes, path or "a task"
        if node is report and node.outcome == "failed":
            yield "the main function raised an exception"
        elif noted or (unhealthy and not (outcomes.failed or outcomes.panicked)):
            continue
        elif node.remaining:
            yield from (
                f"{'the main function' if task.path == '/' else task.path} was still running" for task in node.remaining
            )
        elif outcomes.failed or outcomes.panicked:
            yield f"{subject} failed"
        elif not outcomes.is_healthy():
            yield f"{subject} was cancelled at the deadline"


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
    """Count each task once, although `timed_out` overlaps `aborted` and `leaked`."""
    timed_out = max(0, outcomes.timed_out - outcomes.leaked)
    counts = {
        "completed": outcomes.completed,
        "cancelled": outcomes.cancelled,
        "failed": outcomes.failed,
        "crashed": outcomes.panicked,
        "timed out": timed_out,
        "aborted": outcomes.aborted - timed_out,
        "still running": outcomes.leaked,
    }
    return ", ".join(f"{counted(count, 'task')} {what}" for what, count in counts.items() if count > 0) or "no tasks"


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
