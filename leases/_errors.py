"""The errors of this package. Texts say what happened, to which object, and what to do; never what a value or a secret
is. `LeasesError` is the root; `LeaseContractViolation` is the caller's mistake, `StoreError` the state of a store, and
`HoldingError` the end of something that was held."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ._store._transaction import Answer


class LeasesError(Exception):
    """Root of all errors that this package raises."""


class LeaseContractViolation(LeasesError, ValueError):
    """The caller asked for what cannot be: repeating the call does not help."""


class StoreError(LeasesError):
    """A store refused a call, or could not be asked."""


class HoldingError(LeasesError):
    """What was held is held no longer, or never was."""


# ---------------------------------------------------------------- the caller's mistakes


class TtlRefused(LeaseContractViolation):
    """A TTL is no whole number of seconds within the store's limits. `ttl` is what was asked for, in seconds."""

    def __init__(self, ttl: object, least: int, most: int) -> None:
        super().__init__(ttl, least, most)
        self.ttl = ttl
        self.least = least
        self.most = most

    def __str__(self) -> str:
        return f"Invalid TTL {self.ttl!r}: must be an integer from {self.least} to {self.most} seconds"


class TtlMismatch(LeaseContractViolation):
    """A lease is registered already, with another TTL: one of the two is wrong about it."""

    def __init__(self, backend: str, lease_id: int, registered: int, given: int) -> None:
        super().__init__(backend, lease_id, registered, given)
        self.backend = backend
        self.lease_id = lease_id
        self.registered = registered
        self.given = given

    def __str__(self) -> str:
        return (
            f"Cannot register lease {self.lease_id} of {self.backend} with a TTL of {self.given} s: it is "
            f"already registered with {self.registered} s. Use the TTL that it was granted with."
        )


class KeyRefused(LeaseContractViolation):
    """A key or a prefix is empty, too long, or cannot be written as UTF-8."""

    def __init__(self, key: object, problem: str) -> None:
        super().__init__(key, problem)
        self.key = key
        self.problem = problem

    def __str__(self) -> str:
        shown = repr(self.key)
        return f"Invalid key {shown if len(shown) <= 80 else shown[:77] + '...'}: {self.problem}"


class ValueTooLarge(LeaseContractViolation):
    """A value, or the transaction that it is part of, is over the store's limit. Sizes in bytes."""

    def __init__(self, key: str, size: int, limit: int) -> None:
        super().__init__(key, size, limit)
        self.key = key
        self.size = size
        self.limit = limit

    def __str__(self) -> str:
        return (
            f"Cannot write key {self.key!r}: {self.size} bytes exceeds the limit of {self.limit} bytes. Nothing "
            "was written. Use a payload store for large values."
        )


class ValueRefused(LeaseContractViolation, TypeError):
    """A value is not `bytes`. `found` is the name of its type."""

    def __init__(self, key: str, found: str) -> None:
        super().__init__(key, found)
        self.key = key
        self.found = found

    def __str__(self) -> str:
        return f"The value for key {self.key!r} must be bytes, not {self.found}. Encode it first."


class ArgumentRefused(LeaseContractViolation):
    """A lease id, a revision or a limit cannot be one. `argument` names it."""

    def __init__(self, argument: str, problem: str) -> None:
        super().__init__(argument, problem)
        self.argument = argument
        self.problem = problem

    def __str__(self) -> str:
        return f"Invalid {self.argument}: {self.problem}"


class TransactionRefused(LeaseContractViolation):
    """A transaction has too many operations, or writes one key twice."""

    def __init__(self, problem: str) -> None:
        super().__init__(problem)
        self.problem = problem

    def __str__(self) -> str:
        return f"Invalid transaction: {self.problem}. Nothing was written."


class StoreUrlInvalid(LeaseContractViolation):
    """The URL of a store was refused. `url` is without its password; `problem` is a sentence."""

    def __init__(self, url: str, problem: str) -> None:
        super().__init__(url, problem)
        self.url = url
        self.problem = problem

    def __str__(self) -> str:
        return f"Invalid store URL {self.url!r}: {self.problem}"


