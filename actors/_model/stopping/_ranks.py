"""The order in which a shutdown stops the actors that serve other actors."""

from enum import IntEnum, auto


class StopRank(IntEnum):
    """The `outlasts_` value of an actor. In `wait_for_other_actors`, it waits for the actors of all earlier ranks."""

    APPLICATION = auto()
    """The default."""
    ENTITIES = auto()
    """They answer the application's last requests."""
    CLIENTS = auto()
    """Channel clients and the cluster membership, which entities use too."""
    CONNECTIONS = auto()
    """Lease renewal, watches and the links to other nodes, without which those clients cannot close."""
    DASHBOARD = auto()
    """It shows the whole shutdown."""
