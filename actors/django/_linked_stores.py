"""Collect the jobs of stores that lie beside links to Django's SQLite file, instead of beside the file itself.

Invariants: A job that is being moved is claimable in at most one store, and a crash leaves it in at least one.

Rejected: Moving the file. Another process may have it open, and would go on writing to a deleted log.
"""

import os
import shlex
from pathlib import Path
from typing import Final

import trio
from django.db import DEFAULT_DB_ALIAS, connections

from actors._jobs._framework import Framework
from actors._jobs.table._open import open_job_store
from leases import LeasesError, open_store
from lifecycle._util._logs import get_logger
lazy from actors._jobs.table._protocol import JobStore

from ._sqlite_store import database_file, store_path_for

RELEASE_DEPTH: Final = 3
"""The most levels by which a release's folder can be above the link."""

_SOURCE: Final = "linked store"
_TOKEN: Final = 1
"""Jobs are held with it. `drop_held` takes only jobs with a lower token than its own."""
_PAGE: Final = 500
_REQUESTS: Final = "entity:"
"""Starts the queues of requests to entities, which stay with their entities, and expire."""

_log: Final = get_logger("tenure.app")


def _stores_beside_links(link: Path) -> set[Path]:
    """Return the existing stores beside this link, and beside those at the same place in other releases' folders."""
    link = link.parent.resolve() / link.name
    links = {link}
    for release in link.parents[:RELEASE_DEPTH]:
        try:
            links |= {each / link.relative_to(release) for each in release.parent.iterdir()}
        except OSError:
            break
    stores = (store_path_for(each) for each in links if os.path.realpath(each) == os.path.realpath(link))
    return {each.resolve() for each in stores if os.path.exists(each)}


def collect_jobs(url: str) -> None:
    """If `url` is the store of a linked database, move the jobs of older stores into it, and warn of any risk."""
    connection = connections[DEFAULT_DB_ALIAS]
    link = database_file(connection.settings_dict) if connection.vendor == "sqlite" else None
    if link is None or not link.is_symlink() or url != Framework.current.store():
        return
    own, shared = Path(url.removeprefix("sqlite:")).resolve(), store_path_for(link.resolve())
    if own != shared.resolve():
        old, new = shlex.quote(str(own)), shlex.quote(str(shared))
        _log.warning(
            "The store %s is beside a link to the database, so deleting that folder would lose its jobs. To move it, "
            "stop all processes and run: sqlite3 %s %s && rm %s %s-* && ln -s %s %s",
            *(own, old, shlex.quote(f'.backup "{shared}"'), f"-f {old}", old, new, old),
        )
    for path in _stores_beside_links(link) - {own}:
        if problem := trio.run(_collect, path, url):
            _log.warning(
                "The store %s, beside a link to the database, has jobs that cannot move to %s yet: %s. Keep that file "
                "until `manage.py migrate` no longer warns of it.",
                *(path, own, problem),
            )


async def _collect(path: Path, url: str) -> str | None:
    """Return why jobs remain in the file, if any do."""
    try:
        return await _move_all(path, url) if os.path.exists(path) else None  # noqa: ASYNC240 (one system call)
    except LeasesError as error:
        return str(error)


async def _move_all(path: Path, url: str) -> str | None:
    problem = None
    async with open_store(f"sqlite:{path}") as old, open_store(url) as new:
        tables = await open_job_store(old, "", create=False)
        for app in [] if tables is None else await tables.apps():
            source, target = await open_job_store(old, app, create=False), await open_job_store(new, app)
            assert source is not None
            assert target is not None
            paused = {each.name for each in await source.control.overview(None, with_counts=False) if each.is_paused}
            interrupted = {each.job.queue for each in await source.held(_SOURCE)}
            for queue in await source.queues():
                has_jobs = queue.unfinished or queue.failed or queue.name in interrupted
                if not has_jobs or queue.name.startswith(_REQUESTS):
                    continue
                if queue.workers:
                    problem = f"stop its worker {queue.workers[0].name}"
                    continue
                if queue.name in paused:
                    await target.control.set_paused(queue.name, queue.capacity, is_paused=True)
                if count := await _move_queue(source, target, queue.name, queue.capacity):
                    text = "Moved %d jobs of %s from %s to %s. Any entities and results remain in the old file."
                    _log.warning(text, count, queue.name, path, new.uid)
    return problem


async def _move_queue(source: JobStore, target: JobStore, queue: str, capacity: int) -> int:
    """Return the number of jobs moved. It begins with those that an interrupted move has left held."""
    count = 0
    jobs = [each.job for each in await source.held(_SOURCE) if each.job.queue == queue]
    jobs = jobs or await source.hold_stored(queue, _PAGE, _SOURCE, _TOKEN)
    while jobs:
        count += await target.restore(jobs, capacity)  # It skips an id that exists, so it can be repeated.
        await source.drop_held(_SOURCE, _TOKEN + 1, [job.id for job in jobs])
        jobs = await source.hold_stored(queue, _PAGE, _SOURCE, _TOKEN)
    return count
