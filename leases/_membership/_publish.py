"""The record of a new member is written once, whatever becomes of the answers."""

from __future__ import annotations

import logging
from itertools import count
from typing import TYPE_CHECKING

import trio

from leases._errors import KeyExists, LeasesError, OutcomeUnknown, StoreError, StoreFull
from leases._store._transaction import Compare, Delete
from lifecycle._util._backoff import backoff_delay

if TYPE_CHECKING:
    from leases._keepalive._cleanup import CleanupQueue
    from leases._keepalive._handle import LeaseHandle
    from leases._store._protocol import CoordinationStore

_log = logging.getLogger("tenure.leases.membership")

LEAVE_WITHIN = 2.0
"""Seconds that the deletion of a record may take; after that, it goes with its lease."""

TRIES = 3
"""How often a write is repeated that was not answered; each is guarded, so that it is done once."""

PAUSE = 0.1
"""Seconds before the first of these; each later pause is twice as long."""


async def publish(
    store: CoordinationStore, handle: LeaseHandle, key: str, record: bytes, leftovers: CleanupQueue | None
) -> tuple[int, bool]:
    """Write the record of a new member, which no other is equal to: its incarnation, and whether another try was sent
    that may take effect later, when the key is gone. Raises KeyExists if the key is another's. What was sent and is not
    known to be there is withdrawn."""
    sent = 0  # tries that were not answered, and this one
    try:
        for tries in count():
            taken: KeyExists | None = None
            before, sent = sent, sent + 1
            try:
                return await store.create(key, record, lease=handle.lease_id), before > 0
            except KeyExists as error:
                taken = error
            except OutcomeUnknown:
                if tries == TRIES:
                    raise
            except StoreFull:
                raise  # the write that met the limit may have been done
            except LeasesError:
                sent = before  # it had no effect
                raise
            if taken is None:
                await trio.sleep(backoff_delay(tries + 1, PAUSE))
                handle.check()
                continue
            sent = before  # this one is not ours, unless one before it is
            item = await store.get(key)
            if not before or item is None or item.value != record:
                raise taken
            return item.create_revision, before > 1
        raise AssertionError("unreachable")
    except BaseException:
        if sent:
            with trio.move_on_after(LEAVE_WITHIN, shield=True):
                await _withdraw(store, key, record)
            if leftovers is not None:  # its lease is kept for others, and it may be created only now
                leftovers.delete(store, Compare.value_is(key, record), late=True)
        raise


async def _withdraw(store: CoordinationStore, key: str, record: bytes) -> None:
    """Delete the key if it holds this very record: another member may have joined under the same lease."""
    try:
        await store.transact([Compare.value_is(key, record)], [Delete(key)])
    except StoreError as error:
        _log.warning(
            "Could not roll back member record %r; it may remain until its lease expires: %s",
            key,
            error,
            extra={"key": key},
        )
