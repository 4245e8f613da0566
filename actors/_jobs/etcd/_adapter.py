"""Count, list, retry and discard the jobs that are in channels. The rows of the job table are not counted here."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from math import inf
from typing import Final, final

from actors.mq import ChannelSnapshot, ConsumerPresent, FailedMessage, NoMessage
from actors.mq._job_queues._admin import channel_letters, purge_channel, redrive_channel
from actors.mq._job_queues._conversion import ID_HEADER
from actors.mq._open import borrowing
from actors.mq._payload._codec import SECRET_HEADER
from actors.mq._stats._inspector import ChannelInspector
lazy from actors._store_context import StoreContext

from ._values import FIRST_LETTER, ChannelCounts, Letter, LettersInUse

_PAGE: Final = 200


@final
class ChannelJobs:
    """The jobs in the channels of an app's cluster. All methods raise store errors.

    Jobs move only from a channel to the table, so a caller that handles the channel first misses none.
    """

    def __init__(self, stores: StoreContext) -> None:
        self._stores = stores
        self._inspector = ChannelInspector(stores.control, stores.cluster, stores.clock.now)

    async def counts(self, concurrency: Mapping[str, int]) -> dict[str, ChannelCounts]:
        """Return all channels by name. `concurrency` has that of the known jobs. Each channel takes about ten calls."""
        found = await self._inspector.channels()
        return {each.name: _counts(each, concurrency.get(each.name, inf)) for each in found if each.name is not None}

    async def letters(self, queue: str, limit: int, after: tuple[int, str]) -> list[Letter]:
        """Return a page of a channel's failed jobs, oldest first. The last page is empty."""
        last = FailedMessage("", None, {}, None, None, "", after)
        async with borrowing(self._stores) as context:
            page, _ = await channel_letters(context, await self._inspector.named(queue), limit, last)
        return [*map(_letter, page)]

    async def letters_with_id(self, queue: str, id: str) -> list[Letter]:
        """Return the dead letters that have this job id or message id. A crash can leave several.

        A channel has no index, so all of its dead letters are read.
        """
        found, after = list[Letter](), FIRST_LETTER
        while page := await self.letters(queue, _PAGE, after):
            found += [letter for letter in page if id in (letter.id, letter.job_id)]
            after = page[-1].position
        return found

    async def change(self, queue: str, letters: Sequence[Letter], *, retry: bool) -> tuple[int, bool]:
        """Retry or else discard dead letters. Return their number, and whether one did not fit.

        Raises `LettersInUse`.
        """
        count, channel = 0, await self._inspector.named(queue) if letters else None
        for letter in letters:
            with suppress(NoMessage):
                if (changed := await self._change(channel, letter.id, retry=retry)) == 0 and retry:
                    return count, True
                count += changed or 0
        return count, False

    async def change_all(self, queue: str, revision: int, *, retry: bool) -> tuple[int, bool]:
        """Like `change`, for all. A letter that is left did not fit, unless it has failed since `revision`."""
        if (channel := await self._inspector.named(queue)) is None:
            return 0, False
        count = await self._change(channel, None, retry=retry) or 0
        left = await self.letters(queue, 1, FIRST_LETTER) if retry else []
        return count, any(letter.position[0] <= revision for letter in left)

    async def _change(self, channel: int | None, letter_id: str | None, *, retry: bool) -> int | None:
        try:
            async with borrowing(self._stores) as context:
                return await (redrive_channel if retry else purge_channel)(context, channel, letter_id)
        except ConsumerPresent as error:
            raise LettersInUse(str(error)) from error


def _letter(message: FailedMessage) -> Letter:
    assert isinstance(message.position_, tuple)
    info = message.fate
    return Letter(
        position=message.position_,
        id=message.id,
        job_id=str(message.headers.get(ID_HEADER, message.id)),
        put_at=message.put_at,
        payload=message.payload,
        secret=str(message.headers.get(SECRET_HEADER, "")),
        error=message.problem or ("" if info is None else info.error or info.reason),
        location="" if info is None else info.location,
        failures=0 if info is None else info.deliveries,
    )


def _counts(channel: ChannelSnapshot, concurrency: float) -> ChannelCounts:
    # A worker whose slots are all busy also holds the next jobs.
    running = int(min(sum(min(sub.in_hand, concurrency) for sub in channel.subs), channel.messages))
    failed, workers = channel.dead_letters.messages, tuple(each.instance for each in channel.consumers)
    return ChannelCounts(channel.messages - running, running, failed, channel.finished, channel.oldest, workers)