class StoreClosed(LeaseContractViolation):
    """A store was used after it was closed, or before it was opened."""

    def __init__(self, store: str) -> None:
        super().__init__(store)
        self.store = store

    def __str__(self) -> str:
        return f"Store {self.store} is not open. Use it inside its `async with` block."


class ManagerNotRunning(LeaseContractViolation):
    """A lease was to be registered with a manager that keeps nothing alive, since its `run` is not running."""

    def __init__(self, manager: str) -> None:
        super().__init__(manager)
        self.manager = manager

    def __str__(self) -> str:
        return f"Lease manager {self.manager!r} is not running. Start its run() method before registering leases."


class ManagerAlreadyRunning(LeaseContractViolation):
    """`run` of a lease manager was called while it runs."""

    def __init__(self, manager: str) -> None:
        super().__init__(manager)
        self.manager = manager

    def __str__(self) -> str:
        return f"Lease manager {self.manager!r} is already running. Call run() from one task only."


class ManagerClosed(LeaseContractViolation):
    """A lease manager was used after `close`."""

    def __init__(self, manager: str) -> None:
        super().__init__(manager)
        self.manager = manager

    def __str__(self) -> str:
        return f"Lease manager {self.manager!r} is closed. Create a new one."


class HandlesExhausted(LeasesError):
    """A lease manager has as many handles as it may have. `limit` is the setting `max_handles`."""

    def __init__(self, manager: str, limit: int) -> None:
        super().__init__(manager, limit)
        self.manager = manager
        self.limit = limit

    def __str__(self) -> str:
        return (
            f"Cannot register the lease: manager {self.manager!r} has reached its limit of {self.limit} handles. "
            "Release or share handles, or increase max_handles."
        )


# ---------------------------------------------------------------- answers and failures of a store


class LeaseNotFound(StoreError):
    """The store knows no such lease: it expired, was revoked, or never was."""

    def __init__(self, store: str, lease_id: int) -> None:
        super().__init__(store, lease_id)
        self.store = store
        self.lease_id = lease_id

    def __str__(self) -> str:
        return f"Lease {self.lease_id} not found in {self.store}: it expired, was revoked or never existed."


class LeaseExists(StoreError):
    """A lease was to be granted under an id that is taken."""

    def __init__(self, store: str, lease_id: int) -> None:
        super().__init__(store, lease_id)
        self.store = store
        self.lease_id = lease_id

    def __str__(self) -> str:
        return f"Lease {self.lease_id} already exists in {self.store}. Use another ID, or let the store choose one."


class KeyExists(StoreError):
    """A key was to be created and is there. `item` is not given: read the key to see who has it."""

    def __init__(self, store: str, key: str) -> None:
        super().__init__(store, key)
        self.store = store
        self.key = key

    def __str__(self) -> str:
        return f"Key {self.key!r} already exists in {self.store}. Nothing was written."


class CompareFailed(StoreError):
    """A guarded write found the store other than it was to be. `keys` are those that were compared, and `answers` those
    of the reads that the write had named for this case: they show the store as the compares saw it."""

    def __init__(self, store: str, keys: tuple[str, ...], revision: int, answers: tuple[Answer, ...] = ()) -> None:
        super().__init__(store, keys, revision, answers)
        self.store = store
        self.keys = keys
        self.revision = revision
        self.answers = answers

    def __str__(self) -> str:
        keys = ", ".join(map(repr, self.keys))
        return (
            f"Transaction conditions on {keys} failed in {self.store} at revision {self.revision}. Nothing was "
            "written. Read the keys again before retrying."
        )


class Compacted(StoreError):
    """The revisions asked for have been compacted away. `oldest` is the first that can still be read, 0 if unknown."""

    def __init__(self, store: str, revision: int, oldest: int) -> None:
        super().__init__(store, revision, oldest)
        self.store = store
        self.revision = revision
        self.oldest = oldest

    def __str__(self) -> str:
        return f"Revision {self.revision} of {self.store} was compacted. Read the current state and watch from there."


