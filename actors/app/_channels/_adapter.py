"""Count, list, retry and discard the jobs that are in channels. The rows of the job table are not counted here."""

from __future__ import annotations

from contextlib import suppress
from math import inf
from typing import TYPE_CHECKING, Final, NamedTuple, final

from actors.mq import ChannelNotFound, FailedMessage, NoMessage
from actors.mq._job_queues._admin import channel_letters, finish_import, purge_channel, redrive_channel
from actors.mq._job_queues._conversion import ID_HEADER

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from actors._job_table._protocol import JobStore
    from actors.app._queues import JobRequest
    from actors.mq import ChannelClient, ChannelSnapshot

_PAGE: Final = 200
FIRST_LETTER: Final = (0, "")
"""The position before all dead letters."""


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
        self._client = client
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

    async def revision(self) -> int:
        """Return the store's revision. The position of a later dead letter begins with a higher one."""
        return (await self.stores.control.range(f"apps/{self.stores.cluster}/", limit=1, keys_only=True)).revision

    async def letters(
        self, queue: str, limit: int, after: tuple[int, str]
    ) -> list[tuple[tuple[int, str], FailedMessage]]:
        """Return a page of a channel's failed jobs with their positions, oldest first. The last page is empty."""
        last = FailedMessage("", None, {}, None, None, "", after)
        page, _ = await channel_letters(self.stores, await self._inspector.named(queue), limit, last)
        return [(each.position_, each) for each in page if isinstance(each.position_, tuple)]

    async def letters_with_id(self, queue: str, id: str) -> list[FailedMessage]:
        """Return the dead letters that have this job id or message id. A crash can leave several.

        A channel has no index, so all of its dead letters are read.
        """
        found, after = list[FailedMessage](), FIRST_LETTER
        while page := await self.letters(queue, _PAGE, after):
            found += [letter for _, letter in page if id in (letter.id, letter.headers.get(ID_HEADER))]
            after = page[-1][0]
        return found

    async def change(self, queue: str, letters: Sequence[str], *, retry: bool) -> tuple[int, bool]:
        """Retry or else discard dead letters by their ids. Return their number, and whether one did not fit.

        Raises `ConsumerPresent` while another process reads the dead letters.
        """
        count, action = 0, redrive_channel if retry else purge_channel
        channel = await self._inspector.named(queue) if letters else None
        for letter in letters:
            with suppress(NoMessage):
                if (changed := await action(self.stores, channel, letter)) == 0 and retry:
                    return count, True
                count += changed or 0
        return count, False

    async def change_all(self, queue: str, table: JobStore | None, *, retry: bool) -> tuple[int, bool]:
        """Like `change`, for all. It also releases the rows that an interrupted import holds in `table`."""
        channel, count, is_full = await self._inspector.named(queue), 0, False
        if channel is not None:
            revision = await self.revision()
            count = await (redrive_channel if retry else purge_channel)(self.stores, channel, None) or 0
            is_full = retry and any(first <= revision for (first, _), _ in await self.letters(queue, 1, FIRST_LETTER))
        if table is not None:
            await finish_import(self.stores, table, queue)
        return count, is_full

    async def put(self, request: JobRequest, capacity: int) -> None:
        """Store one job through a producer of its own. Raises channel errors too."""
        from ._queues import put_once

        await put_once(self._client, request, capacity)


def _counts(channel: ChannelSnapshot, concurrency: float) -> ChannelCounts:
    # A worker whose slots are all busy also holds the next jobs.
    running = int(min(sum(min(sub.in_hand, concurrency) for sub in channel.subs), channel.messages))
    failed, workers = channel.dead_letters.messages, tuple(each.instance for each in channel.consumers)
    return ChannelCounts(channel.messages - running, running, failed, channel.finished, channel.oldest, workers)
