"""Walk the members, causes and contexts of an exception. Unlike `_exceptions`, this does not import Trio."""

from __future__ import annotations


def leaves(exc: BaseException) -> list[BaseException]:
    """Flatten nested exception groups in order. A plain exception gives a one-element list."""
    found: list[BaseException] = []
    todo = [exc]
    while todo:
        item = todo.pop()
        if inner := members(item):
            todo.extend(reversed(inner))
        else:
            found.append(item)
    return found


def related(exc: BaseException) -> list[BaseException]:
    """Return an exception with its causes, contexts and group members at any depth, each once."""
    found: dict[int, BaseException] = {}
    todo: list[BaseException | None] = [exc]
    while todo:
        item = todo.pop()
        if item is not None and id(item) not in found:
            found[id(item)] = item
            todo += [item.__context__, item.__cause__]
            todo += members(item)
    return [*found.values()]


def is_worker_traceback(exc: BaseException | None) -> bool:
    """Return whether `exc` is the cause with which a process pool, Tenure's or Python's, attaches a traceback."""
    return type(exc).__name__ in ("RemoteTraceback", "_RemoteTraceback")


def members(exc: BaseException) -> tuple[BaseException, ...]:
    """Return the direct members of an exception group, and none for any other exception."""
    return exc.exceptions if isinstance(exc, BaseExceptionGroup) else ()  # pyright: ignore[reportUnknownMemberType, reportUnknownVariableType]