class RevisionNotReached(StoreError):
    """A revision was asked for that the store has not reached: it was restored from a backup or started empty."""

    def __init__(self, store: str, revision: int) -> None:
        super().__init__(store, revision)
        self.store = store
        self.revision = revision

    def __str__(self) -> str:
        return f"{self.store} has not reached revision {self.revision} and may have lost data. Read all keys again."


class StoreUnavailable(StoreError):
    """The store could not be reached or is not able to answer, and the call had no effect.

    `operation` is the call, `endpoints` those that were tried; the cause, if any, is the last failure.
    """

    def __init__(self, store: str, operation: str, problem: str, endpoints: tuple[str, ...] = ()) -> None:
        super().__init__(store, operation, problem, endpoints)
        self.store = store
        self.operation = operation
        self.problem = problem
        self.endpoints = endpoints

    def __str__(self) -> str:
        tried = f" (tried {', '.join(self.endpoints)})" if self.endpoints else ""
        return (
            f"{self.store} is unavailable for {self.operation}{tried}: {self.problem}. The request had no effect "
            "and can be retried."
        )


class OutcomeUnknown(StoreError):
    """A write was sent and its answer did not come: it was done, was not, or is done later. Read before deciding."""

    def __init__(self, store: str, operation: str, problem: str) -> None:
        super().__init__(store, operation, problem)
        self.store = store
        self.operation = operation
        self.problem = problem

    def __str__(self) -> str:
        return (
            f"The outcome of {self.operation} on {self.store} is unknown: {self.problem}. It may still take "
            "effect. Read the result back, or retry only with a compare."
        )


class StoreFull(StoreError):
    """The store takes no more data until an operator makes room. Reads, keepalives and deletes go on. The write that
    met the limit is refused too, and may have been done all the same."""

    def __init__(self, store: str, operation: str) -> None:
        super().__init__(store, operation)
        self.store = store
        self.operation = operation

    def __str__(self) -> str:
        return (
            f"{self.store} is out of space and rejected {self.operation}. Free space; on etcd, compact, defragment "
            "and disarm the alarm."
        )


class StoreBusy(StoreError):
    """The store turns calls away because it has too many, and the call had no effect."""

    def __init__(self, store: str, operation: str) -> None:
        super().__init__(store, operation)
        self.store = store
        self.operation = operation

    def __str__(self) -> str:
        return (
            f"{self.store} is overloaded and rejected {self.operation}. The request had no effect and can be retried."
        )


class LoginRefused(StoreError):
    """The store does not take the user and password, or needs some. `user` is None if none was given."""

    def __init__(self, store: str, user: str | None, problem: str) -> None:
        super().__init__(store, user, problem)
        self.store = store
        self.user = user
        self.problem = problem

    def __str__(self) -> str:
        who = "an anonymous client" if self.user is None else f"user {self.user!r}"
        return f"Authentication to {self.store} failed for {who}: {self.problem}. Check the user name and password."


class PermissionRefused(StoreError):
    """The user may not do this. `operation` names the call and its key or prefix."""

    def __init__(self, store: str, user: str | None, operation: str) -> None:
        super().__init__(store, user, operation)
        self.store = store
        self.user = user
        self.operation = operation

    def __str__(self) -> str:
        redis = self.store.startswith("redis")
        advice = (
            "Check the user's ACL (ACL LOG shows what was denied)" if redis else "Grant its role access to the prefix"
        )
        return f"Permission denied for user {self.user!r} on {self.store} ({self.operation}). {advice}."


class CertificateRefused(StoreError):
    """No TLS connection: a certificate was refused by this side or by the other, or the other side speaks no TLS."""

    def __init__(self, endpoint: str, problem: str) -> None:
        super().__init__(endpoint, problem)
        self.endpoint = endpoint
        self.problem = problem

    def __str__(self) -> str:
        return (
            f"TLS connection to {self.endpoint} failed: {self.problem}. Check ca=, cert=, key= and the server's "
            "certificate."
        )


class NotAStore(StoreError):
    """What answers at the address is no store that this client can talk to: another program, or a version without the
    JSON gateway."""

    def __init__(self, endpoint: str, problem: str) -> None:
        super().__init__(endpoint, problem)
        self.endpoint = endpoint
        self.problem = problem

    def __str__(self) -> str:
        return f"{self.endpoint} is not a usable store: {self.problem}"


