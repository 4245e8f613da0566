"""Run the pipeline in its own runtime and collect the result."""

import os
import stat
import time
from pathlib import Path

from actors import StartFailed
from lifecycle import Runtime, RuntimeConfig, ShutdownReport, leaves

from ._checkpoint import Checkpoint, load
from ._errors import DemoError, checkpoint_refused, checkpoint_unwritable, path_unusable
from ._files import reason_of
from ._full._result import FullResult
from ._pipeline import Pipeline
from ._result import Repairs, Result
from ._settings import Settings
lazy from ._full._service import run_service


def run(settings: Settings) -> Result:
    """Count the files in `settings.path` and return the result.

    Blocks and starts its own Trio run. Ctrl-C triggers a graceful shutdown within `settings.within` seconds.

    Raises `DemoError` if there are no input files or the checkpoint is unusable. Other failures propagate.
    """
    began = time.monotonic()
    pipeline = Pipeline(settings, _load_previous(settings))
    report = _run(pipeline)
    system = pipeline.system
    return Result(
        settings=settings,
        checkpoint=(load(settings.checkpoint_path()) if pipeline.has_saved else None) or pipeline.earlier,
        expected=pipeline.expected,
        resumed=pipeline.resumed,
        seconds=time.monotonic() - began,
        repairs=Repairs(
            crashes=0 if system is None else system.crashes,
            restarts={ref.path: ref.generation - 1 for ref in pipeline.workers},
            dead_letters=0 if system is None else system.dead_letters.count,
        ),
        report=report,
    )


def _run(pipeline: Pipeline) -> ShutdownReport:
    config = RuntimeConfig(name="demo", shutdown_within=pipeline.settings.within)
    try:
        return Runtime.plan(config).build().run(pipeline.main)
    except StartFailed as failure:
        if isinstance(failure.cause, DemoError):
            raise failure.cause from failure
        raise
    except ExceptionGroup as failures:
        # One actor's failure can make its dependents fail too. Report the root cause.
        ours = failures.subgroup(DemoError)
        if ours is None:
            raise
        raise leaves(ours)[0] from failures


def require_directory(root: Path) -> None:
    """Raise `DemoError` unless `root` is a directory."""
    try:
        if not stat.S_ISDIR(os.stat(root).st_mode):
            raise path_unusable(root, "is not a directory")
    except OSError as error:
        raise path_unusable(root, f"cannot be read ({reason_of(error)})") from error


def _load_previous(settings: Settings) -> Checkpoint:
    """Load the unfinished checkpoint for this directory, or return an empty one to start over."""
    root, path = settings.path, settings.checkpoint_path()
    require_directory(root)
    found = load(path)
    resolved = str(root.resolve())
    if settings.checkpoint is None:
        try:
            path.parent.mkdir(parents=True, exist_ok=True)
        except OSError as error:
            raise checkpoint_unwritable(path, reason_of(error)) from error
    if found is None or found.finished or settings.fresh:
        return Checkpoint(resolved)
    if found.root != resolved:
        raise checkpoint_refused(path, f"belongs to {found.root}: name another, or give --fresh to replace it")
    return found


def run_full_(settings: Settings) -> tuple[FullResult, ShutdownReport]:
    """Run `tenure demo --full`."""
    require_directory(settings.path)
    return run_service(settings)
