"""The etcd coordination store, accessed through etcd's JSON gateway.

`_store` builds requests, `_rpc_client` adds timeouts, authentication and failover, and a transport sends them. By
default, etcd3-py carries control requests in worker threads, and the Trio-native `_gateway` carries keepalives, commits
and watches at a lower CPU cost. Only the RPC client of etcd3-py is used, because its lease, watch and lock helpers are
unreliable under failures.

`_gateway` manages its own connections on top of h11 instead of using httpx or httpcore, which use more CPU per request
(see benchmarks/README.md). It also reports whether any bytes of a failed request were sent, which decides whether a
write is safe to retry.
"""

from ._store import ETCD_LIMITS
from ._url import EtcdUrl

__all__ = ["ETCD_LIMITS", "EtcdUrl"]
