"""Choose where the attempts of a job run: in the worker's own process, or in its children."""

from __future__ import annotations

from typing import TYPE_CHECKING, TypeVar

from ._attempts import job_handler, prepare

if TYPE_CHECKING:
    from collections.abc import Callable

    from actors._workers._handler import JobHandler

    from ._attempts import Call
    from ._children._pool import ChildPool
    from ._definition import JobDefinition

J = TypeVar("J")


def runner(
    job: JobDefinition, call_of: Callable[[J], Call], pool: ChildPool | None
) -> tuple[Callable[..., Call], JobHandler[J]]:
    """Return `prepare` or its substitute, and the handler that makes its calls. A simulation has no `pool`."""
    if pool is None or not job.process:
        return prepare, job_handler(job, call_of)
    from ._children._handler import ChildHandler, prepare_for_child

    return prepare_for_child, ChildHandler(job, call_of, pool)