class Etcd3PyMissing(StoreError):
    """The package `etcd3-py` is not installed, or another one that is imported as `etcd3` has taken its place."""

    def __str__(self) -> str:
        return (
            "etcd3-py is not installed, or another package provides the `etcd3` module. Run `pip install "
            "etcd3-py`, or add rpc=gateway to the URL to use the built-in client."
        )


class ServerError(StoreError):
    """The store answered with an error that has no class of its own. `code` is etcd's gRPC code. It is None for Redis,
    and for an etcd response that exceeds this client's size limit."""

    def __init__(self, store: str, operation: str, code: int | None, message: str) -> None:
        super().__init__(store, operation, code, message)
        self.store = store
        self.operation = operation
        self.code = code
        self.message = message

    def __str__(self) -> str:
        code = "" if self.code is None else f" (gRPC code {self.code})"
        return f"{self.store} returned an error for {self.operation}{code}: {self.message}"


class WatchLost(StoreError):
    """A stream of changes ended. It is opened again from the last revision that was received."""

    def __init__(self, store: str, prefix: str, problem: str) -> None:
        super().__init__(store, prefix, problem)
        self.store = store
        self.prefix = prefix
        self.problem = problem

    def __str__(self) -> str:
        return (
            f"Lost the watch of {self.prefix!r} on {self.store}: {self.problem}. Reopen it after the last "
            "revision received."
        )


# ---------------------------------------------------------------- what is held


class LeaseLost(HoldingError):
    """A lease is gone, or may be: the store said so, or could not be asked until the local deadline.

    `reason` is *gone* (the store has no such lease), *expired* (no renewal succeeded until TTL less the margin), or
    *unkept* (the manager that kept it alive has ended).
    """

    def __init__(self, backend: str, lease_id: int, label: str, reason: str) -> None:
        super().__init__(backend, lease_id, label, reason)
        self.backend = backend
        self.lease_id = lease_id
        self.label = label
        self.reason = reason

    def __str__(self) -> str:
        name = f" ({self.label})" if self.label else ""
        why = {
            "gone": "it no longer exists in the store",
            "expired": "no renewal succeeded in time",
            "unkept": "its lease manager was closed",
        }.get(self.reason, self.reason)
        return (
            f"Lease {self.lease_id}{name} of {self.backend} was lost: {why}. Stop the work this lease protected, "
            "then acquire a new lease."
        )


class LeaseReleased(HoldingError):
    """A handle was used after its release: it contributes nothing any more."""

    def __init__(self, backend: str, lease_id: int, label: str) -> None:
        super().__init__(backend, lease_id, label)
        self.backend = backend
        self.lease_id = lease_id
        self.label = label

    def __str__(self) -> str:
        name = f" ({self.label})" if self.label else ""
        return f"The handle of lease {self.lease_id}{name} of {self.backend} was released. Register the lease again."


# ---------------------------------------------------------------- claims, mutexes, elections


class ClaimRefused(LeaseContractViolation):
    """A claim cannot be made so: its name, its lease, or a use at the same time by the same object."""

    def __init__(self, claim: object, problem: str) -> None:
        super().__init__(claim, problem)
        self.claim = claim
        self.problem = problem

    def __str__(self) -> str:
        return f"Invalid claim {self.claim!r}: {self.problem}"


class MutexReentered(LeaseContractViolation):
    """A task that holds a mutex, or waits for it, asked for it again: it would wait for itself for ever."""

    def __init__(self, mutex: str) -> None:
        super().__init__(mutex)
        self.mutex = mutex

    def __str__(self) -> str:
        return (
            f"Mutex {self.mutex!r} is not reentrant, and this task already holds it or is waiting for it. Pass "
            "the existing guard instead."
        )


class NewerFormat(StoreError):
    """A stored record has a format that this version cannot read. Nothing was changed. `found` is its number, `known`
    the newest that can be read."""

    def __init__(self, store: str, key: str, found: int, known: int) -> None:
        super().__init__(store, key, found, known)
        self.store = store
        self.key = key
        self.found = found
        self.known = known

    def __str__(self) -> str:
        return (
            f"Record {self.key!r} in {self.store} has format {self.found}, but this version reads only up to "
            f"format {self.known}. Nothing was changed. Upgrade Tenure."
        )


