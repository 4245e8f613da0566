"""The line with which `tenure run` says which app it runs, on which store, and what it serves."""

from __future__ import annotations

import logging
import os
import sys
from typing import TYPE_CHECKING, Final

from lifecycle._util._callables import name_of
from lifecycle._util._logs import get_logger
from lifecycle._util._text import printable

from ._store_argument import describe_store

if TYPE_CHECKING:
    from collections.abc import Iterator

    from actors.app import App

MAX_NAMES_LENGTH: Final = 200
"""Characters of each list of names. The names beyond it are counted."""


def log_start(app: App, jobs: str | None, *, is_new: bool, has_log_level: bool) -> None:
    """Log the line at INFO.

    Args:
        jobs: The value of `--jobs`.
        is_new: Whether the store has just been created.
        has_log_level: Whether the command was given a log level, which alone can suppress the line.
    """
    store = describe_store(app.store_())
    notes = ["in memory"] if store.startswith("embedded:") else []
    notes += ["from TENURE_STORE"] if os.environ.get("TENURE_STORE", "").strip() else []
    shown = f"{store} ({', '.join(notes)})" if notes else store
    served = ", ".join(_served(app, app.served_(jobs)))
    line = printable(f"App {app.name} {'created' if is_new else 'opened'} the store {shown} and serves {served}")
    log = get_logger("tenure.cli")
    if has_log_level or log.isEnabledFor(logging.INFO):
        log.info("%s", line, extra={"app": app.name, "store": store})
    else:  # Many applications log only warnings, to silence their libraries.
        print(f"tenure run: {line}", file=sys.stderr, flush=True)


def _served(app: App, selected: frozenset[str] | None) -> Iterator[str]:
    """Describe each kind of work."""
    registry = app.registry_
    served, actors = registry.served_jobs(selected), list(registry.served_actors(selected))
    schedules = sum(job.cron is not None for job in registry.jobs.values())
    entities = [name_of(cls) for cls in registry.entities]
    yield _counted("job", [job.name for job in served if job.cron is None], len(registry.jobs) - schedules)
    for noun, names, total in (
        ("cron job", [job.name for job in served if job.cron is not None], schedules),
        ("entity type", entities, len(entities)),
        ("actor", actors, len(registry.actors)),
    ):
        if total:
            yield _counted(noun, names, total)


def _counted(noun: str, names: list[str], total: int) -> str:
    count = f"{len(names)}{'' if len(names) == total else f' of {total}'} {noun}{'' if total == 1 else 's'}"
    shown = names[:1]
    while len(shown) < len(names) and len(", ".join(names[: len(shown) + 1])) <= MAX_NAMES_LENGTH:
        shown.append(names[len(shown)])
    more = f" and {len(names) - len(shown)} more" if len(shown) < len(names) else ""
    return f"{count} ({', '.join(shown)}{more})" if names else count
