"""Decide when the topology of `tenure run` has finished starting, for `/readyz`.

A topology function does not return while it serves, so its return cannot mark the end of startup. It either reports
that through Trio's `task_status` protocol, or it is observed waiting for shutdown.
"""

import inspect
from collections.abc import Awaitable, Callable

import trio

from actors import System
from actors._model.core._slow_start import SLOW_START
from lifecycle._util._callables import layers, name_of, signature_of
from lifecycle._util._logs import get_logger
lazy from lifecycle import ServiceLifecycle

POLL_INTERVAL = 0.02
"""Seconds between checks during startup."""

ASSUME_STARTED_AFTER = 10.0
"""Seconds after which a topology that has no way to report the end of its startup counts as started."""

_log = get_logger("tenure.cli")


class _Readiness:
    """The `task_status` argument of a topology."""

    def __init__(self, service: ServiceLifecycle) -> None:
        self._service = service

    def started(self, value: object = None) -> None:
        """Mark the service ready, unless it is already shutting down."""
        if self._service.state == "starting":
            self._service.mark_ready()


async def run_topology(
    function: Callable[..., Awaitable[object]], system: System, service: ServiceLifecycle, *, is_app: bool = False
) -> None:
    """Run `function(system)` and mark `service` ready when it has finished starting.

    With `is_app`, the function is Tenure's own, so no warning tells the user to change it.
    """
    readiness = _Readiness(service)

    async def warn_if_unready() -> None:
        await trio.sleep(SLOW_START)
        if service.state != "starting":
            return
        if is_app:
            _log.warning(
                "/readyz is not ready after %g s, because app %r has not finished starting. Check that its store is "
                "reachable, that its around_run hooks yield, and that its actors finish starting.",
                SLOW_START,
                system.name,
            )
        else:
            _log.warning(
                "/readyz is not ready after %g s, because %s has not finished starting. When it has, it must await "
                "system.wait_stopped() directly, or take a task_status parameter and call task_status.started().",
                SLOW_START,
                name_of(function),
            )

    if not system.stopping.is_set():
        system.service.group.spawn_cancellable(warn_if_unready, name="readiness warning")
    if "task_status" in signature_of(function).parameters:
        await function(system, task_status=readiness)
        return
    task = trio.lowlevel.current_task()
    # A function that serves from its own loop never waits for shutdown, and must not stay unready forever.
    names = {name for one in layers(function, guess=True) if inspect.isfunction(one) for name in one.__code__.co_names}
    will_wait = not names.isdisjoint({"wait_stopped", "sleep_forever"})

    async def poll() -> None:
        give_up = trio.current_time() + ASSUME_STARTED_AFTER
        while not _waits_for_shutdown(task, system):
            if not will_wait and _waits_for_idle(task):  # A service may use that wait as a part of its start.
                break
            if not will_wait and trio.current_time() >= give_up:
                _log.warning(
                    "Assuming that the service is ready after %g s. To report readiness exactly, end its function "
                    "with `await system.wait_stopped()` or call `task_status.started()`.",
                    ASSUME_STARTED_AFTER,
                )
                break
            await trio.sleep(POLL_INTERVAL)
        readiness.started()

    if not system.stopping.is_set():
        system.service.group.spawn_cancellable(poll, name="readiness")
    await function(system)


def _waits_for_idle(task: trio.lowlevel.Task) -> bool:
    return any(frame.f_code is System.wait_idle.__code__ for frame, _ in task.iter_await_frames())


def _waits_for_shutdown(task: trio.lowlevel.Task, system: System) -> bool:
    for frame, _ in task.iter_await_frames():
        if frame.f_code in (System.wait_stopped.__code__, trio.sleep_forever.__code__):
            return True
        if frame.f_globals.get("__name__", "").startswith("trio."):
            # Stop at the first Trio frame: trio.sleep() is itself built on sleep_forever().
            return frame.f_locals.get("self") is system.stopping
    return False
