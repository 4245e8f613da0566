"""List the entities of an app. Each page takes the route again, because the app may start or stop meanwhile."""

from functools import partial

from actors._errors import InvalidSetting
from actors.entities._for_app import AsyncListing, BlockingListing, EntityType, KeyRange, Row
from lifecycle._util._callables import name_of
lazy from actors._jobs.client._base import Client
lazy from actors._jobs.client._route import Route

from ._on_demand_ref import describe


def list_states(route: Route, cls: type[object], prefix: str) -> AsyncListing:
    """See `App.states`."""

    async def scan(keys: KeyRange) -> list[Row]:
        if route.override is not None:
            await route.override.wait_until_started()
        client = _client(route)
        return await client.call(partial(client.scan_states, keys))

    return AsyncListing(_type_of(route, cls), prefix, scan)


def list_states_blocking(route: Route, cls: type[object], prefix: str) -> BlockingListing:
    """See `App.states_sync`."""

    def scan(keys: KeyRange) -> list[Row]:
        if (client := _client(route)).needs_this_thread:
            raise RuntimeError("app.states_sync() would block the app's event loop. Use `async for` with app.states().")
        return client.call_blocking(partial(client.scan_states, keys))

    return BlockingListing(_type_of(route, cls), prefix, scan)


def _client(route: Route) -> Client:
    """In a test, only the running app has the entities, so this starts it."""
    return route.started() or route.client()


def _type_of(route: Route, cls: type[object]) -> EntityType:
    if cls not in route.registry.entities:
        raise InvalidSetting(
            f"{name_of(cls)} is not an entity type of app {route.registry.name!r}. Pass it to entity()."
        )
    return describe(route.registry.entities[cls])[0]
