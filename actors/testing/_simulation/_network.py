"""Reachability, latency and ordered packet delivery between hosts."""

from collections import deque
from collections.abc import Callable
from typing import Final, final
lazy from random import Random

lazy from ._io_points import IoPoints
lazy from ._scheduler import VirtualClock

STORE: Final = "store"
"""The name of all store servers in partitions."""

ETCD: Final = "store:etcd"
REDIS: Final = "store:redis"
POSTGRESQL: Final = "store:postgresql"
SERVERS: Final = (ETCD, REDIS, POSTGRESQL)

DEFAULT_LATENCY: Final = (0.0002, 0.002)
LOCAL_LATENCY: Final = 0.00005


@final
class Network:
    """The network between hosts, which are identified by name."""

    def __init__(self, clock: VirtualClock, random: Random, io_points: IoPoints) -> None:
        self.clock = clock
        self.io_points = io_points
        self.latency: tuple[float, float] = DEFAULT_LATENCY
        self.partitions: list[frozenset[tuple[str, str]]] = []
        """The blocked `(source, target)` pairs of each active partition."""
        self.powered_off: set[str] = set()
        self.blocked: dict[Route, None] = {}
        self._random = random

    def reaches(self, source: str, target: str) -> bool:
        if target in self.powered_off:
            return False
        return not self.partitions or not any((source, target) in pairs for pairs in self.partitions)

    def delay(self, source: str, target: str) -> float:
        """Draw a one-way delay in seconds."""
        return LOCAL_LATENCY if source == target else self._random.uniform(*self.latency)

    def retransmit(self) -> None:
        """Retry the packets that could not be delivered. Call this when reachability improves."""
        blocked, self.blocked = self.blocked, {}
        for route in blocked:
            self.clock.call_at(self.clock.now + self.delay(route.source, route.target), route.flush)


@final
class Route:
    """One direction of a connection. As with TCP, a partition delays packets but never drops or reorders them."""

    def __init__(self, network: Network, source: str, target: str) -> None:
        self.source = source
        self.target = target
        self._network = network
        self._packets: deque[tuple[float, Callable[[], object]]] = deque()

    def send(self, deliver: Callable[[], object]) -> None:
        """Call `deliver` when the packet arrives."""
        arrival = self._network.clock.current_time() + self._network.delay(self.source, self.target)
        self._packets.append((arrival, deliver))
        self._network.clock.call_at(arrival, self.flush)

    def flush(self) -> None:
        if not self._network.reaches(self.source, self.target):
            self._network.blocked[self] = None
            return
        while self._packets and self._packets[0][0] <= self._network.clock.now:
            self._packets.popleft()[1]()

    def drop(self) -> None:
        """Discard the packets in flight."""
        self._packets.clear()