class ClaimTaken(HoldingError):
    """Somebody else holds a claim that was asked for without waiting; nobody is left waiting in its queue.

    `token` is the holder's, `lease_id` what its key is bound to, and `value` what it has published.
    """

    def __init__(self, claim: str, token: int, lease_id: int, value: bytes = b"") -> None:
        super().__init__(claim, token, lease_id)
        self.claim = claim
        self.token = token
        self.lease_id = lease_id
        self.value = value

    def __str__(self) -> str:
        return (
            f"Claim {self.claim!r} is already held (token {self.token}, lease {self.lease_id}). Wait for it with "
            "`async with claim`, or retry later."
        )


class ClaimLost(HoldingError):
    """A claim is held no longer, or a place in its queue is lost. `token` is 0 if there was none yet.

    `reason` is *lease* (its lease is lost: the cause says why), *unseated* (its key is gone: somebody deleted it, or
    the store ended its lease early, or lost data), or *rebound* (somebody wrote its key under another lease).
    """

    def __init__(self, claim: str, token: int, reason: str) -> None:
        super().__init__(claim, token, reason)
        self.claim = claim
        self.token = token
        self.reason = reason

    def __str__(self) -> str:
        why = {
            "lease": "its lease was lost or released",
            "unseated": "its key was deleted",
            "rebound": "another client overwrote its key",
        }.get(self.reason, self.reason)
        what = f"with token {self.token} was lost" if self.token else "was lost before joining the wait queue"
        return (
            f"Claim {self.claim!r} {what}: {why}. Another process may hold it now. Stop the work it protected, "
            "then acquire it again."
        )


class NotHolding(HoldingError):
    """A claim was used after it was given up: its block has ended, or it was released or resigned."""

    def __init__(self, claim: str, token: int) -> None:
        super().__init__(claim, token)
        self.claim = claim
        self.token = token

    def __str__(self) -> str:
        return f"Claim {self.claim!r} with token {self.token} was already released. Acquire it again."


# ---------------------------------------------------------------- views and membership


class HubAlreadyRunning(LeaseContractViolation):
    """The `run` of a watch hub was called while it runs."""

    def __init__(self, hub: str) -> None:
        super().__init__(hub)
        self.hub = hub

    def __str__(self) -> str:
        return f"Watch hub {self.hub!r} is already running. Call run() from one task only."


class ViewClosed(LeaseContractViolation):
    """A view was used after its block was left. `view` says which."""

    def __init__(self, view: str) -> None:
        super().__init__(view)
        self.view = view

    def __str__(self) -> str:
        return f"Cannot use {self.view} outside its `async with` block."


class RecordDamaged(StoreError):
    """What a key holds is not a record of the kind that belongs there. `problem` says why, without what is stored."""

    def __init__(self, store: str, key: str, problem: str) -> None:
        super().__init__(store, key, problem)
        self.store = store
        self.key = key
        self.problem = problem

    def __str__(self) -> str:
        return f"Record {self.key!r} in {self.store} is corrupt: {self.problem}. Delete or repair the key."


class MembershipLost(HoldingError):
    """A process is no member any more. `name` is the member's, `incarnation` that of its record.

    `reason` is *lease* (its lease is lost or released: the cause says why), *deleted* (somebody deleted its record,
    or the store lost data), or *replaced* (somebody deleted it and wrote another in its place).
    """

    def __init__(self, cluster: str, name: str, incarnation: int, reason: str) -> None:
        super().__init__(cluster, name, incarnation, reason)
        self.cluster = cluster
        self.name = name
        self.incarnation = incarnation
        self.reason = reason

    def __str__(self) -> str:
        why = {
            "lease": "its lease was lost or released",
            "deleted": "its record was deleted",
            "replaced": "its record was replaced",
        }.get(self.reason, self.reason)
        return (
            f"Member {self.name!r} (incarnation {self.incarnation}) dropped out of cluster {self.cluster!r} "
            f"because {why}."
        )


