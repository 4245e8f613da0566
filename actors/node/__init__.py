"""Actors in other processes: refs to them, nodes that are linked, processes for single actors."""

from __future__ import annotations

from typing import TYPE_CHECKING

__all__ = [
    "Cluster",
    "ClusterKeeper",
    "ClusterMember",
    "DeliveryUnknown",
    "GetMembers",
    "GetNode",
    "NameExported",
    "Node",
    "NodeError",
    "NodeKeeper",
    "NodeLost",
    "NodeMetrics",
    "NodeSettings",
    "NodeSnapshot",
    "NodeStopped",
    "NotDelivered",
    "NotExported",
    "NotGranted",
    "NotPortable",
    "PeerSnapshot",
    "ProcessDied",
    "ProcessOverran",
    "RemoteFailure",
    "in_process",
]

if TYPE_CHECKING:
    from ._cluster._cluster import Cluster, ClusterMember
    from ._cluster._keeper import ClusterKeeper, GetMembers
    from ._errors import (
        DeliveryUnknown,
        NameExported,
        NodeError,
        NodeLost,
        NodeStopped,
        NotDelivered,
        NotExported,
        NotGranted,
        NotPortable,
        ProcessDied,
        ProcessOverran,
        RemoteFailure,
    )
    from ._keeper import GetNode, NodeKeeper
    from ._metrics import NodeMetrics
    from ._node import Node
    from ._process._in_process import in_process
    from ._settings import NodeSettings
    from ._snapshot import NodeSnapshot, PeerSnapshot
else:
    from lifecycle._util._lazy import lazily

    _PLACES = {
        "_cluster._cluster": "Cluster ClusterMember",
        "_cluster._keeper": "ClusterKeeper GetMembers",
        "_errors": (
            "DeliveryUnknown NameExported NodeError NodeLost NodeStopped NotDelivered NotExported NotGranted "
            "NotPortable ProcessDied ProcessOverran RemoteFailure"
        ),
        "_keeper": "GetNode NodeKeeper",
        "_metrics": "NodeMetrics",
        "_node": "Node",
        "_process._in_process": "in_process",
        "_settings": "NodeSettings",
        "_snapshot": "NodeSnapshot PeerSnapshot",
    }

    __getattr__, __dir__ = lazily(globals(), _PLACES)
