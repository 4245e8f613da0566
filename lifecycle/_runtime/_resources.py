"""Resources shared by all components of a runtime."""

from typing import final

import trio

from lifecycle._lanes._policy import LaneSettings
from lifecycle._machine._detection import available_parallelism, detect_memory_limit
from lifecycle._machine._memory import MemoryLimit
lazy from lifecycle._budgets._budget import Budget
lazy from lifecycle._lanes._lane_set import Lanes
lazy from lifecycle._metadata._targets import MetadataTargets

lazy from ._config import RuntimeConfig


@final
class RuntimeResources:
    """The runtime's memory limit, root budget, thread pools and metadata registry, available as `context.resources`.

    Limits are fixed at construction. The objects are created on first use, so unused features are not imported.
    """

    def __init__(self, config: RuntimeConfig, /) -> None:
        limit = config.memory_limit
        self.memory: MemoryLimit = detect_memory_limit() if limit is None else MemoryLimit(limit)
        """The process memory limit and its source."""
        self.managed: int = config.memory.managed(self.memory)
        """The size of the root budget in bytes."""
        lanes = config.lanes
        if lanes is None:
            parallelism = available_parallelism() if config.parallelism is None else config.parallelism
            lanes = LaneSettings.for_parallelism(parallelism)
        self.lane_settings: LaneSettings = lanes
        """The limits of the thread pools."""
        self._has_default_lanes = config.lanes is None
        self._key_capacity = config.budget_keys
        self._target_capacity = config.metadata_targets
        self._owner: trio.lowlevel.TrioToken | None = None
        self._budget: Budget | None = None
        self._lanes: Lanes | None = None
        self._targets: MetadataTargets | None = None

    def __repr__(self) -> str:
        return f"<RuntimeResources memory={self.memory.bytes} ({self.memory.source})>"

    def attach(self) -> None:
        """Bind to the current Trio run. Called at startup, so that the first lane call can come from another thread."""
        self._owner = trio.lowlevel.current_trio_token()

    @property
    def budget(self) -> Budget:
        """The root budget, named "process". It is limited to `managed` bytes and has no count limit."""
        if self._budget is None:
            self._budget = Budget.root("process", bytes=self.managed, key_capacity=self._key_capacity)
        return self._budget

    @property
    def lanes(self) -> Lanes:
        """The shared thread pools. Components use them through `context.lanes`."""
        if self._lanes is None:
            self._lanes = Lanes(self.lane_settings)
            if self._has_default_lanes:
                self._lanes.use_default_limits_()
            if self._owner is not None:
                self._lanes.attach(self._owner)
        return self._lanes

    @property
    def lanes_in_use(self) -> Lanes | None:
        """The thread pools, or None if they have not been created."""
        return self._lanes

    @property
    def targets(self) -> MetadataTargets:
        """The registry shared by the runtime's metadata writers."""
        if self._targets is None:
            self._targets = MetadataTargets(self._target_capacity)
        return self._targets