# ---------------------------------------------------------------- ids, and the key table


class IdsContended(StoreError):
    """No ids were reserved, since others changed the counter each time. `attempts` is how often it was tried."""

    def __init__(self, store: str, key: str, attempts: int) -> None:
        super().__init__(store, key, attempts)
        self.store = store
        self.key = key
        self.attempts = attempts

    def __str__(self) -> str:
        return (
            f"Cannot reserve IDs from counter {self.key!r} in {self.store}: all {self.attempts} attempts "
            "conflicted with other allocators. Retry, or use a larger block size."
        )


class IdsExhausted(StoreError):
    """A counter has no room for so many more ids. `highest` is the last that is taken, `wanted` how many were asked
    for."""

    def __init__(self, store: str, key: str, highest: int, wanted: int) -> None:
        super().__init__(store, key, highest, wanted)
        self.store = store
        self.key = key
        self.highest = highest
        self.wanted = wanted

    def __str__(self) -> str:
        return (
            f"Counter {self.key!r} in {self.store} is at {self.highest} and cannot allocate {self.wanted} more "
            "IDs. Use a different counter."
        )


class IdCounterDamaged(StoreError):
    """What the key of a counter holds is no counter. It was left as it is. `problem` says why, without what is
    stored."""

    def __init__(self, store: str, key: str, problem: str) -> None:
        super().__init__(store, key, problem)
        self.store = store
        self.key = key
        self.problem = problem

    def __str__(self) -> str:
        return (
            f"Counter {self.key!r} in {self.store} is corrupt and was not modified: {self.problem}. Set it to at "
            "least the highest ID ever allocated."
        )


class IdCounterBound(StoreError):
    """A counter is bound to another lease than the allocator was given; 0 is none. It was left as it is."""

    def __init__(self, store: str, key: str, bound: int, given: int) -> None:
        super().__init__(store, key, bound, given)
        self.store = store
        self.key = key
        self.bound = bound
        self.given = given

    def __str__(self) -> str:
        bound = f"is bound to lease {self.bound}" if self.bound else "is permanent"
        given = f"lease {self.given}" if self.given else "no lease"
        return (
            f"Counter {self.key!r} in {self.store} {bound}, but this allocator uses {given}. The counter was not "
            "modified. All its allocators must use the same lease."
        )


class IdsClosed(LeaseContractViolation):
    """An id allocator was used after it was closed."""

    def __init__(self, key: str) -> None:
        super().__init__(key)
        self.key = key

    def __str__(self) -> str:
        return f"The ID allocator for {self.key!r} is closed. Create a new one."


class KeyNotInTable(LeaseContractViolation):
    """A key has no rule in a key table, or more than one. `layouts` are the layouts that it has."""

    def __init__(self, key: str, layouts: tuple[str, ...]) -> None:
        super().__init__(key, layouts)
        self.key = key
        self.layouts = layouts

    def __str__(self) -> str:
        if self.layouts:
            return (
                f"Key {self.key!r} matches several layouts, which must not overlap: "
                f"{', '.join(map(repr, self.layouts))}"
            )
        return f"Key {self.key!r} is not in the key table. Add a rule with its layout, lease and cleanup owner."


# ---------------------------------------------------------------- payload stores


class PayloadsFull(StoreFull):
    """A payload store has no room for more values. Nothing that is stored was pushed out."""

    def __str__(self) -> str:
        return (
            f"{self.store} is out of space and rejected {self.operation}. Consume stored values or increase its "
            "capacity."
        )


class StoreSilent(StoreUnavailable):
    """A payload store was asked and did not answer. What was asked may have been done; to ask again does no harm."""

    def __str__(self) -> str:
        return (
            f"{self.store} did not confirm {self.operation}: {self.problem}. The request may have taken effect "
            "and is safe to retry."
        )


class CoredisMissing(StoreError):
    """The package `coredis` is not installed, by which a Redis is asked."""

    def __str__(self) -> str:
        return "The Redis payload store requires coredis. Run `pip install coredis`."
