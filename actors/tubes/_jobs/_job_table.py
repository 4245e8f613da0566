"""The index of jobs by ID."""

from __future__ import annotations

from collections.abc import Mapping
from itertools import chain
from typing import TYPE_CHECKING, Final, final

from ._job import Job

if TYPE_CHECKING:
    from collections.abc import Iterator

SHARDS: Final = 61
"""A prime, so that the IDs of one shard still differ in their low bits, by which a dict hashes them."""

RUN: Final = 1024
"""Consecutive IDs that share a shard. Otherwise all shards would be resized within the same batch of puts."""


@final
class JobTable(Mapping[int, Job]):
    """Jobs by ID, in no particular order.

    A dict is rebuilt in one step after enough insertions, even at a constant size. Sharding keeps that pause short.
    """

    __slots__ = ("_shards",)

    def __init__(self) -> None:
        self._shards: list[dict[int, Job]] = [{} for _ in range(SHARDS)]

    def __getitem__(self, number: int) -> Job:
        return self._shards[number // RUN % SHARDS][number]

    def __iter__(self) -> Iterator[int]:
        return chain.from_iterable(self._shards)

    def __len__(self) -> int:
        return sum(map(len, self._shards))

    def get(self, number: int, default: None = None, /) -> Job | None:  # type: ignore[override]
        """Return a job or None. The inherited method is slow for deleted jobs, which compaction mostly looks up."""
        return self._shards[number // RUN % SHARDS].get(number)

    def add(self, job: Job) -> None:
        """Insert a job."""
        self._shards[job.id // RUN % SHARDS][job.id] = job

    def remove(self, number: int) -> None:
        """Remove a job that is in the table."""
        del self._shards[number // RUN % SHARDS][number]
