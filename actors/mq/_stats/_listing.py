"""List channels without opening a client."""

from contextlib import AsyncExitStack

from actors._existing_store import missing_store
from actors.mq._errors import ChannelNotFound
from actors.mq._job_queues._directory import ChannelDirectory
from leases import CoordinationStore, PayloadStore, open_payloads, open_store
from lifecycle._util._wall_clock import WallClock

lazy from ._snapshots import ChannelSnapshot


async def channels(
    control: str | CoordinationStore,
    *wanted: str | int,
    payload: str | PayloadStore | CoordinationStore | None = None,
    cluster: str = "default",
) -> tuple[ChannelSnapshot, ...]:
    """Return snapshots of the `wanted` channels (names or ids), or of all by id, without opening a client.

    `control` and `cluster` are as for `open_channels`. With `payload`, snapshots include that store's usage. See
    `ChannelClient.channels` for the cost. It creates no file or tables: a store that does not exist has no channels.

    Raises `ChannelNotFound` and store errors. Safe to cancel.
    """
    if await missing_store(control):
        if wanted:
            raise ChannelNotFound(repr(wanted[0]))
        return ()
    if await missing_store(payload):
        payload = None
    async with open_store(control) as store, AsyncExitStack() as stack:
        payloads = None if payload is None else await stack.enter_async_context(open_payloads(payload))
        directory = ChannelDirectory(store, cluster, WallClock.of_run().now, payloads)
        return tuple([await directory.channel(one) for one in wanted] if wanted else await directory.channels())
