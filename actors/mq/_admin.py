"""Administrative operations on a channel: configure, delete, purge and dead-letter redrive."""

from collections.abc import AsyncGenerator, Mapping
from contextlib import asynccontextmanager
from functools import partial
from typing import Any, Final

import attrs

from actors._store_retry import StoreRetry
from leases import Action, Compare, CompareFailed, Delete, Get, KeyValue, LeaseNotFound, OutcomeUnknown, Put
from lifecycle._util._logs import get_logger

from ._channel._capacity import CapacityReservation, CapacityTracker
from ._channel._configure import change_settings
from ._channel._join import find_channel, join_channel, wrong_payload_store
from ._channel._keys import DEAD, ChannelKeys, moved_name
from ._channel._limits import MESSAGE_OVERHEAD, PrefixScan
from ._channel._members import sub_order
from ._channel._records import (
    Batch,
    Meta,
    Migration,
    Origin,
    SubChannelRecord,
    batch_format,
    encode_packed,
    read,
    size_of,
)
from ._channel._retention import has_lease, revoke_lease, revoke_retired_lease
from ._channel._settings import CAPACITY_SETTINGS, FIXED_SETTINGS, WORKER_SETTINGS, ChannelSettings, stated
from ._consumer._backlog import Backlog, BacklogLimits
from ._consumer._log_reader import decode
from ._consumer._offsets import OffsetWriter, payloads_of
from ._errors import ChannelBroken, ChannelNotFound, NoMessage
from ._stats._failed_messages import dead_letter_id
lazy from ._channel._client_context import ClientContext
lazy from ._channel._membership import ChannelMembership, RoleName

_MAX_ATTEMPTS: Final = 8

_log = get_logger("tenure.mq")


async def configure(context: ClientContext, target: str | int, options: Mapping[str, Any]) -> None:
    """Change a channel's stored settings; see `ChannelClient.configure`."""
    settings = ChannelSettings.of(options)
    settings.check_ttl(context.control.limits)
    settings.check_ttl(context.payloads.limits)
    changes = stated(settings, (*WORKER_SETTINGS, *CAPACITY_SETTINGS, "retention"))
    if "capacity_bytes" in options:
        changes["capacity_bytes"] = settings.capacity_bytes
    for _ in range(_MAX_ATTEMPTS):
        # Joining completes an earlier migration, and verifies the payload store before a new one begins.
        async with _joined(context, target, "producer") as member:
            ChannelSettings(**stated(settings, FIXED_SETTINGS)).check(member.name, member.meta)
            item = await context.control.get(member.keys.meta)
            if item is None or item.mod_revision > member.created:
                continue
            new = await change_settings(context, member.keys, item, member.meta, changes)
        if new is not None:
            if new.migration is not None:
                await (await join_channel(context, member.channel, "producer", ChannelSettings())).leave()
            return
    raise ChannelBroken(str(target), f"it changed {_MAX_ATTEMPTS} times during the attempt")


async def delete(context: ClientContext, target: str | int) -> None:
    """Delete a channel; see `ChannelClient.delete`."""
    control, channel = context.control, await _id_of(context, target)
    keys = ChannelKeys.of(context.cluster, channel)
    item = await control.get(keys.meta)
    if item is None:  # an abandoned migration may have left keys behind
        if not await control.delete_prefix(f"{keys.root}/"):
            raise ChannelNotFound(str(target))
        return
    meta = read(Meta, control.uid, item)
    if not await has_lease(context.payloads, meta.payload_lease) and not meta.knows_address(context.payloads.uid):
        if context.payloads.uid == control.uid:  # the caller forgot to name the payload store
            raise wrong_payload_store(context, channel, meta)
        _log.warning("Deleting channel %s, whose payloads were not found in %s", channel, context.payloads.uid)
    await revoke_retired_lease(context, meta)
    leases: list[Meta | Migration] = [meta] if meta.migration is None else [meta, meta.migration]
    # Once the keys are gone nothing records the lease ids, so the caller could not repeat these steps.
    retry = StoreRetry(context, str(channel), "finish deleting the channel")
    try:
        await control.delete_prefix(f"{keys.root}/")
    except OutcomeUnknown:
        await retry.call(partial(control.delete_prefix, f"{keys.root}/"))
    for pair in leases:
        await retry.call(partial(revoke_lease, control, pair.shared_lease))
        await retry.call(partial(revoke_lease, context.payloads, pair.payload_lease))


