"""The record of a host, and the sans-I/O rules that decide which hosts are alive and who gets a partition."""

from collections.abc import Collection, Iterable, Mapping
from functools import lru_cache
from typing import Final

import msgspec
from xxhash import xxh3_64_intdigest

from lifecycle._util._struct import Struct
lazy from actors.entities._stores._protocol import Owners

DEFAULT_TTL: Final = 5.0
"""Seconds without a renewal after which a host loses its partitions, unless its cluster has another TTL."""

FIRST_VIEW_GRACE: Final = 0.25
"""Seconds that a new host waits before it evicts one that had already expired, in case the store has just recovered."""


class HostRecord(Struct, frozen=True):
    """The JSON description of a host in the store. Readers ignore unknown fields."""

    kinds: tuple[str, ...] = ()
    ttl: float = DEFAULT_TTL
    node: str = ""
    cluster: str = ""
    """The name of the node's cluster, or empty if the host has a node of its own."""
    address: str = ""
    """The address of such a node."""
    is_settled: bool = False
    """Whether it has run for long enough to get a share of the partitions. Scripts never do."""
    is_leaving: bool = False
    needs: tuple[str, ...] = ()
    """The partitions for which it has requests, but no link to the owner."""
    waits: tuple[tuple[str, str], ...] = ()
    """Pairs of one of its partitions, and a needed partition that a turn of the first one is waiting for."""


class Host(Struct):
    """A host, as another one has observed it."""

    id: str
    stamp: int
    record: HostRecord
    silence: float
    """The seconds without a renewal during which the observer could reach the store."""

    @property
    def is_responsive(self) -> bool:
        return self.silence < self.record.ttl / 2


def observe(known: Mapping[str, Host] | None, owners: Owners, elapsed: float | None) -> dict[str, Host]:
    """Return the hosts after a renewal. `elapsed` is the seconds since the last one, or None after an outage.

    Silence must show on both the store's clock and the observer's, so a step of either evicts nobody.
    """
    hosts: dict[str, Host] = {}
    for host_id, (stamp, info) in sorted(owners.hosts.items()):
        try:
            record = msgspec.json.decode(info, type=HostRecord)
        except msgspec.MsgspecError:
            record = HostRecord()
        if elapsed is None:
            silence = 0.0
        elif known is None:
            silence = record.ttl - FIRST_VIEW_GRACE
        else:
            before = known.get(host_id)
            silence = elapsed + (before.silence if before is not None and before.stamp == stamp else 0)
        # After a reboot, the stamps of a SQLite store are in the future.
        hosts[host_id] = Host(host_id, stamp, record, min(silence, abs(owners.now - stamp) / 1000))
    return hosts


class Placement:
    """The decisions of the host `me` for the partitions of one kind. Each method returns a host ID, or ""."""

    def __init__(self, me: Host, others: Iterable[Host], kind: str, linked: Collection[str]) -> None:
        responsive = [host for host in others if kind in host.record.kinds and host.is_responsive]
        staying = [host for host in (me, *responsive) if not host.record.is_leaving]
        self._heirs = _names([host for host in staying if host.record.is_settled] or staying)
        self._shares = _names([me, *(host for host in staying if host.record.is_settled and host.id in linked)])
        self._me = me.id
        # Passing a partition on in the circular order of IDs starves none of the hosts that need it.
        circle = sorted(responsive, key=lambda host: (host.id < me.id, host.id), reverse=True)
        self._requesters = {name: host.id for host in circle for name in host.record.needs}

    def heir(self, partition: str) -> str:
        """Choose the host for a partition whose owner is gone or leaving."""
        return _rendezvous(partition, self._heirs)

    def requester(self, partition: str) -> str:
        """Choose one of the other hosts that need the partition."""
        return self._requesters.get(partition, "")

    def share(self, partition: str) -> str:
        """Choose another host to balance the load. Without a link, requests would only take the partition back."""
        host = _rendezvous(partition, self._shares)
        return "" if host == self._me else host


def _names(hosts: Iterable[Host]) -> tuple[tuple[str, str], ...]:
    return tuple((host.record.node, host.id) for host in hosts)


@lru_cache(maxsize=4096)
def _rendezvous(partition: str, hosts: tuple[tuple[str, str], ...]) -> str:
    """Hashing by node name moves only the partitions of a node that joins or leaves."""
    weighted = ((xxh3_64_intdigest(f"{partition}\0{node}".encode()), host_id) for node, host_id in hosts)
    return max(weighted, default=(0, ""))[1]


def closes_cycle(held: str, needed: str, waits: Collection[tuple[str, str]]) -> bool:
    """Return whether a turn in `held` deadlocks by waiting for `needed`. In each cycle, that is true of one wait."""
    reached = frontier = {needed} if needed > held else set[str]()
    while frontier and held not in frontier:
        frontier = {target for source, target in waits if source in frontier and target >= held} - reached
        reached = reached | frontier
    return bool(frontier)
