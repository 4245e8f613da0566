"""`tenure run`."""

from __future__ import annotations

import sys
import traceback
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Literal

from cyclopts import Parameter
from cyclopts.validators import Number

from actors.cli._app import AsJson
from actors.cli._help import UsageError, fail

if TYPE_CHECKING:
    from actors.page import PageSettings
    from lifecycle import RuntimeConfig, ServiceContext, ShutdownReport

    from ._entry_point import Topology

INTERRUPTED = 130


def run(
    topology: Annotated[str, Parameter(name="MODULE:FUNCTION")],
    /,
    *,
    within: Annotated[
        float,
        Parameter(metavar="SECONDS", env_var="TENURE_SHUTDOWN_TIMEOUT_SECONDS", validator=Number(gte=0, lte=86400)),
    ] = 30.0,
    drain_delay: Annotated[
        float, Parameter(metavar="SECONDS", env_var="TENURE_DRAIN_DELAY_SECONDS", validator=Number(gte=0, lte=86400))
    ] = 0.0,
    report: Annotated[Path | None, Parameter(metavar="FILE")] = None,
    log_level: Annotated[
        Literal["debug", "info", "warning", "error"] | None,
        Parameter(metavar="LEVEL", env_var="TENURE_LOG_LEVEL"),
    ] = None,
    log_level_file: Annotated[Path | None, Parameter(metavar="FILE")] = None,
    page: Annotated[str | None, Parameter(metavar="[HOST:]PORT", env_var="TENURE_PAGE")] = None,
    admin_token_file: Annotated[Path | None, Parameter(metavar="FILE")] = None,
    as_json: AsJson = False,
) -> int:
    """Run a topology of actors until it has ended, or a signal ends it.

    The function is what would stand in the block of `open_system`: when it returns, the actors finish what is in their
    mailboxes, and the program ends. `await system.wait_stopped()` is how one that serves waits for its signal.

    SIGTERM and Ctrl-C let everything finish what is in hand, within the deadline; a further one ends it at once. The
    shutdown report at the end goes to the standard error.

    Exit status: 0 everything ended in order; 1 something failed; 2 the arguments, or what they name, cannot be used; 70
    something did not end by the deadline (the report names it); 130 interrupted, and not all that was in hand could be
    finished.

    Args:
        topology: An async function that takes a `System` or a `ServiceContext`, from the current directory or what is
            installed.
        within: Graceful shutdown timeout.
        drain_delay: After a signal, fail /readyz but keep serving for this long. Counts toward --within.
        report: Write the shutdown report there, as JSON, instead of printing it.
        log_level: What is logged to the standard error; info, unless the module has set up its log itself.
        log_level_file: Take the level from this file instead; SIGHUP has it read again.
        page: Serve the live page there, with probes, and with metrics where prometheus-client is installed.
        admin_token_file: The token with which actors can be stopped and restarted on the page.
    """
    from ._entry_point import find_topology

    shown = None
    try:
        found = find_topology(topology)
        # Only now: this loads Trio.
        from lifecycle import RuntimeConfig

        from ._log_level import read_level, start_log

        sink = _Reporter(report, as_json).take
        config = RuntimeConfig(name=found.name, shutdown_within=within, drain_delay=drain_delay, report_sink=sink)
        if config.mistakes():
            raise UsageError(f"Invalid --within or --drain-delay: {'; '.join(config.mistakes())}")
        start_log(log_level if log_level_file is None else read_level(log_level_file))
        if report is not None:
            report.open("a").close()
        if page is not None:
            from ._run_page import page_settings

            if found.takes_context:
                raise UsageError(f"{topology}: the live page shows a `System`, and this takes a `ServiceContext`")
            shown = page_settings(page, admin_token_file)
    except UsageError as error:
        return fail("run", str(error), 2)
    except OSError as error:
        return fail("run", f"{report} cannot be written: {error.strerror or error}", 2)
    return _run(found, config, log_level_file, shown)


def _run(topology: Topology, config: RuntimeConfig, level: Path | None, page: PageSettings | None) -> int:
    from actors import open_system
    from lifecycle import Runtime

    from ._log_level import follow_level

    async def main(context: ServiceContext) -> None:
        if level is not None:
            follow_level(level)
        if topology.takes_context:
            await topology.function(context)
            return
        async with open_system(context, name=topology.name, shutdown_within=config.shutdown_within) as system:
            if page is None:
                await topology.function(system)
            else:
                from ._run_page import open_page
                from ._run_readiness import run_topology

                await run_topology(topology.function, system, await open_page(system, page))

    try:
        report = Runtime.plan(config).build().run(main)
    except UsageError as error:
        return fail("run", str(error), 2)
    except Exception as error:
        traceback.print_exception(error)
        return 1
    return _status(report)


def _status(report: ShutdownReport) -> int:
    totals = report.totals()
    if report.reason == "signal" and totals.timed_out and not (totals.failed or totals.panicked or totals.leaked):
        return INTERRUPTED
    return 0 if report.is_healthy() else 1


class _Reporter:
    """Writes the report, or shows it."""

    def __init__(self, file: Path | None, as_json: bool) -> None:
        self._file = file
        self._as_json = as_json

    def take(self, report: ShutdownReport) -> None:
        """Called once, also when the process is about to be ended."""
        is_written = self._file is not None and self._write(self._file, report)
        if self._as_json:
            print(report.to_json(), flush=True)
        elif not is_written:
            print(report.render(), file=sys.stderr, flush=True)

    def _write(self, file: Path, report: ShutdownReport) -> bool:
        try:
            file.write_text(f"{report.to_json()}\n", encoding="utf-8")
        except OSError as error:
            fail("run", f"{file} cannot be written: {error.strerror or error}", 1)
            return False
        return True
