"""Faults drawn from the seed. Each includes its repair, so any subset of them is a valid schedule."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from random import Random
from typing import Final, Literal, final, get_args

import attrs
import trio

from ._network import STORE
lazy from ._host import SimulatedHost
lazy from ._simulation import Simulation
lazy from ._world import World

FaultKind = Literal[
    "partition", "one_way_partition", "latency", "reset", "crash", "kill", "pause", "clock_skew", "store_outage",
    "lost_replies", "slow_disk",
]  # fmt: skip
KINDS: Final[tuple[FaultKind, ...]] = get_args(FaultKind)
DEFAULT_KINDS: Final[tuple[FaultKind, ...]] = tuple(kind for kind in KINDS if kind != "slow_disk")
"""Another default kind would change the faults of every seed that users have recorded."""

_LONGEST: Final = (2.0, 15.0, 40.0)
"""Upper bounds for a fault's length in seconds, on both sides of the default lease TTLs and link timeouts."""

_AT_IO: Final = ("crash", "kill", "pause")
_MAX_IO_POINTS: Final = 32
_MAX_IO_WAIT: Final = 60.0


@attrs.frozen
class RandomFault:
    """A fault that begins after `delay` seconds and is repaired `length` seconds later."""

    kind: FaultKind
    delay: float
    length: float
    host: SimulatedHost
    sides: tuple[list[str], list[str]]
    """The groups of a partition."""
    severity: float
    """From 0 to 1."""
    targets: Sequence[SimulatedHost]
    """All hosts that may get faults."""

    @property
    def subject(self) -> str:
        if self.kind in ("partition", "one_way_partition"):
            return f"{self.kind} " + (" | " if self.kind == "partition" else " -/-> ").join(map(",".join, self.sides))
        if self.kind == "slow_disk":
            return f"{self.kind} " + ",".join(host.name for host in self.targets)
        is_global = self.kind in ("latency", "store_outage", "lost_replies")
        return self.kind if is_global else f"{self.kind} {self.host.name}"


def draw_faults(
    random: Random,
    duration: float,
    interval: float,
    kinds: Sequence[FaultKind],
    targets: Sequence[SimulatedHost],
    names: Sequence[str],
) -> Iterator[RandomFault]:
    """Yield faults of `targets` that end within `duration`. Partitions separate one from some of `names`."""
    delay = 0.0
    while (delay := delay + random.expovariate(1 / interval)) < duration:
        host = random.choice(targets)
        others = [name for name in (*names, STORE) if name != host.name]
        others = sorted(random.sample(others, random.randint(1, len(others))))
        sides = ([host.name], others) if random.random() < 0.5 else (others, [host.name])
        length, kind = random.uniform(0, random.choice(_LONGEST)), random.choice(kinds)
        if kind == "slow_disk":  # It shows most bugs only together with a crash, so it is long and affects all targets.
            length = max(_LONGEST)
        yield RandomFault(kind, delay, min(length, duration - delay), host, sides, random.random(), targets)


@final
class FaultInjector:
    """Applies and repairs random faults."""

    def __init__(self, simulation: Simulation, world: World) -> None:
        self._simulation = simulation
        self._world = world
        self._active: set[str] = set()

    async def inject(self, number: int, fault: RandomFault, duration: float) -> None:
        """Apply `fault` at its time, and repair it within `duration`. Skip it if it cannot apply or is in effect."""
        world, end = self._world, trio.current_time() + duration
        await trio.sleep(fault.delay)
        # Checked after the sleep, so that disabling a fault does not change the run before that fault's time.
        if world.enabled is not None and number not in world.enabled:
            return
        is_crash, has_fired = fault.kind in ("crash", "kill"), trio.Event()
        repair_at: float | None = None
        repair: Callable[[], None] | None = None

        def fire(where: str = "") -> None:
            nonlocal repair_at, repair
            if has_fired.is_set():
                return
            has_fired.set()
            if fault.subject in self._active or (fault.kind in _AT_IO and fault.host.state != "running"):
                return
            now = world.clock.now
            repair_at = now if fault.kind == "reset" else min(now + fault.length, end)
            length = "" if fault.kind == "reset" else f" for {repair_at - now:.1f} s"
            world.faults[number] = f"at {now:.3f} s: {fault.subject}{where}{length}"
            self._active.add(fault.subject)
            repair = self._apply(fault)

        try:
            random = world.random(f"fault {number}")
            if fault.kind in _AT_IO and random.random() < 0.5:
                # The count is log-uniform, to reach both the start and the middle of a burst of operations.
                count, patience = int(_MAX_IO_POINTS ** random.random()), (end - trio.current_time()) / 2
                with (
                    world.io_points.armed(fault.host.name, count, partial(fire, " during I/O")),
                    trio.move_on_after(max(0.0, min(patience, _MAX_IO_WAIT))),
                ):
                    await has_fired.wait()
            fire()
            await trio.sleep_until(repair_at or 0.0)
        finally:
            if repair_at is not None:
                self._active.remove(fault.subject)
            if repair_at is not None and not world.finished.is_set():
                if repair is not None:
                    repair()
                elif is_crash and fault.host.state == "down":
                    await fault.host.restart()  # noqa: ASYNC102 (restarts before its first checkpoint)

    def _apply(self, fault: RandomFault) -> Callable[[], None] | None:
        """Apply `fault`, and return its repair if that is synchronous."""
        simulation, world, host = self._simulation, self._world, fault.host
        repair: Callable[[], None] | None = None
        match fault.kind:
            case "partition" | "one_way_partition":
                simulation.partition(*fault.sides, one_way=fault.kind != "partition")
                repair = partial(self._heal, world.network.partitions[-1], fault.subject)
            case "latency":
                repair = partial(simulation.set_latency, *world.network.latency)
                simulation.set_latency(0.001, round(0.01 + fault.severity**2, 3))
            case "reset":
                host.reset_connections()
            case "crash" | "kill":
                host.crash(power_loss=fault.kind == "crash")
            case "pause":
                repair = host.resume
                host.pause()
            case "clock_skew":
                repair = partial(host.skew_clock_, world.skew.get(host.name, 0.0))
                host.skew_clock_(round(600 * fault.severity - 300))
            case "store_outage":
                repair = simulation.start_store if world.stores.available else None
                simulation.stop_store()
            case "lost_replies":
                repair = partial(simulation.lose_store_replies, world.stores.reply_loss)
                simulation.lose_store_replies(fault.severity)
            case "slow_disk":
                repair = partial(self._set_disk_delay, fault.targets, 0.0)
                self._set_disk_delay(fault.targets, round(0.05 + 0.25 * fault.severity, 3))
        return repair

    def _set_disk_delay(self, hosts: Sequence[SimulatedHost], seconds: float) -> None:
        for host in hosts:
            self._world.disk_delay[host.name] = seconds
            self._world.record(f"disk delay {seconds:g} s", host.name)

    def _heal(self, pairs: frozenset[tuple[str, str]], subject: str) -> None:
        network = self._world.network
        if pairs in network.partitions:
            network.partitions.remove(pairs)
            network.retransmit()
            self._world.record(f"healed {subject}")
