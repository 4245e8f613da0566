"""What is held for a time: lease handles and what keeps them alive, claims with fencing tokens, members, ids, and the
coordination stores behind them, embedded or on etcd."""

from __future__ import annotations

from typing import TYPE_CHECKING

__all__ = [
    "LEASE_KEYS",
    "NO_LEASE",
    "Action",
    "Answer",
    "ArgumentRefused",
    "Batch",
    "BlockCache",
    "CertificateRefused",
    "Change",
    "Changed",
    "Claim",
    "ClaimHolder",
    "ClaimLost",
    "ClaimRefused",
    "ClaimTaken",
    "Compacted",
    "Compare",
    "CompareFailed",
    "ComparedField",
    "CoordinatedPayloads",
    "CoordinationStore",
    "CoredisMissing",
    "Delete",
    "DeletePrefix",
    "Election",
    "Etcd3PyMissing",
    "EtcdStore",
    "EtcdUrl",
    "Get",
    "HandlesExhausted",
    "HeldClaim",
    "Holding",
    "HoldingError",
    "HubAlreadyRunning",
    "HubCounts",
    "HubSettings",
    "HubSnapshot",
    "IdAllocator",
    "IdCounterBound",
    "IdCounterDamaged",
    "IdRewind",
    "IdsClosed",
    "IdsContended",
    "IdsExhausted",
    "IdsSnapshot",
    "InstantPayloads",
    "InstantStore",
    "Joined",
    "KeepaliveSettings",
    "KeptBackend",
    "KeptLease",
    "KeyExists",
    "KeyNotInTable",
    "KeyRefused",
    "KeyRule",
    "KeyTable",
    "KeyValue",
    "Leader",
    "Leaders",
    "Leadership",
    "LeaseBackend",
    "LeaseContractViolation",
    "LeaseExists",
    "LeaseGrant",
    "LeaseHandle",
    "LeaseInfo",
    "LeaseLost",
    "LeaseManager",
    "LeaseManagerSnapshot",
    "LeaseMetrics",
    "LeaseNotFound",
    "LeaseReleased",
    "LeaseStore",
    "Leases",
    "LeasesError",
    "Left",
    "List",
    "LoginRefused",
    "LossEvent",
    "LossReason",
    "ManagerAlreadyRunning",
    "ManagerClosed",
    "ManagerNotRunning",
    "Member",
    "MemberEvent",
    "MemberInfo",
    "Members",
    "Membership",
    "MembershipLost",
    "MemoryClient",
    "MemoryFaults",
    "MemoryPayloads",
    "MemoryState",
    "MemoryStore",
    "Mutex",
    "MutexReentered",
    "NewerFormat",
    "NotAStore",
    "NotHolding",
    "OutcomeUnknown",
    "Page",
    "PayloadStore",
    "PayloadUsage",
    "PayloadsFull",
    "PermissionRefused",
    "PrefixSnapshot",
    "PrefixView",
    "Put",
    "RecordDamaged",
    "RedisPayloads",
    "Relation",
    "Removed",
    "Resynced",
    "RevisionNotReached",
    "RewindReason",
    "ServerError",
    "StoreBusy",
    "StoreClosed",
    "StoreError",
    "StoreFull",
    "StoreLimits",
    "StoreSilent",
    "StoreStatus",
    "StoreUnavailable",
    "StoreUrlInvalid",
    "SuspendMeter",
    "TransactionRefused",
    "TransactionResult",
    "TtlMismatch",
    "TtlRefused",
    "Updated",
    "ValueRefused",
    "ValueTooLarge",
    "ViewClosed",
    "WatchHub",
    "WatchLost",
    "WatchStream",
    "join",
    "members",
    "open_leases",
    "open_payloads",
    "open_store",
]

