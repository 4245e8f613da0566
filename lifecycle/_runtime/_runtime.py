"""Entry points: `Runtime.run` for a whole process and `open_runtime` inside an existing Trio program."""

import os
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import asynccontextmanager
from typing import final

import trio

from lifecycle._errors import AlreadyInTrio, ContractViolation
from lifecycle._report._publish import publish
from lifecycle._report._report import ShutdownReport
from lifecycle._util._event_loop import require_trio
from lifecycle._util._logs import get_logger

from ._config import RuntimeConfig, RuntimePlan
from ._coordinator import RuntimeCoordinator, RuntimeHandle
from ._resources import RuntimeResources
lazy from ._context import ServiceContext

__all__ = ["Runtime", "RuntimeHandle", "open_runtime"]


_log = get_logger("tenure.lifecycle")


@final
class Runtime:
    """A single-use runtime that calls `trio.run`. Create it with `Runtime.plan(config).build()`.

    In a child that the process forks while any runtime is open:

    - The signal handlers of Tenure and Trio are gone, so `terminate()` and Ctrl-C act as in any Python program.
    - No Trio run is active. The child can start its own, but cannot use the parent's actors, thread pools or stores.
    - Tenure's listeners, connections, file locks and pipes are closed. Files and sockets that the application opened
      stay open.
    - The parent's tasks never continue. When the code that forked ends, the child exits without running `atexit` hooks
      or Tenure's shutdown.

    Example::

        async def main(context):
            context.group.spawn(trio.sleep, 0.01)

        report = Runtime.plan(RuntimeConfig(name="orders")).build().run(main)
        assert report.is_healthy()  # The shutdown waited for the task.
    """

    def __init__(self, plan: RuntimePlan, clock: trio.abc.Clock | None = None) -> None:
        self._ran = True  # suppress the __del__ warning if construction fails
        self._config = plan.config
        self._resources = RuntimeResources(plan.config)
        self._clock = clock
        self._pid = os.getpid()
        self._ran = False

    @staticmethod
    def plan(config: RuntimeConfig | None = None) -> RuntimePlan:
        """Validate a configuration without any I/O. Raises `ConfigInvalid`, listing every problem."""
        return RuntimePlan(RuntimeConfig() if config is None else config)

    def run[*Ts](self, main: Callable[[ServiceContext, *Ts], Awaitable[object]], *args: *Ts) -> ShutdownReport:
        """Run `main(context, *args)` with the root context, shut down, and return the report.

        Graceful shutdown starts when `main` returns, on SIGINT or SIGTERM, on an unhandled task exception, or on
        request. `main` is cancelled when all tasks have finished or at the work deadline.

        If `main` raises, all tasks are cancelled and the exception propagates once they finish. Unhandled task
        exceptions are raised in one flat exception group. Both carry a `report` attribute.

        If tasks outlast the deadline, they are reported and the process exits with status 70, unless
        `on_overrun` is "wait". Raises `AlreadyInTrio` inside Trio and `ContractViolation` on a second call.
        """
        if trio.lowlevel.in_trio_run():
            raise AlreadyInTrio
        if self._ran:
            raise ContractViolation(
                f"Runtime {self._config.name!r} has already been run. Build a new one from the same plan."
            )
        self._ran = True
        coordinator = RuntimeCoordinator(self._config, self._config.on_overrun or "exit", self._resources)

        async def program() -> ShutdownReport:
            async with coordinator.opened() as context:
                await main(context, *args)
            assert coordinator.report is not None, "leaving the block produces the report"
            return coordinator.report

        return trio.run(program, clock=self._clock)

    def __del__(self) -> None:
        # Forgetting to call run() would otherwise be silent.
        if not getattr(self, "_ran", True) and self._pid == os.getpid():
            name = self._config.name
            _log.warning("runtime %s was built and never run", name)
            publish(ShutdownReport(name, reason="dropped", outcome="never run"), self._config.report_sink)


@asynccontextmanager
async def open_runtime(config: RuntimeConfig | None = None) -> AsyncGenerator[ServiceContext]:
    """Open a runtime inside an existing Trio program and yield its root context.

    A normal exit drains all tasks, and an exception cancels them. The block waits for them, after which
    `context.runtime.report` is set. Any other shutdown request cancels the block, without raising, when the tasks
    finish or at the work deadline. Exceptions propagate as in `Runtime.run`.

    Without a `config`, no signal handlers are installed. `on_overrun` defaults to "wait". Raises `ConfigInvalid` or the
    errors of `RuntimePlan.build`.
    """
    require_trio("open_runtime")
    plan = Runtime.plan(RuntimeConfig(signals=False) if config is None else config)
    coordinator = RuntimeCoordinator(plan.config, plan.config.on_overrun or "wait", RuntimeResources(plan.config))
    async with coordinator.opened() as context:
        yield context
