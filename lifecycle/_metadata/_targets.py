"""The process-wide registry that binds metadata resources to files.

It outlives writers. This keeps a new writer away from a file that an abandoned thread is still writing, and lets it
continue from the previous generation.
"""

import os
from collections.abc import Callable
from pathlib import Path
from typing import final

from lifecycle._errors import ConfigInvalid, OperationalError

from ._resource import ResourceState
from ._types import ConflictWhy, MetadataTargetsStats
lazy from ._queue import MetadataQueue


def _resolve(path: Path) -> Path:
    return Path(os.path.realpath(path))


@final
class MetadataTargets:
    """A registry of up to `capacity` metadata resources and their files, shared by a process's writers.

    A resource is retained until it is retired, or until its last write fails if it was never durable. `resolve`
    canonicalizes paths to detect aliases, by default on the local file system.

    A runtime provides one as `context.resources.targets`. Without a runtime, create your own.
    """

    def __init__(self, capacity: int = 4096, *, resolve: Callable[[Path], Path] = _resolve) -> None:
        if capacity < 1:
            raise ConfigInvalid((f"capacity must be at least 1, not {capacity}",))
        self.capacity: int = capacity
        self.last_generation: int = 0
        """The last generation assigned by `submit_next` for any resource. It never decreases."""
        self._resolve = resolve
        self._resources: dict[str, ResourceState] = {}
        self._paths: dict[Path, ResourceState] = {}

    def __repr__(self) -> str:
        return f"<MetadataTargets {len(self._resources)} of {self.capacity}>"

    def confirmed(self, resource: str) -> int | None:
        """Return the newest generation of `resource` known to be durable, from any writer, or None."""
        entry = self._resources.get(resource)
        return None if entry is None else entry.durable

    def stats(self) -> MetadataTargetsStats:
        """Return usage statistics. The cost is linear in the number of resources."""
        known = self._resources.values()
        live = sum(entry.live for entry in known)
        return MetadataTargetsStats(
            capacity=self.capacity,
            retained=len(known),
            live=live,
            idle=len(known) - live,
            fenced=sum(bool(entry.fence) for entry in known),
            remaining=self.capacity - len(known),
        )

    # -- for writers

    def get_(self, resource: str) -> ResourceState | None:
        """Return the state of `resource`, or None."""
        return self._resources.get(resource)

    def bind_(self, resource: str, target: Path, owner: MetadataQueue) -> ResourceState | ConflictWhy:
        """Bind `resource` to `target` for `owner`, and return its state or the reason for a conflict.

        Symbolic links are resolved to detect aliases. Raises `OperationalError` if the registry is full.
        """
        path = self._resolve(target)
        entry = self._resources.get(resource)
        if entry is None:
            if path in self._paths:
                return "the target belongs to another resource"
            if len(self._resources) >= self.capacity:
                raise OperationalError(
                    f"Cannot register metadata resource {resource!r}: the limit is {self.capacity} resources. Retire "
                    "unused ones or increase the registry's capacity."
                )
            entry = ResourceState(resource, target, path, owner)
            self._resources[resource] = self._paths[path] = entry
        elif entry.path != path:
            return "the resource has another target"
        elif entry.owner is not owner:
            if entry.live:
                return "another writer holds it"
            entry = entry.copy_for(owner)
            self._resources[resource] = self._paths[path] = entry
        entry.target = target
        return entry

    def forget_(self, entry: ResourceState) -> None:
        """Free the resource's name and target."""
        if self._resources.get(entry.resource) is entry:
            del self._resources[entry.resource]
            del self._paths[entry.path]