if TYPE_CHECKING:
    from ._claims._claim import Claim, ClaimHolder
    from ._claims._election import Election, Leader, Leaders, Leadership
    from ._claims._held import HeldClaim
    from ._claims._mutex import Mutex
    from ._errors import (
        ArgumentRefused,
        CertificateRefused,
        ClaimLost,
        ClaimRefused,
        ClaimTaken,
        Compacted,
        CompareFailed,
        CoredisMissing,
        Etcd3PyMissing,
        HandlesExhausted,
        HoldingError,
        HubAlreadyRunning,
        IdCounterBound,
        IdCounterDamaged,
        IdsClosed,
        IdsContended,
        IdsExhausted,
        KeyExists,
        KeyNotInTable,
        KeyRefused,
        LeaseContractViolation,
        LeaseExists,
        LeaseLost,
        LeaseNotFound,
        LeaseReleased,
        LeasesError,
        LoginRefused,
        ManagerAlreadyRunning,
        ManagerClosed,
        ManagerNotRunning,
        MembershipLost,
        MutexReentered,
        NewerFormat,
        NotAStore,
        NotHolding,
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
        TransactionRefused,
        TtlMismatch,
        TtlRefused,
        ValueRefused,
        ValueTooLarge,
        ViewClosed,
        WatchLost,
    )
    from ._ids._allocator import IdAllocator, IdsSnapshot
    from ._ids._block import IdRewind, RewindReason
    from ._ids._cache import BlockCache
    from ._keepalive._handle import Holding, LeaseHandle, LossEvent
    from ._keepalive._manager import LeaseManager
    from ._keepalive._metrics import LeaseMetrics
    from ._keepalive._registry_entry import LossReason
    from ._keepalive._settings import KeepaliveSettings
    from ._keepalive._snapshot import KeptBackend, KeptLease, LeaseManagerSnapshot
    from ._keepalive._suspend_clock import SuspendMeter
    from ._leases import Leases, open_leases
    from ._membership._member import Member, MemberInfo
    from ._membership._members import Members, members
    from ._membership._membership import Membership, join
    from ._membership._roster import Joined, Left, MemberEvent, Updated
    from ._open import open_store
    from ._store._keys import LEASE_KEYS, KeyRule, KeyTable
    from ._store._protocol import CoordinationStore, InstantStore, LeaseBackend, LeaseStore, WatchStream
    from ._store._transaction import Action, Answer, Compare, Delete, DeletePrefix, Get, List, Put, TransactionResult
    from ._store._values import (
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
    from ._watch._hub import WatchHub
    from ._watch._settings import HubSettings
    from ._watch._snapshot import HubCounts, HubSnapshot, PrefixSnapshot
    from ._watch._view import PrefixView
    from ._watch._view_queue import Resynced
    from .etcd import EtcdStore, EtcdUrl
    from .memory import MemoryClient, MemoryFaults, MemoryState, MemoryStore
    from .payload import (
        CoordinatedPayloads,
        InstantPayloads,
        MemoryPayloads,
        PayloadStore,
        PayloadUsage,
        RedisPayloads,
        open_payloads,
    )
else:
    from lifecycle._util._lazy import lazily

    # A name is loaded with its module when it is first used: an import of the package alone loads no library.
    _PLACES = {
        "_claims._claim": "Claim ClaimHolder",
        "_claims._election": "Election Leader Leaders Leadership",
        "_claims._held": "HeldClaim",
        "_claims._mutex": "Mutex",
        "_errors": (
            "ArgumentRefused CertificateRefused ClaimLost ClaimRefused ClaimTaken Compacted CompareFailed "
            "CoredisMissing Etcd3PyMissing HandlesExhausted HoldingError HubAlreadyRunning IdCounterBound "
            "IdCounterDamaged IdsClosed IdsContended IdsExhausted KeyExists KeyNotInTable KeyRefused "
            "LeaseContractViolation LeaseExists LeaseLost LeaseNotFound LeaseReleased LeasesError LoginRefused "
            "ManagerAlreadyRunning ManagerClosed ManagerNotRunning MembershipLost MutexReentered NewerFormat NotAStore "
            "NotHolding OutcomeUnknown PayloadsFull PermissionRefused RecordDamaged RevisionNotReached ServerError "
            "StoreBusy StoreClosed StoreError StoreFull StoreSilent StoreUnavailable StoreUrlInvalid "
            "TransactionRefused TtlMismatch TtlRefused ValueRefused ValueTooLarge ViewClosed WatchLost"
        ),
        "_ids._allocator": "IdAllocator IdsSnapshot",
        "_ids._block": "IdRewind RewindReason",
        "_ids._cache": "BlockCache",
        "_keepalive._handle": "Holding LeaseHandle LossEvent",
        "_keepalive._manager": "LeaseManager",
        "_keepalive._metrics": "LeaseMetrics",
        "_keepalive._registry_entry": "LossReason",
        "_keepalive._settings": "KeepaliveSettings",
        "_keepalive._snapshot": "KeptBackend KeptLease LeaseManagerSnapshot",
        "_keepalive._suspend_clock": "SuspendMeter",
        "_leases": "Leases open_leases",
        "_membership._member": "Member MemberInfo",
        "_membership._members": "Members members",
        "_membership._membership": "Membership join",
        "_membership._roster": "Joined Left MemberEvent Updated",
        "_open": "open_store",
        "_store._keys": "KeyRule KeyTable LEASE_KEYS",
        "_store._protocol": "CoordinationStore InstantStore LeaseBackend LeaseStore WatchStream",
        "_store._transaction": "Action Answer Compare Delete DeletePrefix Get List Put TransactionResult",
        "_store._values": (
            "Batch Change Changed ComparedField KeyValue LeaseGrant LeaseInfo NO_LEASE Page Relation Removed "
            "StoreLimits StoreStatus"
        ),
        "_watch._hub": "WatchHub",
        "_watch._settings": "HubSettings",
        "_watch._snapshot": "HubCounts HubSnapshot PrefixSnapshot",
        "_watch._view": "PrefixView",
        "_watch._view_queue": "Resynced",
        "etcd": "EtcdStore EtcdUrl",
        "memory": "MemoryClient MemoryFaults MemoryState MemoryStore",
        "payload": (
            "CoordinatedPayloads InstantPayloads MemoryPayloads PayloadStore PayloadUsage RedisPayloads open_payloads"
        ),
    }

    __getattr__, __dir__ = lazily(globals(), _PLACES)
