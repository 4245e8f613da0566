"""The object through which a test starts hosts and injects faults."""

from collections.abc import Awaitable, Callable, Iterable
from datetime import timedelta
from itertools import combinations, count, permutations, product
from typing import Final, cast, final

import trio
from trio.testing import wait_all_tasks_blocked

from actors import InvalidSetting
from actors.testing._observation import TEST
from lifecycle._util._durations import to_seconds
from lifecycle._util._validation import is_number

from ._host import SimulatedHost
from ._network import SERVERS, STORE
from ._random_faults import DEFAULT_KINDS, KINDS, FaultInjector, FaultKind, draw_faults
lazy from ._world import World

_RESERVED: Final = ("", STORE, *SERVERS, TEST, "localhost")


@final
class Simulation:
    """Simulated hosts with their network and stores. Get one from the `simulation` fixture or `run_simulation`.

    Methods raise `InvalidSetting` for invalid arguments. All times are in virtual seconds.

    Trio's clock starts at 0, and `time.monotonic` and `time.perf_counter` follow it. The wall clock, including
    `time.time` and `datetime.now`, starts at 2030-01-01 00:00 UTC. Code that blocks the event loop with `time.sleep` or
    a busy wait stalls its own host while the other hosts continue, and a crash cannot interrupt it.

    In a simulated thread, `time.sleep`, `threading.Event` and `trio.from_thread` wait in virtual time. A sleep inside
    `with lock:` lets nothing else run.

    `SimulatedHost.stop` sends SIGTERM to a host's runtime. Open that runtime with `open_runtime(config)`, because
    `Runtime.run` would start a Trio run of its own.

    The test and each store run on hosts of their own, whose names `partition` lists. A store request that is lost on
    the way times out after 5 seconds.

    The hosts share module globals. Only a global `LocalFiles`, `AdminApp`, `Schedule`, `Node`, `MetadataWriter` or
    `MetadataTargets` has separate state for each start of each host. The lazy imports of the application and its
    libraries are resolved before the run, so that this also holds for the modules that they name.
    """

    def __init__(self, world: World, /) -> None:
        self._world = world
        self._hosts: dict[str, SimulatedHost] = {}
        self._fault_numbers = count(1)
        self._fault_random = world.random("faults")
        self._injector = FaultInjector(self, world)

    def __repr__(self) -> str:
        return f"<Simulation seed={self.seed} hosts={list(self._hosts)}>"

    @property
    def seed(self) -> int:
        """The seed of this run."""
        return self._world.seed

    async def start_host[*Ts](
        self,
        name: str,
        main: Callable[[*Ts], Awaitable[object]],
        *args: *Ts,
        restart_on: type[Exception] | tuple[type[Exception], ...] = (),
    ) -> SimulatedHost:
        """Run `main(*args)` on a new host, and return when all tasks are blocked.

        `name` is a unique host name or IPv4 address. An exception from `main` fails the test, unless it matches
        `restart_on`: then `main` runs again after one second, as under a service manager. A failed assertion matches
        only if `restart_on` names `AssertionError`. Cancellation interrupts only the wait.
        """
        if not isinstance(name, str):  # pyright: ignore[reportUnnecessaryIsInstance]
            raise InvalidSetting(f"The first argument of start_host must be a host name (got {name!r})")
        if name in self._hosts or name in _RESERVED:
            raise InvalidSetting(f"The host name {name!r} is reserved or already in use")
        errors = restart_on if isinstance(restart_on, tuple) else (restart_on,)
        if not all(isinstance(each, type) and issubclass(each, BaseException) for each in _listed(errors)):
            raise InvalidSetting(f"restart_on must be an exception class or a tuple of them (got {restart_on!r})")
        self._world.add_address(name)
        host = self._hosts[name] = SimulatedHost(self._world, name, lambda: main(*args), errors)
        await wait_all_tasks_blocked()
        return host

    def partition(self, *groups: Iterable[SimulatedHost | str] | SimulatedHost, one_way: bool = False) -> None:
        """Block traffic between two or more groups of hosts until `heal`. Partitions accumulate.

        A group is one or more hosts or their names, where `"test"` is the test function and `"store"` is all of
        `"store:etcd"`, `"store:redis"` and `"store:postgresql"`. Hosts in no group are unaffected. With `one_way`, only
        traffic from an earlier group to a later one is blocked.
        """
        names = [_host_names(group, "A partition group") for group in groups]
        members = [[each for name in group for each in (SERVERS if name == STORE else [name])] for group in names]
        listed = [name for group in members for name in group]
        if unknown := [name for name in listed if name not in (*self._hosts, *SERVERS, TEST)]:
            raise InvalidSetting(f"Unknown hosts in partition: {unknown}")
        if len(names) < 2 or not all(names) or len(set(listed)) < len(listed):
            raise InvalidSetting(f"A partition needs at least two nonempty groups with no host in common (got {names})")
        sides = combinations(members, 2) if one_way else permutations(members, 2)
        self._world.network.partitions.append(frozenset(pair for one, other in sides for pair in product(one, other)))
        self.log("partition " + (" -/-> " if one_way else " | ").join(",".join(group) for group in names))

    def heal(self) -> None:
        """Remove all partitions. Connections that are still open deliver their delayed data."""
        self._world.network.partitions.clear()
        self._world.network.retransmit()
        self.log("all partitions healed")

    def set_latency(self, minimum: float | timedelta, maximum: float | timedelta | None = None) -> None:
        """Set the range of the one-way network delay, initially 0.0002 to 0.002. `maximum` defaults to `minimum`."""
        minimum = to_seconds(minimum)
        maximum = minimum if maximum is None else to_seconds(maximum)
        if not (is_number(minimum) and is_number(maximum) and 0 <= minimum <= maximum):
            raise InvalidSetting(f"Latency must be finite, with 0 <= minimum <= maximum (got {minimum!r}, {maximum!r})")
        self._world.network.latency = minimum, maximum
        self.log(f"latency {minimum:g} to {maximum:g} s")

    def stop_store(self) -> None:
        """Begin an outage of etcd, Redis and PostgreSQL. Requests fail and watches end; leases and data are kept."""
        self._world.stores.set_available(False)
        self._world.record("stopped", STORE)

    def start_store(self) -> None:
        """End the store outage. As in etcd, every lease is reset to its full TTL."""
        self._world.stores.set_available(True)
        self._world.record("started", STORE)

    def lose_store_replies(self, probability: float) -> None:
        """Lose each reply from etcd, Redis and PostgreSQL with `probability`. The request takes effect, but times out.

        With a quarter of that probability, a PostgreSQL request instead takes effect up to 5 seconds after its timeout.
        """
        if not (is_number(probability) and 0 <= probability <= 1):
            raise InvalidSetting(f"probability must be from 0 to 1 (got {probability!r})")
        self._world.stores.reply_loss = probability
        self._world.record(f"loses {probability:.0%} of replies", STORE)

    async def inject_faults(
        self,
        duration: float | timedelta,
        *,
        hosts: Iterable[SimulatedHost | str] | SimulatedHost | None = None,
        kinds: Iterable[FaultKind] | FaultKind | None = None,
        interval: float | timedelta = 8.0,
    ) -> None:
        """Inject faults drawn from the seed for `duration` seconds. All are repaired on return or cancellation.

        Faults begin every `interval` seconds on average, last up to 40 seconds and may overlap. `hosts` is one or more
        hosts or their names, and defaults to all. `kinds` is one or more of `"partition"`, `"one_way_partition"`,
        `"latency"`, `"reset"`, `"crash"`, `"kill"`, `"pause"`, `"clock_skew"`, `"store_outage"` and `"lost_replies"`,
        and defaults to those ten. Half of the crashes, kills and pauses wait for one of the host's next store, disk or
        socket operations.

        `kinds` can also include `"slow_disk"`, which is not a default. It makes each write and fsync of all `hosts`
        take 50 to 300 ms, so that a crash can come between an early acknowledgment and its write.
        """
        duration, interval = to_seconds(duration), to_seconds(interval)
        names = sorted(self._hosts if hosts is None else _host_names(hosts, "hosts"))
        wanted = KINDS if kinds is None else _listed(kinds)
        for argument, seconds in (("duration", duration), ("interval", interval)):
            if not (is_number(seconds) and seconds > 0):
                raise InvalidSetting(f"{argument} must be a positive, finite number of seconds (got {seconds!r})")
        if not wanted or any(kind not in KINDS for kind in wanted):
            raise InvalidSetting(f"kinds must be one or more of {', '.join(KINDS)} (got {kinds!r})")
        if unknown := [name for name in names if name not in self._hosts]:
            raise InvalidSetting(f"Unknown hosts in inject_faults: {unknown}. The started hosts are {[*self._hosts]}.")
        if not names:
            raise InvalidSetting("inject_faults needs at least one host")
        targets = [self._hosts[name] for name in names]
        chosen = DEFAULT_KINDS if kinds is None else sorted(cast("list[FaultKind]", wanted))
        async with trio.open_nursery() as nursery:
            for fault in draw_faults(self._fault_random, duration, interval, chosen, targets, list(self._hosts)):
                nursery.start_soon(self._injector.inject, next(self._fault_numbers), fault, duration)
            await trio.sleep(duration)

    def unwinding_failure_(self) -> BaseException | None:
        """Return a failure that a host has raised but not yet exited with."""
        return next(filter(None, (host.unwinding_failure_() for host in self._hosts.values())), None)

    def log(self, text: str) -> None:
        """Add a line to the timeline, with the time and the calling host."""
        self._world.record(text)


def _listed(given: object) -> list[object]:
    """Return the items of an argument that is one value or several."""
    return (
        list(cast("Iterable[object]", given)) if isinstance(given, Iterable) and not isinstance(given, str) else [given]
    )


def _host_names(hosts: object, argument: str) -> list[str]:
    """Return the names of one or more hosts, each given as an object or by name."""
    names = [each.name if isinstance(each, SimulatedHost) else each for each in _listed(hosts)]
    if not all(isinstance(name, str) for name in names):
        raise InvalidSetting(f"{argument} must be one or more hosts from start_host, or their names (got {hosts!r})")
    return cast("list[str]", names)
