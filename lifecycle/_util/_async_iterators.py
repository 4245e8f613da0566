"""Cancel and close an application's async iterator, on Trio or asyncio. Only a generator supports either."""

from collections.abc import AsyncGenerator, AsyncIterator


async def throw_cancellation[T](items: AsyncIterator[T], cancelled: BaseException) -> T:
    """Raise a cancellation at the generator's `yield`, because its own timeout or task group may be the cause."""
    if not isinstance(items, AsyncGenerator):
        raise cancelled
    item: T = await items.athrow(cancelled)
    return item


async def close_generator(items: AsyncIterator[object]) -> None:
    """Close `items` if it is a generator."""
    if isinstance(items, AsyncGenerator):
        try:
            await items.aclose()
        except* GeneratorExit:  # A nursery or an AnyIO task group around the `yield` wraps it in a group.
            pass
