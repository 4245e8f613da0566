"""The administrative calls of `ChannelClient` for a queue and its real channel.

Each handles the channel first. Jobs move only from there to the table, so it misses none that moves meanwhile.
"""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final

import msgspec

from actors.mq import _admin
from actors.mq._channel._keys import DEAD, ChannelKeys
from actors.mq._channel._settings import FIXED_SETTINGS, ChannelSettings, stated
from actors.mq._errors import ChannelDiffers, ChannelNotFound, NoMessage
from actors.mq._stats._failed_messages import list_dead_letters
from leases._jobs._protocol import ignore_step
from leases._jobs._values import State, StoredJob

from ._conversion import (
    ID_HEADER,
    STORED_SETTINGS,
    copy_marker_key,
    failed_message,
    queue_settings,
    stored_settings,
)
from ._transfers import imported_rows, sources

if TYPE_CHECKING:
    from collections.abc import Mapping

    from actors.mq._channel._client_context import ClientContext
    from actors.mq._stats._failed_messages import FailedMessage
    from leases._jobs._protocol import OnStep

    from ._directory import Queue

_PAGE: Final = 200
_LAST_TOKEN: Final = 2**63 - 1


async def dead_letters(
    context: ClientContext, queue: Queue, limit: int, after: FailedMessage | None
) -> tuple[FailedMessage, ...]:
    """Return a page of the channel's dead letters and then of the failed jobs."""
    letters: tuple[FailedMessage, ...] = ()
    last = after.position_ if after is not None and isinstance(after.position_, StoredJob) else None
    if queue.channel is not None and last is None:
        with suppress(ChannelNotFound):
            letters = await list_dead_letters(context, queue.channel, limit, after)
            if len(letters) == limit or (letters and await list_dead_letters(context, queue.channel, 1, letters[-1])):
                return letters
    return (
        *letters,
        *map(failed_message, await queue.table.page(queue.name, State.FAILED, limit - len(letters), last)),
    )


async def letters_of_job(context: ClientContext, name: str, id: str) -> list[str]:
    """Return the ids of the dead letters that have this job id or message id. A crash can leave several in a channel.

    The table takes one look-up. A real channel, as on etcd, has no index, so all of its dead letters are read.
    """
    queue = await context.directory.queue(name)
    channel = await context.directory.inspector.named(name) if queue is None else queue.channel
    found, last = list[str](), None
    with suppress(ChannelNotFound):
        while channel is not None and (page := await list_dead_letters(context, channel, _PAGE, last)):
            found += [letter.id for letter in page if id in (letter.id, letter.headers.get(ID_HEADER))]
            last = page[-1]
    if queue is not None and (job := await queue.failed_job(id)) is not None:
        found.append(job.id)
    return found


async def configure(context: ClientContext, queue: Queue, options: Mapping[str, Any]) -> None:
    """Change the settings of both, because processes of release 0.2.0 read the channel's."""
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
    text = msgspec.json.encode(stored_settings(record) | changes).decode() if changes else None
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


async def purge(
    context: ClientContext, queue: Queue, *, dead_letters: bool, letter_id: str | None, on_step: OnStep = ignore_step
) -> int:
    """Delete the unfinished jobs, the failed ones or one failed job, and return their number."""
    if letter_id is not None and (job := await queue.failed_job(letter_id)) is not None:
        if await queue.table.discard(queue.name, failed=True, id=job.id):
            return 1
        raise NoMessage(queue.name, letter_id)
    count = 0
    if queue.channel is not None and (not dead_letters or await _has_letters(context, queue.channel)):
        with suppress(ChannelNotFound):
            count = await _admin.purge(context, queue.channel, dead_letters=dead_letters, letter_id=letter_id)
    if letter_id is None:
        await _finish_import(context, queue)
        return count + await queue.table.discard(queue.name, failed=dead_letters, on_step=on_step)
    if not count:
        raise NoMessage(queue.name, letter_id)
    return count


async def redrive(context: ClientContext, queue: Queue, letter_id: str | None, on_step: OnStep = ignore_step) -> int:
    """Retry one failed job or all that fit, and return their number."""
    if letter_id is not None and (job := await queue.failed_job(letter_id)) is not None:
        return await queue.table.retry(queue.name, job.id) if await queue.table.control.has_room(queue.name) else 0
    count = None
    if queue.channel is not None and await _has_letters(context, queue.channel):
        with suppress(ChannelNotFound):
            count = await _admin.redrive(context, queue.channel, letter_id)
    if letter_id is None:
        await _finish_import(context, queue)
        return (count or 0) + await queue.table.retry(queue.name, on_step=on_step)
    if count is None:
        raise NoMessage(queue.name, letter_id)
    return count


async def _finish_import(context: ClientContext, queue: Queue) -> None:
    """Release the jobs that have left the channel and are still held, which a call for all jobs would miss."""
    if rows := await imported_rows(context.control, queue.table, context.cluster, queue.name):
        await queue.table.release_held([held.job.id for held in rows], rows[0].token)


async def _has_letters(context: ClientContext, channel: int) -> bool:
    """Return whether a channel has dead letters. Joining it for none could conflict with their importer."""
    prefix = ChannelKeys.of(context.cluster, channel).log(DEAD)
    return bool((await context.control.range(prefix, limit=1, keys_only=True)).items)
