"""Give the children of `multiprocessing` the store that their parent has passed to `App.open`.

Design: The URL travels in `_config`, an undocumented attribute that each `Process` copies from its creator. An
environment variable would show a password to every program that a job starts. Without the attribute, a child uses the
configured store.
"""

import sys
from collections.abc import Callable, Generator
from contextlib import contextmanager, suppress
lazy from multiprocessing import current_process

from lifecycle._util._environment import simulated_environment
from lifecycle._util._parse import backend_of


def _settings_of_process() -> dict[str, tuple[str | None, str]]:
    """Tenure's values are the parent's configured store and its opened one."""
    settings: dict[str, tuple[str | None, str]] = getattr(current_process(), "_config", {})
    return settings


def inherited_store(app: str, configured: Callable[[], str | None]) -> str | None:
    """Return the store in which a parent was running `app`, unless this process is configured differently."""
    found = _settings_of_process().get(f"tenure store of {app}") if "multiprocessing" in sys.modules else None
    return found[1] if found is not None and found[0] == _or_none(configured) else None


@contextmanager
def passing_to_children(app: str, url: str, configured: Callable[[], str | None]) -> Generator[None]:
    """Pass `url` to the processes that are created during the block, unless they would find it themselves."""
    is_shared = backend_of(url) != "memory" and simulated_environment() is None
    default = _or_none(configured) if is_shared else url
    settings, key = _settings_of_process() if url != default else {}, f"tenure store of {app}"
    is_first = key not in settings  # A test may open an app several times.
    settings.setdefault(key, (default, url))
    try:
        yield
    finally:
        if is_first:
            del settings[key]


def _or_none(configured: Callable[[], str | None]) -> str | None:
    with suppress(Exception):  # The configuration may be invalid, because the app does not use it.
        return configured()
    return None
