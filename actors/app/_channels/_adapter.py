"""Count, list, retry and discard the jobs that are in channels. The rows of the job table are not counted here."""

from __future__ import annotations

from contextlib import suppress
from math import inf
from typing import TYPE_CHECKING, Final, NamedTuple, final

from actors.app._info import JobView, shown_argument
from actors.mq import ChannelNotFound, FailedMessage, NoMessage
from actors.mq._jobs._admin import channel_letters, finish_import, purge_channel, redrive_channel
from actors.mq._jobs._conversion import ID_HEADER
from actors.mq._payload._codec import SECRET_HEADER
from leases._jobs._values import AttemptRecord

if TYPE_CHECKING:
    from collections.abc import Mapping

    from actors.app._registry._definition import ArgumentCodec
    from actors.mq import ChannelClient, ChannelSnapshot
    from leases._jobs._protocol import JobStore

_PAGE: Final = 200


class ChannelCounts(NamedTuple):
    """The jobs in one channel. All that are unfinished and not running count as waiting."""

    waiting: int = 0
    running: int = 0
    failed: int = 0
    finished: int = 0
    oldest: float | None = None
    """The most seconds for which a job that is waiting or running has been due."""
    workers: tuple[str, ...] = ()


@final
class ChannelJobs:
    """The jobs in the channels of the app that is the cluster of `client`. All methods raise store errors.

    Jobs move only from a channel to the table, so a caller that handles the channel first misses none.
    """

    def __init__(self, client: ChannelClient) -> None:
        self.stores = client.stores
        self._inspector = client.stores.directory.inspector

    async def counts(self, concurrency: Mapping[str, int]) -> dict[str, ChannelCounts]:
        """Return all channels by name. `concurrency` has that of the known jobs. Each channel takes about ten calls."""
        found = await self._inspector.channels()
        return {each.name: _counts(each, concurrency.get(each.name, inf)) for each in found if each.name is not None}

    async def unfinished(self, queue: str) -> tuple[int, float | None]:
        """Return the number of a channel's unfinished jobs, and `ChannelCounts.oldest`."""
        with suppress(ChannelNotFound):
            found = await self._inspector.channel(queue)
            return found.messages, found.oldest
        return 0, None

    async def failed(
        self, queue: str, name: str, codec: ArgumentCodec | None, limit: int, after: JobView | None
    ) -> tuple[list[JobView], bool]:
        """Return a page of a channel's failed jobs, oldest first, and whether the rest of `limit` is left for rows."""
        last = after.source if after is not None and isinstance(after.source, FailedMessage) else None
        letters, is_last = await channel_letters(self.stores, await self._inspector.named(queue), limit, last)
        return [_failed_job(letter, name, codec) for letter in letters], is_last

    async def letter_ids(self, queue: str, id: str) -> list[str]:
        """Return the ids of the dead letters that have this job id or message id. A crash can leave several.

        A channel has no index, so all of its dead letters are read.
        """
        channel, found, last, is_last = await self._inspector.named(queue), list[str](), None, False
        while not is_last:
            page, is_last = await channel_letters(self.stores, channel, _PAGE, last)
            found += [letter.id for letter in page if id in (letter.id, letter.headers.get(ID_HEADER))]
            last = page[-1] if page else None
        return found

    async def change(self, queue: str, id: str | None, table: JobStore | None, *, retry: bool) -> int:
        """Retry or else discard the failed job `id` of a channel, or all, and return their number.

        For all, this also releases the rows that an interrupted import holds in `table`, which the caller would miss.
        Raises `ConsumerPresent` while another process reads the dead letters.
        """
        count, action = 0, redrive_channel if retry else purge_channel
        channel = await self._inspector.named(queue)
        for letter in [None] if id is None else await self.letter_ids(queue, id):
            with suppress(NoMessage):
                count += await action(self.stores, channel, letter) or 0
        if id is None and table is not None:
            await finish_import(self.stores, table, queue)
        return count


def _counts(channel: ChannelSnapshot, concurrency: float) -> ChannelCounts:
    # A worker whose slots are all busy also holds the next jobs.
    running = int(min(sum(min(sub.in_hand, concurrency) for sub in channel.subs), channel.messages))
    failed, workers = channel.dead_letters.messages, tuple(each.instance for each in channel.consumers)
    return ChannelCounts(channel.messages - running, running, failed, channel.finished, channel.oldest, workers)


def _failed_job(letter: FailedMessage, job: str, codec: ArgumentCodec | None) -> JobView:
    info, payload, secret = letter.fate, letter.payload, str(letter.headers.get(SECRET_HEADER, ""))
    fields: dict[str, object] = payload if isinstance(payload, dict) else {}  # pyright: ignore[reportUnknownVariableType]
    error = letter.problem or ("" if info is None else info.error or info.reason)
    return JobView(
        id=str(letter.headers.get(ID_HEADER, letter.id)),
        name=job,
        state="failed",
        arguments={name: shown_argument(name, value, secret, codec) for name, value in fields.items()},
        enqueued_at=letter.put_at,
        attempts=(AttemptRecord(error=error, location="" if info is None else info.location),),
        failures=0 if info is None else info.deliveries,
        source=letter,
    )
