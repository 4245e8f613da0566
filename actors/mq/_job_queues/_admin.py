"""The administrative calls of `ChannelClient` for a queue and its real channel.

Each handles the channel first. Jobs move only from there to the table, so it misses none that moves meanwhile.
"""

from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final

import msgspec

from actors._jobs.table._transfers import finish_import, sources
from actors._jobs.table._values import State, StoredJob
from actors.mq import _admin
from actors.mq._channel._keys import DEAD, ChannelKeys
from actors.mq._channel._settings import FIXED_SETTINGS, ChannelSettings, stated
from actors.mq._errors import ChannelDiffers, ChannelNotFound, NoMessage
from actors.mq._stats._failed_messages import FailedMessage, list_dead_letters
lazy from actors.mq._channel._client_context import ClientContext

from ._conversion import STORED_SETTINGS, copy_marker_key, failed_message, operator_settings, queue_settings
lazy from ._directory import Queue

_LAST_TOKEN: Final = 2**63 - 1


async def dead_letters(
    context: ClientContext, queue: Queue, limit: int, after: FailedMessage | None
) -> tuple[FailedMessage, ...]:
    """Return a page of the channel's dead letters and then of the failed jobs."""
    last = after.position_ if after is not None and isinstance(after.position_, StoredJob) else None
    letters, is_last = await channel_letters(context, queue.channel if last is None else None, limit, after)
    rows = await queue.table.page(queue.name, State.FAILED, limit - len(letters), last) if is_last else []
    return *letters, *map(failed_message, rows)


async def channel_letters(
    context: ClientContext, channel: int | None, limit: int, after: FailedMessage | None
) -> tuple[tuple[FailedMessage, ...], bool]:
    """Return a page of a real channel's dead letters, and whether it is shorter than `limit` because it is the last."""
    letters: tuple[FailedMessage, ...] = ()
    if channel is not None:
        with suppress(ChannelNotFound):
            letters = await list_dead_letters(context, channel, limit, after)
            if len(letters) == limit or (letters and await list_dead_letters(context, channel, 1, letters[-1])):
                return letters, False
    return letters, True


async def configure(context: ClientContext, queue: Queue, options: Mapping[str, Any]) -> None:
    """Change the settings of both, because they appear as one channel."""
    settings, record = ChannelSettings.of(options), await queue.record()
    settings.check_ttl(context.control.limits)
    for name, asked in stated(settings, FIXED_SETTINGS).items():
        if asked != (found := getattr(queue_settings(record), name)):
            raise ChannelDiffers(repr(queue.name), name, asked, found)
    if queue.channel is not None:
        with suppress(ChannelNotFound):
            await _admin.configure(context, queue.channel, options)
    changes = stated(settings, STORED_SETTINGS)
    if "capacity_bytes" in options:
        changes["capacity_bytes"] = settings.capacity_bytes
    text = msgspec.json.encode(operator_settings(record) | changes).decode() if changes else None
    capacity, max_failed = settings.capacity, settings.max_dead_letters
    if not await queue.table.configure(queue.name, capacity=capacity, max_failed=max_failed, settings=text):
        raise ChannelNotFound(repr(queue.name))


async def delete(context: ClientContext, queue: Queue) -> None:
    """Delete both."""
    if queue.channel is not None:
        with suppress(ChannelNotFound):
            await _admin.delete(context, queue.channel)
    await context.control.delete(copy_marker_key(context.cluster, queue.name))
    for source in sources(queue.name):
        await queue.table.drop_held(source, _LAST_TOKEN)
    await queue.table.delete(queue.name)


async def purge(context: ClientContext, queue: Queue, *, dead_letters: bool, letter_id: str | None) -> int:
    """Delete the unfinished jobs, the failed ones or one failed job, and return their number."""
    if letter_id is not None and (job := await queue.failed_job(letter_id)) is not None:
        if await queue.table.discard(queue.name, failed=True, id=job.id):
            return 1
        raise NoMessage(queue.name, letter_id)
    count = await purge_channel(context, queue.channel, letter_id, dead_letters=dead_letters)
    if letter_id is None:
        await finish_import(context.control, queue.table, context.cluster, queue.name)
        return count + await queue.table.discard(queue.name, failed=dead_letters)
    if not count:
        raise NoMessage(queue.name, letter_id)
    return count


async def redrive(context: ClientContext, queue: Queue, letter_id: str | None) -> int:
    """Retry one failed job or all that fit, and return their number."""
    if letter_id is not None and (job := await queue.failed_job(letter_id)) is not None:
        control = queue.table.control
        return int(await control.has_room(queue.name) and await control.retry(queue.name, job.id))
    count = await redrive_channel(context, queue.channel, letter_id)
    if letter_id is None:
        await finish_import(context.control, queue.table, context.cluster, queue.name)
        return (count or 0) + await queue.table.retry(queue.name)
    if count is None:
        raise NoMessage(queue.name, letter_id)
    return count


async def purge_channel(
    context: ClientContext, channel: int | None, letter_id: str | None, *, dead_letters: bool = True
) -> int:
    """Like `purge`, for a real channel alone."""
    if channel is not None and (not dead_letters or await _has_letters(context, channel)):
        with suppress(ChannelNotFound):
            return await _admin.purge(context, channel, dead_letters=dead_letters, letter_id=letter_id)
    return 0


async def redrive_channel(context: ClientContext, channel: int | None, letter_id: str | None) -> int | None:
    """Like `redrive`, for a real channel alone. Return None if it has no dead letters."""
    if channel is not None and await _has_letters(context, channel):
        with suppress(ChannelNotFound):
            return await _admin.redrive(context, channel, letter_id)
    return None


async def _has_letters(context: ClientContext, channel: int) -> bool:
    """Return whether a channel has dead letters. Joining it for none could conflict with their importer."""
    prefix = ChannelKeys.of(context.cluster, channel).log(DEAD)
    return bool((await context.control.range(prefix, limit=1, keys_only=True)).items)
