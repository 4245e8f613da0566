"""Combine the arguments of `App` and of `App.open` with the environment into the settings of one process."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable
from contextlib import AbstractAsyncContextManager
from difflib import get_close_matches
from fnmatch import fnmatchcase
from typing import Any, Protocol

import attrs

from actors._errors import InvalidSetting
from lifecycle._util._parse import environment_variable
from lifecycle._util._redact import redact
from lifecycle._util._validation import is_integer
lazy from actors._jobs.table._protocol import JobStore
lazy from actors.aio import AdminApp
lazy from actors.entities import Entities, EntitySettings, MemoryEntityStore

from ._framework import Framework
lazy from .registry._definition import Registry
lazy from .registry._imports import Imports


class _Named(Protocol):
    @property
    def name(self) -> str: ...


class TestBlock(Protocol):
    """The stores and the clock that `App.testing` gives to each run of the app."""

    jobs: JobStore

    @property
    def entity_store(self) -> MemoryEntityStore: ...

    def now(self) -> float:
        """Return the time of the entities, in seconds since the epoch."""
        ...

    def report_error(self, error: BaseException, /) -> None:
        """Take the error of a turn that has no caller."""
        ...

    def enters_hooks(self) -> bool:
        """Return whether the run that is starting in this thread enters the `around_run` hooks."""
        ...

    def hosting(
        self, app: Any, host: Callable[[], AbstractAsyncContextManager[Entities]], /
    ) -> AbstractAsyncContextManager[None]:
        """Give a `RunningApp` its entities during a block. It enters `host` whenever that run is to have them."""
        ...


def require_url(app: str, store: object) -> str:
    """Return the URL of an app's store. Raises `InvalidSetting`."""
    if not isinstance(store, str):
        advice = f"Pass a URL such as store='sqlite:{app}.db', or set TENURE_STORE."
        if environment_variable("DJANGO_SETTINGS_MODULE"):
            advice += " If it uses Django's database, go through manage.py, or set TENURE_STORE to that store's URL."
        raise InvalidSetting(f"App {app!r} has no store URL (got {redact(repr(store))}). {advice}")
    return store


def check_count(setting: str, value: Any) -> int | None:
    """Return `value` if it is None or a valid count. Raises `InvalidSetting`."""
    if value is not None and not is_integer(value, 1, 10**9):
        raise InvalidSetting(f"{setting} must be an integer from 1 to 1e9 (got {value!r})")
    limit: int | None = value
    return limit


@attrs.frozen(kw_only=True)
class AppSettings:
    """The settings of an app; see `App`."""

    store: str | None = attrs.field(repr=False)
    jobs: str | Iterable[str | _Named]
    address: str | None
    token: str | bytes | None = attrs.field(repr=False)
    link_options: dict[str, Any]
    entities: EntitySettings | None
    threads: int | None
    recycle_after: int | None
    imports: Imports
    shutdown_within: float
    admin: AdminApp | None
    """The constructor's argument. The default of `App.admin` does not configure `tenure run --page`."""
    test_block: TestBlock | None = None

    def overridden(
        self, store: str | None = None, jobs: str | Iterable[str | _Named] | None = None, address: str | None = None
    ) -> AppSettings:
        """Return these settings with the environment applied, and then the arguments."""
        return attrs.evolve(
            self,
            store=store or self.default_store(),
            jobs=(environment_variable("TENURE_JOBS") or self.jobs) if jobs is None else jobs,
            address=address or environment_variable("TENURE_ADDRESS") or self.address,
            # Quotes are part of a token, because removing them would make it differ from that of running peers.
            token=os.environ.get("TENURE_TOKEN", "").strip() or self.token,
        )

    def default_store(self) -> str | None:
        """Return the URL from the environment, the constructor or the web framework."""
        if url := Framework.current.required_store() or environment_variable("TENURE_STORE"):
            return url
        return Framework.current.store() if self.store is None else self.store

    def entity_settings(self) -> EntitySettings:
        """Return the constructor's argument, or the defaults."""
        return self.entities or EntitySettings()

    def thread_limit(self) -> int | None:
        """Return the environment's limit on `def` attempts, or else the argument. Raises `InvalidSetting`."""
        if (text := environment_variable("TENURE_THREADS")) is None:
            return self.threads
        return check_count("TENURE_THREADS", int(text) if text.isdecimal() and len(text) < 20 else text)

    def served(self, registry: Registry) -> frozenset[str] | None:
        """Return the names of the jobs to serve, or None for all. Raises `InvalidSetting`.

        A name cannot contain `*`, `?` or `[`, so as a pattern it matches only itself.
        """
        jobs = self.jobs
        if isinstance(jobs, str):
            if (word := jobs.strip().lower()) in ("all", "none"):
                return None if word == "all" else frozenset()
            jobs = jobs.replace(",", " ").split()
        names: set[str] = set()
        for pattern in sorted({each if isinstance(each, str) else each.name for each in jobs}):
            if not (matches := [name for name in registry.jobs if fnmatchcase(name, pattern)]):
                choices = ", ".join(get_close_matches(pattern, registry.jobs, 1) or registry.jobs)
                source = " (from TENURE_JOBS)" if self.jobs == environment_variable("TENURE_JOBS") else ""
                raise InvalidSetting(
                    f"App {registry.name!r} has no job named {pattern!r}{source}. Use all, none, or a name: {choices}"
                )
            names.update(matches)
        return frozenset(names)
