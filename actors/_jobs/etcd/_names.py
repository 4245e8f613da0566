"""Find out whether an app has channels, without importing `actors.mq`."""

from urllib.parse import unquote

lazy from actors._store_context import StoreContext


async def channel_ids(stores: StoreContext) -> dict[str, int]:
    """Return the id of each named channel in the app's cluster, with one call. Raises store errors."""
    prefix = f"names/{stores.cluster}/"  # as in `name_key` of `actors.mq`
    items = (await stores.control.range(prefix)).items
    return {unquote(item.key.removeprefix(prefix)): int(item.value) for item in items if item.value.isdigit()}
