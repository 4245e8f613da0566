"""Walk the members, causes and contexts of an exception. Unlike `_exceptions`, this does not import Trio."""

lazy from collections.abc import Callable, Iterable, Iterator


def leaves(exc: BaseException) -> list[BaseException]:
    """Flatten nested exception groups in order, each group once. A plain exception gives a one-element list."""
    found: list[BaseException] = []
    groups: set[int] = set()
    todo = [exc]
    while todo:
        item = todo.pop()
        if not (inner := members(item)):
            found.append(item)
        elif id(item) not in groups:
            groups.add(id(item))
            todo.extend(reversed(inner))
    return found


def relayed_failure(exc: BaseException) -> BaseException | None:
    """Return the actor's failure that `exc` passes on, if it is an error such as `ActorCrashed`."""
    getter = getattr(type(exc), "failure_", None)
    try:
        failure = None if getter is None else getter(exc)
    except Exception:  # An application's subclass may lack the fields.
        return None
    return failure if isinstance(failure, BaseException) else None


def main_causes(exc: BaseException, limit: int, seen: set[int]) -> list[list[BaseException]]:
    """Return up to `limit` branches of exceptions that explain `exc`. Only `limit` members of a group are followed.

    A branch has the direct cause, the exception that failed the innermost actor, and the root cause, which are often
    one exception. Those whose ids are in `seen` are skipped, and visited ones are added.
    """
    branches: list[list[BaseException]] = []
    branch: dict[int, BaseException] = {}
    last: BaseException | None = None
    todo: list[tuple[BaseException, BaseException | None, bool]] = [(exc, None, True)]
    while todo and len(branches) < limit:
        item, original, is_direct = todo.pop()
        while id(item) not in seen:
            seen.add(id(item))
            if (failure := relayed_failure(item)) is not None:
                item, original, is_direct = failure, None, item is exc
                continue
            if item is not exc and not is_plain_group(item):
                original = item if original is None else original
                if is_direct:
                    branch[id(item)], is_direct = item, False
            if inner := members(item)[:limit]:
                todo += [(each, original, is_direct) for each in reversed(inner)]
                break
            last, cause = None if item is exc else item, item.__cause__
            if cause is None or is_worker_traceback(cause) or id(cause) in seen:
                if original is not None:
                    branches.append([*(branch | {id(original): original, id(item): item}).values()])
                    branch = {}
                break
            item = cause
    if not branches and last is not None:  # A cycle has no root.
        branch[id(last)] = last
    return [*branches, [*branch.values()]] if branch else branches


def is_plain_group(exc: BaseException) -> bool:
    """Return whether `exc` is an exception group without a class of its own."""
    return type(exc) in (ExceptionGroup, BaseExceptionGroup)


def walk_errors(
    exc: BaseException, links: Callable[[BaseException], Iterable[BaseException | None]]
) -> Iterator[BaseException]:
    """Yield `exc` and everything that `links` leads to, each once. It goes depth first, from the last link."""
    seen: set[int] = set()
    todo: list[BaseException | None] = [exc]
    while todo:
        item = todo.pop()
        if item is not None and id(item) not in seen:
            seen.add(id(item))
            yield item
            todo += links(item)


def related(exc: BaseException) -> list[BaseException]:
    """Return an exception with its causes, contexts and group members at any depth, each once."""
    return [*walk_errors(exc, lambda item: (item.__context__, item.__cause__, *members(item)))]


def is_worker_traceback(exc: BaseException | None) -> bool:
    """Return whether `exc` is the cause with which a process pool, Tenure's or Python's, attaches a traceback."""
    return type(exc).__name__ in ("RemoteTraceback", "_RemoteTraceback")


def members(exc: BaseException) -> tuple[BaseException, ...]:
    """Return the direct members of an exception group, and none for any other exception."""
    return exc.exceptions if isinstance(exc, BaseExceptionGroup) else ()  # pyright: ignore[reportUnknownMemberType, reportUnknownVariableType]


def earlier_error(error: BaseException) -> BaseException | None:
    """Return the cause of `error`, or its context unless that is suppressed."""
    return error.__cause__ if error.__suppress_context__ else error.__context__


def related_errors(error: BaseException) -> Iterator[BaseException]:
    """Yield `error`, its members, and everything that its traceback would show as a cause or context."""
    return walk_errors(error, lambda each: (earlier_error(each), *reversed(members(each))))
