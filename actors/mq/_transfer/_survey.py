"""Find out what a channel has to transfer. All functions raise store errors."""

from actors.mq._channel._keys import ChannelKeys
from actors.mq._channel._records import Meta, read
from actors.mq._channel._settings import ChannelSettings, settings_of
from actors.mq._stats._revision_reader import LAST
lazy from actors._store_context import StoreContext


async def stored_settings(context: StoreContext, channel: int) -> ChannelSettings | None:
    """Return a channel's settings, or None if it is gone."""
    item = await context.control.get(ChannelKeys.of(context.cluster, channel).meta)
    return None if item is None else settings_of(read(Meta, context.control.uid, item))


async def subs_with_messages(context: StoreContext, channel: int) -> list[str]:
    """Return the sub-channels that have a stored batch. It reads one key of each, however long its log is."""
    keys, subs, after = ChannelKeys.of(context.cluster, channel), list[str](), ""
    while items := (await context.control.range(keys.logs, limit=1, after=after, keys_only=True)).items:
        subs.append(items[0].key.removeprefix(keys.logs).partition("/")[0])
        after = f"{keys.logs}{subs[-1]}/{LAST}"
    return subs
