"""Give each log record that a job creates the attributes `job`, `job_id` and `attempt`.

Design: wrap `Logger.makeRecord`, the last step of creating a record. The application's own values take precedence.

Rejected:

- A record factory. It runs before `extra` is applied, so `extra={"job": ...}` would raise `KeyError`.
- A filter. One on a logger misses the records of its children, and handlers can be added at any time.
"""

from __future__ import annotations

import logging
from functools import cache, wraps
from typing import Any

from ._job import CURRENT


@cache
def add_log_fields() -> None:
    """Start adding the attributes, for the rest of the process's life."""
    make_record = logging.Logger.makeRecord

    @wraps(make_record)
    def with_fields(*args: Any, **kwargs: Any) -> logging.LogRecord:
        record = make_record(*args, **kwargs)
        if (job := CURRENT.get()) is not None:
            fields = vars(record)
            fields.setdefault("job", job.name)
            fields.setdefault("job_id", job.id)
            fields.setdefault("attempt", job.attempt)
        return record

    setattr(logging.Logger, "makeRecord", with_fields)  # noqa: B010 (type checkers refuse the assignment)
