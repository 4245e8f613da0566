"""`help()` and an editor's completion show only the interface of an `App`."""

from actors.app import App

INTERFACE = [
    "actor",
    "admin",
    "around_attempt",
    "around_run",
    "cron",
    "disconnect",
    "enqueue_many",
    "enqueue_many_sync",
    "entity",
    "job",
    "lifespan",
    "name",
    "open",
    "ref",
    "states",
    "states_sync",
    "system",
    "testing",
    "topic",
]


async def test_an_app_shows_only_its_interface():
    async with App("shop", "embedded:").open() as app:
        assert [name for name in dir(app) if not name.startswith("_")] == INTERFACE
    assert [name for name in INTERFACE if not getattr(App, name).__doc__] == []
