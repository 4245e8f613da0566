"""Spawn the pipeline's actors and feed them files.

main ──Read──▶ readers ──Count──▶ workers (supervised, with injected crashes)
                  │
                  └────Counted──▶ tally ──▶ checkpoint

Read and Count are requests. Waiting for their replies provides backpressure. Counted is one-way.
"""

from collections.abc import Generator, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import final

import attrs
import trio

from actors import ActorStopped, Backoff, Ref, StartFailed, System, SystemStopped, one_for_one, open_system
from lifecycle import ServiceContext

from ._checkpoint import Checkpoint
from ._display import Display, write_status
from ._errors import DemoError, path_unusable
from ._files import DirectoryListing, list_files
from ._messages import Count, Read
from ._reader import Reader
from ._settings import Settings
from ._tally import Tally
from ._worker import CrashPlan, Worker

READERS = 4

# Crashes are expected here, so the restart limit is high. Backoff throttles a crash loop.
RESTART_STRATEGY = one_for_one(max_restarts=1000, within=5, backoff=Backoff(0.01, max=0.1, jitter=0.2))


@final
@attrs.define
class Pipeline:
    """One run of the demo. A runtime executes `main`; the attributes hold the outcome afterward."""

    settings: Settings
    earlier: Checkpoint
    """Results from previous runs."""
    resumed: int = 0
    """Number of files reused from previous runs."""
    expected: int = 0
    """Total number of input files."""
    system: System | None = None
    workers: tuple[Ref[Count], ...] = ()
    has_saved: bool = False
    """Whether this run has written a checkpoint."""

    async def main(self, context: ServiceContext) -> None:
        """List the files and run the actors that count them."""
        settings = self.settings
        listing = await trio.to_thread.run_sync(list_files, settings.path, settings.limit, abandon_on_cancel=True)
        require_files(settings.path, listing)
        resumed = Checkpoint(
            self.earlier.root,
            counted={path: each for path, each in self.earlier.counted.items() if listing.files.get(path) == each.file},
            failed=listing.errors,
        )
        self.resumed = len(resumed.counted)
        self.expected = len(listing.files)
        context.group.spawn_service(self._announce_interrupt, context, name="announcer")
        async with open_system(context, name="pipeline", shutdown_within=settings.within, seed=settings.seed) as system:
            self.system = system
            with until_stopped(system):
                await self._count(system, listing, resumed)

    async def _count(self, system: System, listing: DirectoryListing, resumed: Checkpoint) -> None:
        settings = self.settings
        threads = trio.CapacityLimiter(READERS)
        tally = await system.spawn(
            Tally, listing.files, resumed, settings.checkpoint_path(), settings.every, name="tally"
        )
        self.has_saved = True
        workers = await system.pool(
            Worker,
            CrashPlan(settings.seed, settings.fault_rate),
            size=settings.workers,
            name="workers",
            strategy=RESTART_STRATEGY,
        )
        self.workers = workers.members
        readers = [
            await system.spawn(
                Reader,
                settings.path,
                workers,
                tally,
                threads,
                name=f"reader-{number}",
                # Readers stop first, so that files in flight still reach the workers and the tally.
                needs=[tally, workers.supervision.ref],
            )
            for number in range(1, READERS + 1)
        ]
        if settings.terminal is not None and settings.terminal.isatty():
            await system.spawn(Display, tally, settings.terminal, name="display", needs=[tally])
        began = trio.current_time()
        step = settings.pace / self.expected
        left = (path for path in listing.files if path not in resumed.counted)
        work = ((path, began + number * step) for number, path in enumerate(left))
        async with trio.open_nursery() as nursery:
            for reader in readers:
                nursery.start_soon(self._feed, reader, work, system)
        system.service.runtime.request_shutdown("finished")  # same shutdown path as Ctrl-C

    async def _feed(self, reader: Ref[Read], work: Iterator[tuple[str, float]], system: System) -> None:
        """Send files to `reader` one at a time, each no earlier than its scheduled time."""
        with until_stopped(system):
            for path, due in work:
                await trio.sleep_until(due)
                await reader.ask(Read(path))

    async def _announce_interrupt(self, context: ServiceContext) -> None:
        await context.stopping.wait()
        if context.deadline.reason == "signal" and self.settings.terminal is not None:
            limit = f"within {self.settings.within:g} s (Ctrl-C again to abort)"
            write_status(self.settings.terminal, f"interrupted: finishing files in flight, {limit}\n")


@contextmanager
def until_stopped(system: System) -> Generator[None]:
    """Suppress the errors that actor calls raise because the system is shutting down."""
    try:
        yield
    except (SystemStopped, ActorStopped, StartFailed) as error:
        if not system.stopping.is_set() or isinstance(error.__cause__, DemoError):
            raise


def require_files(root: Path, listing: DirectoryListing) -> None:
    if not listing.files:
        why = listing.errors.get(".")
        raise path_unusable(root, "contains no files" if why is None else f"cannot be read ({why})")
