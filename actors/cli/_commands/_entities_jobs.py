"""Describe the jobs of an entity for `tenure entities show`, as `tenure jobs` sees them."""

from collections.abc import Callable, Sequence

import trio

from actors._jobs._store import open_app_store
from actors._jobs.monitor import JobBrowser, JobMonitor
from actors.app._internals import route_of
from leases import LeasesError

lazy from ._store_argument import StoreArgument


def describe_jobs(
    store: StoreArgument, jobs: Sequence[tuple[str, str]], warn: Callable[[str], None]
) -> list[dict[str, object]]:
    """Return a JSON value for each pair of an app and an id. It has only the id if the job cannot be read."""
    found: dict[str, dict[str, object]] = {}
    for app in dict.fromkeys(app for app, _ in jobs):
        try:
            found |= trio.run(_read, store, app, [id for owner, id in jobs if owner == app])
        except LeasesError as error:  # A role that may only read tables still gets the rest of the entity.
            warn(f"Warning: cannot read the jobs of {app}: {error}")
    return [found.get(id, {"id": id}) for _, id in jobs]


async def _read(store: StoreArgument, app: str, ids: Sequence[str]) -> dict[str, dict[str, object]]:
    definitions = route_of(store.app).registry.jobs if store.app is not None and store.app.name == app else {}
    async with open_app_store(store.url, app) as opened:
        jobs = await JobBrowser(JobMonitor(opened, definitions)).summaries(ids)
    return {
        job.id: {**job.fields(), "error": job.error or None, "reason": job.reason and job.reason._asdict()}
        for job in jobs
    }