async def purge(context: ClientContext, target: str | int, *, dead_letters: bool, letter_id: str | None) -> int:
    """Delete a channel's messages or dead letters; see `ChannelClient.purge`."""
    async with _joined(context, target, "reader" if dead_letters else "producer") as member:
        if letter_id is not None:
            await _discard_letter(member, letter_id)
            return 1
        if dead_letters:
            return await _discard(member, DEAD, member.created)
        # Take over all sub-channels first. That fences their consumers, so no message moves between them.
        tokens: dict[str, int] = {}
        for sub in await _subs(member):
            tokens[sub] = await context.control.put(member.keys.owner(sub), member.member.encode(), lease=member.lease)
        return sum([await _discard(member, sub, token) for sub, token in tokens.items()])


async def redrive(context: ClientContext, target: str | int, letter_id: str | None) -> int:
    """Move dead letters back into their channel; see `ChannelClient.redrive`."""
    # The reader role is exclusive. Another reader would delete the payloads of the letters that it sees disappear.
    async with _joined(context, target, "reader") as member:
        mover, scan = _Redrive(member), PrefixScan(context.control, member.keys.log(DEAD))
        if letter_id is not None:
            await mover.move([await _find_letter(member, letter_id)])
            if not mover.count:
                await _find_letter(member, letter_id)  # the dead-letter limit may have dropped it meanwhile
            return mover.count
        while scan.has_more and not mover.is_full:
            letters = [item for item in await scan.next() if item.create_revision < member.created]
            half = attrs.evolve(context.limits, keys=context.limits.keys // 2)  # each letter is a delete and a put
            for group in half.split(letters, lambda item: len(item.value) + MESSAGE_OVERHEAD):
                await mover.move(group)
        return mover.count


class _Redrive:
    """Moves dead letters to a sub-channel, within the channel's capacity."""

    def __init__(self, member: ChannelMembership) -> None:
        self.count = 0
        self.is_full = False
        self._member = member
        self._positions: dict[tuple[str, str], tuple[int, int]] = {}  # messages and bytes, by sub-channel and producer

    async def move(self, letters: list[KeyValue]) -> None:
        """Move as many of the letters as fit, in one transaction."""
        control, retry = self._member.context.control, self._member.retry("redrive dead letters")
        while letters and not self.is_full:
            try:
                await self._commit(letters)
                return
            except CompareFailed as error:  # a producer took capacity, or the dead-letter limit dropped a letter
                owner, *answers = error.answers
                if owner is None:
                    raise LeaseNotFound(control.uid, self._member.lease) from error
                letters = [letter for letter, answer in zip(letters, answers, strict=True) if answer is not None]
                await retry.sleep()

    async def _commit(self, letters: list[KeyValue]) -> None:
        member = self._member
        context, keys, lease = member.context, member.keys, member.backlog_lease
        control = context.control
        subs = {
            name: item
            for name, item in (await _subs(member)).items()
            if not read(SubChannelRecord, control.uid, item).closing
        }
        if not subs:
            raise ChannelNotFound(member.name)
        room = CapacityTracker(control.uid, keys, member.meta, context.limits, context.random)
        room.learn((await control.range(keys.room)).items)
        sub, reservation, positions = max(subs, key=room.left), CapacityReservation(room), dict(self._positions)
        compares = [
            Compare.unmodified(member.key, member.created),
            Compare.unmodified(subs[sub].key, subs[sub].mod_revision),
        ]
        actions: list[Action] = []
        moved, is_full = 0, False
        for letter in letters:
            record = decode(member, keys.log(DEAD), letter)
            if record is None or record.batch.dead_letter is None:
                continue
            (body,), producer = record.batch.bodies, record.batch.dead_letter.producer
            free_count, free_size = reservation.left(sub)
            if is_full := free_count < 1 or free_size < size_of(body):
                break
            reservation.add(sub, 1, size_of(body))
            number, before = positions.get((sub, producer), (0, 0))
            positions[sub, producer] = (number + 1, before + size_of(body))
            origin = Origin(dead_letter_id(control.uid, keys, letter), context.clock.now())
            batch = encode_packed(Batch(batch_format([body]), origin.at, 1, [body], before=before, origins=[origin]))
            compares.append(Compare.present(letter.key))
            actions += [
                Delete(letter.key),
                Put(keys.batch(sub, moved_name(producer, member.member), number), batch, lease=lease),
            ]
            moved += 1
        reserved, counters = reservation.plan()
        reads = [Get(member.key), *(Get(letter.key) for letter in letters)]
        await control.commit([*compares, *reserved], [*actions, *counters], reads)
        self._positions, self.count, self.is_full = positions, self.count + moved, is_full


async def _find_letter(member: ChannelMembership, letter_id: str) -> KeyValue:
    """Return the dead letter with an id. Raises `NoMessage`."""
    control = member.context.control
    scan = PrefixScan(control, member.keys.log(DEAD))
    while scan.has_more:
        for letter in await scan.next():
            if dead_letter_id(control.uid, member.keys, letter) == letter_id:
                return letter
    raise NoMessage(member.name, letter_id)


async def _discard_letter(member: ChannelMembership, letter_id: str) -> None:
    """Delete one dead letter, which may be corrupt, and its payload."""
    control, letter = member.context.control, await _find_letter(member, letter_id)
    is_reader = Compare.unmodified(member.key, member.created)
    result = await control.transact([is_reader], [Delete(letter.key)])
    if not result.succeeded:
        raise LeaseNotFound(control.uid, member.lease)
    member.add_orphans(payloads_of(control.uid, letter))  # deleted when the member leaves


async def _discard(member: ChannelMembership, sub: str, token: int) -> int:
    """Settle the messages that a sub-channel held at revision `token`, as its owner."""
    backlog, writer = Backlog(BacklogLimits(), sub), OffsetWriter(member, sub, token)
    prefix, count = member.keys.log(sub), 0
    await writer.load(backlog)
    scan = PrefixScan(member.context.control, prefix)
    while scan.has_more:
        for item in await scan.next():
            if item.create_revision < token and (record := decode(member, prefix, item)) is not None:
                count += backlog.discard(record)
        backlog.close()
        while backlog.settlements.has_changes or writer.is_pending:
            await writer.write(backlog)
            if writer.lost:
                raise ChannelBroken(member.name, f"the purge was interrupted because {writer.lost}")
    return count


async def _subs(member: ChannelMembership) -> dict[str, KeyValue]:
    prefix = member.keys.sub("")
    items = sorted((await member.context.control.range(prefix)).items, key=lambda item: sub_order(item.key))
    return {item.key.removeprefix(prefix): item for item in items}


@asynccontextmanager
async def _joined(context: ClientContext, target: str | int, role: RoleName) -> AsyncGenerator[ChannelMembership]:
    member = await join_channel(context, await _id_of(context, target), role, ChannelSettings())
    try:
        with member.handles["member"].holding():  # limits retries to one TTL without the store
            yield member
    finally:
        await member.leave()  # noqa: ASYNC102 (shielded)


async def _id_of(context: ClientContext, target: str | int) -> int:
    channel = target if isinstance(target, int) else await find_channel(context, target)
    if channel is None:
        raise ChannelNotFound(repr(target))
    return channel
