"""The description of a scenario."""

from collections.abc import Callable

import attrs

SERVERS = {
    "sqlite": (),
    "containers": (),
    "postgresql": ("postgresql",),
    "unclustered": ("postgresql",),
    "sentinel": ("etcd", "redis"),
    "cluster": ("etcd", "redis", "postgresql"),
}
"""The servers of each deployment. Without one, everything is in one SQLite file.

"postgresql" has one URL for channels, payloads, entities and their cluster. "unclustered" has no cluster.
"""


def servers_for(part, deployment):
    unused = {"workers": "postgresql", "entities": "redis"}.get(part) if deployment == "cluster" else None
    return [each for each in SERVERS[deployment] if each != unused]


@attrs.frozen
class Scenario:
    name: str
    steps: Callable
    """An async function that takes a `Driver`."""
    part: str
    """The part of the application that it runs: "workers", "entities" or "both", or "app" for its form as an `App`."""
    deployment: str
    processes: int
    """How many processes to have waiting when it begins. Further ones take as long to start as their imports."""
    has_probes: bool = False
    has_pooler: bool = False
    commit: str = ""
    """The release that takes the place of the current code."""

    @property
    def servers(self):
        return servers_for(self.part, self.deployment)


def scenarios_of(part, registry):
    """Return a decorator that adds a function to `registry`, once for each deployment."""

    def scenario(*deployments, processes, **options):
        def register(steps):
            for each in deployments:
                registry.append(Scenario(f"{steps.__name__}-{each}", steps, part, each, processes, **options))
            return steps

        return register

    return scenario
