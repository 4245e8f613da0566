"""Give the children of `multiprocessing` the store that their parent has passed to `App.open`.

Design: The URL travels in `_config`, an undocumented attribute that each `Process` copies from its creator. An
environment variable would show a password to every program that a job starts. Without the attribute, a child uses the
configured store.
"""

from __future__ import annotations

import sys
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING

from lifecycle._util._environment import simulated_environment
from lifecycle._util._parse import backend_of

if TYPE_CHECKING:
    from collections.abc import Callable, Generator


def _settings_of_process() -> dict[str, str]:
    from multiprocessing import current_process

    settings: dict[str, str] = getattr(current_process(), "_config", {})
    return settings


def inherited_store(app: str) -> str | None:
    """Return the store in which `app` was running when a parent created this process."""
    return _settings_of_process().get(f"tenure store of {app}") if "multiprocessing" in sys.modules else None


@contextmanager
def passing_to_children(app: str, url: str, configured: Callable[[], str | None]) -> Generator[None]:
    """Pass `url` to the processes that are created during the block, unless they would find it themselves."""
    is_needed = backend_of(url) != "memory" and simulated_environment() is None
    with suppress(Exception):  # The configuration may be invalid, because the app does not use it.
        is_needed = is_needed and url != configured()
    settings, key = _settings_of_process() if is_needed else {}, f"tenure store of {app}"
    is_first = key not in settings  # A test may open an app several times.
    settings.setdefault(key, url)
    try:
        yield
    finally:
        if is_first:
            del settings[key]
