"""Faults drawn from the seed. Each includes its repair, so any subset of them is a valid schedule."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final, Literal, TypeAlias, final, get_args

import attrs
import trio

from ._network import STORE

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence
    from random import Random

    from ._host import SimulatedHost
    from ._simulation import Simulation
    from ._world import World

FaultKind: TypeAlias = Literal[
    "partition", "one_way_partition", "latency", "reset", "crash", "kill", "pause", "clock_skew", "store_outage",
    "lost_replies",
]  # fmt: skip
KINDS: Final[tuple[FaultKind, ...]] = get_args(FaultKind)

_LONGEST: Final = (2.0, 15.0, 40.0)
"""Upper bounds for a fault's length in seconds, on both sides of the default lease TTLs and link timeouts."""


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

    @property
    def subject(self) -> str:
        if self.kind in ("partition", "one_way_partition"):
            return f"{self.kind} " + (" | " if self.kind == "partition" else " -/-> ").join(map(",".join, self.sides))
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
        length = min(random.uniform(0, random.choice(_LONGEST)), duration - delay)
        yield RandomFault(random.choice(kinds), delay, length, host, sides, random.random())


@final
class FaultInjector:
    """Applies and repairs random faults."""

    def __init__(self, simulation: Simulation, world: World) -> None:
        self._simulation = simulation
        self._world = world
        self._active: set[str] = set()

    async def inject(self, number: int, fault: RandomFault) -> None:
        """Apply `fault` at its time and then repair it. Skip it if it cannot apply or is already in effect."""
        await trio.sleep(fault.delay)
        # Checked after the sleep, so that disabling a fault does not change the run before that fault's time.
        if self._world.enabled is not None and number not in self._world.enabled:
            return
        is_crash = fault.kind in ("crash", "kill")
        if fault.subject in self._active or ((is_crash or fault.kind == "pause") and fault.host.state != "running"):
            return
        length = "" if fault.kind == "reset" else f" for {fault.length:.1f} s"
        self._world.faults[number] = f"at {trio.current_time():.3f} s: {fault.subject}{length}"
        self._active.add(fault.subject)
        repair = self._apply(fault)
        try:
            await trio.sleep(fault.length if length else 0)
        finally:
            self._active.remove(fault.subject)
            if not self._world.finished.is_set():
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
                repair = partial(host.set_clock_skew, world.skew.get(host.name, 0.0))
                host.set_clock_skew(round(600 * fault.severity - 300))
            case "store_outage":
                repair = simulation.start_store if world.stores.available else None
                simulation.stop_store()
            case "lost_replies":
                repair = partial(simulation.lose_store_replies, world.stores.reply_loss)
                simulation.lose_store_replies(fault.severity)
        return repair

    def _heal(self, pairs: frozenset[tuple[str, str]], subject: str) -> None:
        network = self._world.network
        if pairs in network.partitions:
            network.partitions.remove(pairs)
            network.retransmit()
            self._world.record(f"healed {subject}")
