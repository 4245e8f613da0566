"""The coordination store on etcd: by `etcd3-py` in threads, by a native client of the JSON gateway, or by both."""

from __future__ import annotations

from ._rpc_client import CallSettings
from ._store import ETCD_LIMITS, EtcdStore
from ._url import EtcdUrl

__all__ = ["ETCD_LIMITS", "CallSettings", "EtcdStore", "EtcdUrl"]
