"""`tenure migrate --jobs-to-channels`."""

import json

import attrs
import trio

from actors._errors import ActorError
from actors._existing_store import missing_store
from actors._jobs.etcd._import._export import ExportedQueue, export_jobs
from actors.cli._help import fail
from leases import LeaseContractViolation, LeasesError, open_store


def move_jobs_to_channels(url: str, app: str | None, *, as_json: bool) -> int:
    """Move the jobs of one app, or of all, and return the exit status."""
    try:
        if problem := trio.run(missing_store, url):
            return fail("migrate", problem, 1)
        queues = trio.run(_export, url, app)
    except LeaseContractViolation as error:
        return fail("migrate", str(error), 2)
    except (ActorError, LeasesError) as error:
        return fail("migrate", str(error), 1)
    if as_json:
        print(json.dumps({"queues": [attrs.asdict(queue) for queue in queues]}))
        return 0
    for queue in queues:
        print(
            f"Moved {queue.unfinished} unfinished and {queue.failed} failed jobs of {queue.queue} in app {queue.app}."
        )
    print(f"The job table has no unfinished or failed jobs{'' if app is None else f' of app {app}'}.")
    return 0


async def _export(url: str, app: str | None) -> list[ExportedQueue]:
    async with open_store(url) as store:
        return await export_jobs(store, app)
