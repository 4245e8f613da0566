"""Access to the private parts of an `App`, for the commands and the Django integration.

These are functions, so that `help()` and an editor's completion show only the interface of that class.
"""

# pyright: reportPrivateUsage=false

from collections.abc import Callable
from contextlib import AbstractAsyncContextManager

lazy from actors import System
lazy from actors._jobs.client._route import Route

lazy from ._app import App


def route_of(app: App) -> Route:
    """Return the app's route, which also has its registry and the settings of its constructor."""
    return app._route


def prepare_run(
    app: App, jobs: str | None, on_open: Callable[[], None]
) -> Callable[[System], AbstractAsyncContextManager[App]]:
    """Return a function that runs the app in the system of `tenure run`, which serves the dashboard itself.

    `on_open` is called when the store is open, before any work starts.
    """
    return app._setup(app._settings.overridden(jobs=jobs), None, on_open)


def selected_jobs(app: App, jobs: str | None) -> frozenset[str] | None:
    """Return the jobs that `jobs`, the environment or the constructor selects, or None for all."""
    return app._settings.overridden(jobs=jobs).served(app._registry)


def required_partitions(app: App) -> int | None:
    """Return the partition count that the app requires of its entity store, or None if it requires none."""
    settings = app._settings
    return settings.entity_settings().partitions if settings.entities or app._registry.entities else None
