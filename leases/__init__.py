"""Distributed coordination: leases, locks with fencing tokens, leader election, membership and unique IDs.

Start with `open_leases`. All features use the `CoordinationStore` interface, which `leases.memory`, `leases.sqlite` and
`leases.etcd` implement. Two background services support them: `LeaseManager` renews leases, and `WatchHub` keeps views
of keys up to date. `leases.payload` stores large values. The package depends on `lifecycle` but not on actors.
"""

import _tenure.shadowing
lazy from _tenure.lazy_names import list_package as _list_package

lazy from ._claims._claim import Claim, ClaimHolder, Mutex
lazy from ._claims._election import Election, Leader, Leaders
lazy from ._claims._held import HeldClaim
lazy from ._errors import (
    ArgumentRefused,
    CertificateRefused,
    ClaimLost,
    ClaimTaken,
    Compacted,
    CompareFailed,
    Etcd3PyMissing,
    HoldingError,
    IdCounterBound,
    IdsClosed,
    IdsContended,
    KeyExists,
    LeaseContractViolation,
    LeaseExists,
    LeaseLost,
    LeaseNotFound,
    LeaseReleased,
    LeasesError,
    LoginRefused,
    ManagerClosed,
    MutexReentered,
    NewerFormat,
    NotAStore,
    OutcomeUnknown,
    PayloadsFull,
    PermissionRefused,
    RecordDamaged,
    RevisionNotReached,
    ServerError,
    StoreBusy,
    StoreClosed,
    StoreError,
    StoreFull,
    StoreSilent,
    StoreUnavailable,
    StoreUrlInvalid,
    TtlMismatch,
    ValueRefused,
    ValueTooLarge,
    WatchLost,
)
lazy from ._ids._allocator import IdAllocator, IdsSnapshot
lazy from ._ids._cache import BlockCache
lazy from ._keepalive._handle import Holding, LeaseHandle, LossEvent
lazy from ._keepalive._manager import LeaseManager
lazy from ._keepalive._metrics import LeaseMetrics
lazy from ._keepalive._registry_entry import LossReason
lazy from ._keepalive._settings import KeepaliveSettings
lazy from ._keepalive._snapshot import LeaseManagerSnapshot
lazy from ._leases import Leases, open_leases
lazy from ._membership._member import Member, MemberInfo
lazy from ._membership._members import Joined, Left, MemberEvent, Members, Updated, members
lazy from ._membership._membership import Membership, join
lazy from ._open import open_store
lazy from ._store._protocol import CoordinationStore, InstantStore, LeaseBackend, LeaseStore, WatchStream
lazy from ._store._transaction import Action, Answer, Compare, Delete, DeletePrefix, Get, List, Put, TransactionResult
lazy from ._store._values import (
    NO_LEASE,
    Batch,
    Change,
    Changed,
    ComparedField,
    KeyValue,
    LeaseGrant,
    LeaseInfo,
    Page,
    Relation,
    Removed,
    StoreLimits,
    StoreStatus,
)
lazy from ._watch._hub import WatchHub
lazy from ._watch._settings import HubSettings
lazy from ._watch._snapshot import HubSnapshot
lazy from ._watch._view import PrefixView, Resynced
lazy from .etcd._store import EtcdStore
lazy from .memory import MemoryStore
lazy from .memory._client import MemoryClient
lazy from .memory._store import MemoryState
lazy from .payload import MemoryPayloads
lazy from .payload._open import open_payloads
lazy from .payload._redis._store import RedisPayloads
lazy from .payload._store import PayloadStore, PayloadUsage
lazy from .sqlite._store import SqliteStore

__all__ = [
    "NO_LEASE", "Action", "Answer", "ArgumentRefused", "Batch", "BlockCache", "CertificateRefused", "Change", "Changed",
    "Claim", "ClaimHolder", "ClaimLost", "ClaimTaken", "Compacted", "Compare", "CompareFailed", "ComparedField",
    "CoordinationStore", "Delete", "DeletePrefix", "Election", "Etcd3PyMissing", "EtcdStore", "Get", "HeldClaim",
    "Holding", "HoldingError", "HubSettings", "HubSnapshot", "IdAllocator", "IdCounterBound", "IdsClosed",
    "IdsContended", "IdsSnapshot", "InstantStore", "Joined", "KeepaliveSettings", "KeyExists", "KeyValue", "Leader",
    "Leaders", "LeaseBackend", "LeaseContractViolation", "LeaseExists", "LeaseGrant", "LeaseHandle", "LeaseInfo",
    "LeaseLost", "LeaseManager", "LeaseManagerSnapshot", "LeaseMetrics", "LeaseNotFound", "LeaseReleased", "LeaseStore",
    "Leases", "LeasesError", "Left", "List", "LoginRefused", "LossEvent", "LossReason", "ManagerClosed", "Member",
    "MemberEvent", "MemberInfo", "Members", "Membership", "MemoryClient", "MemoryPayloads", "MemoryState",
    "MemoryStore", "Mutex", "MutexReentered", "NewerFormat", "NotAStore", "OutcomeUnknown", "Page", "PayloadStore",
    "PayloadUsage", "PayloadsFull", "PermissionRefused", "PrefixView", "Put", "RecordDamaged", "RedisPayloads",
    "Relation", "Removed", "Resynced", "RevisionNotReached", "ServerError", "SqliteStore", "StoreBusy", "StoreClosed",
    "StoreError", "StoreFull", "StoreLimits", "StoreSilent", "StoreStatus", "StoreUnavailable", "StoreUrlInvalid",
    "TransactionResult", "TtlMismatch", "Updated", "ValueRefused", "ValueTooLarge", "WatchHub", "WatchLost",
    "WatchStream", "join", "members", "open_leases", "open_payloads", "open_store",
]  # fmt: skip

_tenure.shadowing.require_packages("lifecycle")


def __dir__() -> list[str]:
    return _list_package(__name__)
