"""Distributed coordination: leases, locks with fencing tokens, leader election, membership and unique IDs.

Start with `open_leases`. All features use the `CoordinationStore` interface, which `leases.memory`, `leases.sqlite` and
`leases.etcd` implement. Two background services support them: `LeaseManager` renews leases, and `WatchHub` keeps views
of keys up to date. `leases.payload` stores large values. The package depends on `lifecycle` but not on actors.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ._claims._claim import Claim as Claim, ClaimHolder as ClaimHolder, Mutex as Mutex
    from ._claims._election import Election as Election, Leader as Leader, Leaders as Leaders
    from ._claims._held import HeldClaim as HeldClaim
    from ._errors import (
        ArgumentRefused as ArgumentRefused,
        CertificateRefused as CertificateRefused,
        ClaimLost as ClaimLost,
        ClaimTaken as ClaimTaken,
        Compacted as Compacted,
        CompareFailed as CompareFailed,
        Etcd3PyMissing as Etcd3PyMissing,
        HoldingError as HoldingError,
        IdCounterBound as IdCounterBound,
        IdsClosed as IdsClosed,
        IdsContended as IdsContended,
        KeyExists as KeyExists,
        LeaseContractViolation as LeaseContractViolation,
        LeaseExists as LeaseExists,
        LeaseLost as LeaseLost,
        LeaseNotFound as LeaseNotFound,
        LeaseReleased as LeaseReleased,
        LeasesError as LeasesError,
        LoginRefused as LoginRefused,
        ManagerClosed as ManagerClosed,
        MutexReentered as MutexReentered,
        NewerFormat as NewerFormat,
        NotAStore as NotAStore,
        OutcomeUnknown as OutcomeUnknown,
        PayloadsFull as PayloadsFull,
        PermissionRefused as PermissionRefused,
        RecordDamaged as RecordDamaged,
        RevisionNotReached as RevisionNotReached,
        ServerError as ServerError,
        StoreBusy as StoreBusy,
        StoreClosed as StoreClosed,
        StoreError as StoreError,
        StoreFull as StoreFull,
        StoreSilent as StoreSilent,
        StoreUnavailable as StoreUnavailable,
        StoreUrlInvalid as StoreUrlInvalid,
        TtlMismatch as TtlMismatch,
        ValueRefused as ValueRefused,
        ValueTooLarge as ValueTooLarge,
        WatchLost as WatchLost,
    )
    from ._ids._allocator import IdAllocator as IdAllocator, IdsSnapshot as IdsSnapshot
    from ._ids._cache import BlockCache as BlockCache
    from ._keepalive._handle import Holding as Holding, LeaseHandle as LeaseHandle, LossEvent as LossEvent
    from ._keepalive._manager import LeaseManager as LeaseManager
    from ._keepalive._metrics import LeaseMetrics as LeaseMetrics
    from ._keepalive._registry_entry import LossReason as LossReason
    from ._keepalive._settings import KeepaliveSettings as KeepaliveSettings
    from ._keepalive._snapshot import LeaseManagerSnapshot as LeaseManagerSnapshot
    from ._leases import Leases as Leases, open_leases as open_leases
    from ._membership._member import Member as Member, MemberInfo as MemberInfo
    from ._membership._members import (
        Joined as Joined,
        Left as Left,
        MemberEvent as MemberEvent,
        Members as Members,
        Updated as Updated,
        members as members,
    )
    from ._membership._membership import Membership as Membership, join as join
    from ._open import open_store as open_store
    from ._store._protocol import (
        CoordinationStore as CoordinationStore,
        InstantStore as InstantStore,
        LeaseBackend as LeaseBackend,
        LeaseStore as LeaseStore,
        WatchStream as WatchStream,
    )
    from ._store._transaction import (
        Action as Action,
        Answer as Answer,
        Compare as Compare,
        Delete as Delete,
        DeletePrefix as DeletePrefix,
        Get as Get,
        List as List,
        Put as Put,
        TransactionResult as TransactionResult,
    )
    from ._store._values import (
        NO_LEASE as NO_LEASE,
        Batch as Batch,
        Change as Change,
        Changed as Changed,
        ComparedField as ComparedField,
        KeyValue as KeyValue,
        LeaseGrant as LeaseGrant,
        LeaseInfo as LeaseInfo,
        Page as Page,
        Relation as Relation,
        Removed as Removed,
        StoreLimits as StoreLimits,
        StoreStatus as StoreStatus,
    )
    from ._watch._hub import WatchHub as WatchHub
    from ._watch._settings import HubSettings as HubSettings
    from ._watch._snapshot import HubSnapshot as HubSnapshot
    from ._watch._view import PrefixView as PrefixView, Resynced as Resynced
    from .etcd._store import EtcdStore as EtcdStore
    from .memory import MemoryStore as MemoryStore
    from .memory._client import MemoryClient as MemoryClient
    from .memory._store import MemoryState as MemoryState
    from .payload import MemoryPayloads as MemoryPayloads
    from .payload._open import open_payloads as open_payloads
    from .payload._redis._store import RedisPayloads as RedisPayloads
    from .payload._store import PayloadStore as PayloadStore, PayloadUsage as PayloadUsage
    from .sqlite._store import SqliteStore as SqliteStore
else:
    from _tenure.shadowing import explain_shadowing

    with explain_shadowing():
        from lifecycle._util._lazy import export_lazily

    export_lazily()
