"""A simulated machine that runs one program."""

import signal
from collections.abc import Awaitable, Callable
from contextlib import suppress
from contextvars import copy_context
from datetime import timedelta
from typing import Final, Literal, final

import trio
from trio.testing import wait_all_tasks_blocked

from actors import InvalidSetting
from lifecycle import FileLayer, leaves
from lifecycle._util._allowed_failures import assertion_in
from lifecycle._util._durations import to_seconds
from lifecycle._util._environment import ENVIRONMENT
from lifecycle._util._validation import is_number
from lifecycle._util._wall_clock import RANDOM_SKEW_LAG

from ._disk import HostDisk
from ._process import Process
from ._unwinding import unwinding_errors
lazy from ._world import World

RESTART_DELAY: Final = 1.0


@final
class SimulatedHost:
    """A machine with its own address, disk and wall clock. Create it with `Simulation.start_host`."""

    def __init__(
        self, world: World, name: str, main: Callable[[], Awaitable[object]], restart_on: tuple[type[Exception], ...], /
    ) -> None:
        self._world = world
        self._name = name
        self._main = main
        self._restart_on = restart_on
        self._disk = HostDisk()
        self._starts = 0
        self._state: Literal["running", "paused", "down"] = "down"
        self._wanted = True  # False after `stop` or `crash`, which suppress automatic restarts
        self._process = self._start()

    def __repr__(self) -> str:
        return f"<SimulatedHost {self._name!r} {self._state}>"

    @property
    def name(self) -> str:
        """The host name, by which other hosts connect to it."""
        return self._name

    @property
    def state(self) -> Literal["running", "paused", "down"]:
        """The state of the program. It is `"down"` after a crash, or once `main` has returned or raised."""
        return self._state

    @property
    def files(self) -> FileLayer:
        """The host's disk, which `LocalFiles` uses on the host. A power loss replaces this object."""
        return self._disk.files

    def crash(self, *, power_loss: bool = True) -> None:
        """End the program immediately. None of its code runs again during the test, including `finally` blocks.

        With `power_loss`, unsynced writes may be lost or torn as with `PowerCut`, and peers are not notified.
        Otherwise this is like SIGKILL: written data survives and connections are closed.

        The `finally` blocks run after the test has ended. If the host crashed in a disk write, those around the write
        start at once.
        """
        world = self._world
        world.record("power loss" if power_loss else "killed", self._name)
        self._wanted = False
        if power_loss:
            world.network.powered_off.add(self._name)
            for socket in world.sockets.of_host(self._name):
                socket.power_off()
            self._disk, lost = self._disk.after_power_loss(world.random(f"disk {self._process.name}"))
            if lost:
                world.record(f"lost {len(lost)} of the unsynced changes on disk", self._name)
        self._end()

    async def restart(self) -> None:
        """Run `main` again on the same disk, and return when all tasks are blocked. A running program is killed first.

        Cancellation interrupts only the wait.
        """
        if self._state != "down":
            self.crash(power_loss=False)
        self._process = self._start()
        await wait_all_tasks_blocked()

    async def stop(self) -> None:
        """Send SIGTERM and wait for the program to end. Cancellation interrupts only the wait.

        A runtime with `signals=True` shuts down gracefully. Without one, `main` is cancelled. A paused host is resumed.
        A second call forces the shutdown at once, as a second Ctrl-C does.
        """
        process, self._wanted = self._process, False
        if self._state != "down":
            self.resume()
            self._world.record("SIGTERM", self._name)
            if process.signal_receivers:
                with suppress(trio.WouldBlock):  # Pending signals coalesce.
                    process.signal_receivers[-1].send_nowait(signal.SIGTERM)
            else:
                process.scope.cancel()
        await process.ended.wait()

    def pause(self) -> None:
        """Suspend a running program, like SIGSTOP. Its clocks keep running, and its sockets keep buffering data."""
        if self._state == "running":
            self._state = "paused"
            self._world.record("paused", self._name)
            self._world.scheduler.suspend(self._process, "paused")

    def resume(self) -> None:
        """Continue the program if it is paused."""
        if self._state == "paused":
            self._state = "running"
            self._world.record("resumed", self._name)
            self._world.scheduler.resume(self._process, "paused")

    def reset_connections(self) -> None:
        """Reset the host's TCP connections and store watches. Data in flight is lost."""
        self._world.record("connections reset", self._name)
        for socket in self._world.sockets.of_host(self._name):
            socket.reset()
        for client in self._process.store_clients:
            client.lose_watches()

    def set_clock_skew(self, seconds: float | timedelta) -> None:
        """Set how far the wall clock is ahead (or behind, if negative). Raises `InvalidSetting` unless it is finite.

        Apps and channels notice this at once, as they notice a real step of the clock. They notice the `"clock_skew"`
        of `Simulation.inject_faults` within 30 seconds.
        """
        seconds = to_seconds(seconds)
        if not is_number(seconds):
            raise InvalidSetting(f"Clock skew must be a finite number of seconds (got {seconds!r})")
        self._world.clock_steps[self._name] = self._world.clock_steps.get(self._name, 0) + 1
        self.skew_clock_(seconds)

    def skew_clock_(self, seconds: float) -> None:
        """Set the skew of a random fault, which Tenure's own clocks notice within `RANDOM_SKEW_LAG`."""
        self._world.record(f"clock skew {seconds:+g} s", self._name)
        self._world.skew[self._name] = seconds
        for delay in (0.0, RANDOM_SKEW_LAG):
            self._world.clock.call_at(self._world.clock.now + delay, self._world.stores.wake_entity_hosts)

    def _start(self) -> Process:
        world = self._world
        self._starts += 1
        self._state, self._wanted = "running", True
        world.record("started", self._name)
        world.network.powered_off.discard(self._name)
        world.network.retransmit()
        process = Process(world, self._name, self._starts, self._disk.files)
        context = copy_context()
        context.run(ENVIRONMENT.set, process)
        context.run(world.nursery.start_soon, self._run, process)
        return process

    async def _run(self, process: Process) -> None:
        world = self._world
        error = await process.run(self._main)
        if world.finished.is_set():
            return
        world.record("exited" if error is None else f"exited with {error!r}")
        self._end()
        if error is None or (isinstance(error, SystemExit) and not error.code):
            return
        if (failure := self._failure_in(error)) is None:
            world.clock.call_at(trio.current_time() + RESTART_DELAY, lambda: self._restart_after(process))
        else:
            world.finish(failure)

    def _failure_in(self, error: BaseException) -> BaseException | None:
        """Return what fails the test when the program raises `error`, or None if it is restarted."""
        failure: BaseException | None = error
        if all(isinstance(leaf, self._restart_on) for leaf in leaves(error)):
            is_expected = any(issubclass(kind, AssertionError) for kind in self._restart_on)
            failure = None if is_expected or not self._world.checks_assertions else assertion_in(error)
        if failure is not None:
            failure.add_note(f"raised on the simulated host {self._name!r}")
        return failure

    def unwinding_failure_(self) -> BaseException | None:
        """Return an exception that would fail the test once the cleanup of a program of this host had finished."""
        for process in self._world.processes:
            if process.host == self._name and process.task is not None:
                for error, ends_host in unwinding_errors(process.task):
                    if (ends_host or self._world.checks_assertions) and (failure := self._failure_in(error)):
                        failure.add_note("Its cleanup was still running when the test or the host ended.")
                        return failure
        return None

    def _restart_after(self, process: Process) -> None:
        if self._wanted and self._process is process and not self._world.finished.is_set():
            self._process = self._start()

    def _end(self) -> None:
        """Release what the operating system releases when a process dies."""
        self._state = "down"
        self._world.scheduler.suspend(self._process, "down")
        self._disk.files.kill()
        for socket in self._world.sockets.of_host(self._name):
            socket.close()
        for client in self._process.store_clients:
            client.lose_watches()
        self._process.ended.set()
