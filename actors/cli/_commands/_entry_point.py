"""Import and validate the MODULE:NAME argument of a command."""

from __future__ import annotations

import inspect
import logging
import os
import sys
from collections.abc import Awaitable, Callable, Iterator
from contextlib import AsyncExitStack, redirect_stdout
from difflib import get_close_matches
from importlib import import_module
from types import ModuleType
from typing import Any, Final, NamedTuple, TypeGuard

from _tenure.shadowing import describe_shadowing
from actors.cli._help import CommandError, UsageError
from lifecycle._util._callables import is_async, is_lambda, name_of, signature_of, wraps_async
from lifecycle._util._imports import ordinary_imports
from lifecycle._util._logs import get_logger
from lifecycle._util._parse import backend_of, environment_variable
from lifecycle._util._text import printable
lazy from actors import InvalidSetting, System, Tracer
lazy from actors._existing_store import missing_store
lazy from actors._jobs._framework import Framework
lazy from actors._jobs.registry._definition import Registry
lazy from actors.aio import AdminApp
lazy from actors.app import App
lazy from actors.app._internals import prepare_run, route_of, selected_jobs
lazy from leases import LeasesError, StoreUrlInvalid

from ._store_argument import describe_store
lazy from ._import_error import application_traceback, summary

SIGNATURE_HINT = "expected an `async def` that takes a `System` or a `ServiceContext`"

MAX_NAMES_LENGTH: Final = 200
"""Characters of each list of names. The names beyond it are counted."""


class InvalidEntryPoint(UsageError):
    """The entry point is missing, fails to import or has the wrong signature."""

    def __init__(self, target: str, problem: str) -> None:
        # Tenure's packages are already imported, so an application's `actors.py` appears to lack its own names.
        if (shadowing := describe_shadowing()) not in problem:
            problem = f"{problem}. {shadowing}"
        super().__init__(f"{target}: {problem}")


class ImportFailed(InvalidEntryPoint):
    """The application's module raised an exception, or exited, while it was imported."""

    def __init__(self, target: str, error: BaseException) -> None:
        super().__init__(target, summary(target.partition(":")[0], error))
        self.traceback = application_traceback(error)
        if isinstance(error, SystemExit) and error.code:  # A service manager may act on the module's own status.
            self.status = error.code if isinstance(error.code, int) else 1


class EntryPoint(NamedTuple):
    """A validated entry point."""

    name: str
    """The last component of the module name."""
    function: Callable[[Any], Awaitable[object]]
    takes_context: bool
    """True if the function takes a `ServiceContext`, False for a `System`."""
    within: float = 30.0
    """The default graceful shutdown timeout, in seconds."""
    tracer: Tracer | None = None
    admin: AdminApp | None = None
    is_app: bool = False


def load_entry_point(target: str, jobs: str | None = None, *, has_log_level: bool = False) -> EntryPoint:
    """Import `MODULE:FUNCTION` or `MODULE:APP` from the current directory or the installed packages.

    `jobs` selects those that an app serves, and `has_log_level` is as for `log_start`. Raises `InvalidEntryPoint`,
    which also wraps exceptions raised during the import.
    """
    module_name, _, name = target.partition(":")
    function = _load(target, "MODULE:APP or MODULE:FUNCTION, such as shop.main:app")
    if _is_app(function):
        return _app_entry_point(target, function, jobs, has_log_level)
    if not wraps_async(function, guess=True) and not is_lambda(function):
        raise InvalidEntryPoint(target, f"{name} is not an App or an async function; {_hint(module_name)}")
    if [*signature_of(function).parameters] == ["scope", "receive", "send"]:
        hint = _hint(module_name, "name an actors.app.App, or run this with an ASGI server such as uvicorn")
        raise InvalidEntryPoint(target, f"{name} is an ASGI application, not a Tenure App; {hint}")
    if jobs is not None:
        raise InvalidEntryPoint(target, f"--jobs needs an App, and {name} is not one")
    return EntryPoint(module_name.rpartition(".")[2], function, _takes_context(target, function))


def load_app(target: str, expected: str = "MODULE:APP, such as shop.main:app") -> App:
    """Import `MODULE:APP` for a command that does not run it. Raises `InvalidEntryPoint`."""
    module_name, _, name = target.partition(":")
    with redirect_stdout(sys.stderr):  # What the module prints must not end up in JSON, SQL or an export.
        app = _load(target, expected)
    if not _is_app(app):
        raise InvalidEntryPoint(target, f"{name} is not an App; {_hint(module_name, 'expected an actors.app.App')}")
    return app


def shared_store(target: str, app: App) -> str:
    """Return the URL of an app's store. Raises `InvalidEntryPoint` if it has none that another process can open."""
    try:
        url = route_of(app).configured_url()
    except InvalidSetting as error:
        raise InvalidEntryPoint(target, str(error)) from error
    if backend_of(url) == "memory":
        problem = "the store is `embedded:`, which is private to its process; set TENURE_STORE to a shared one"
        raise InvalidEntryPoint(target, problem)
    return url


def _is_app(value: object) -> TypeGuard[App]:
    return isinstance(value, getattr(sys.modules.get("actors.app"), "App", ()))


def _hint(module_name: str, default: str = SIGNATURE_HINT) -> str:
    apps = [f"{module_name}:{name}" for name, value in vars(sys.modules[module_name]).items() if _is_app(value)]
    return f"try {apps[0]}" if apps else default


def _app_entry_point(target: str, app: App, jobs: str | None, has_log_level: bool) -> EntryPoint:
    route, is_new = route_of(app), False
    try:
        serve = prepare_run(app, jobs, lambda: log_start(app, jobs, is_new=is_new, has_log_level=has_log_level))
    except InvalidSetting as error:
        raise InvalidEntryPoint(target, str(error)) from error

    async def main(system: System) -> None:
        nonlocal is_new
        async with AsyncExitStack() as stack:
            try:
                is_new = await missing_store(route.configured_url()) is not None
                await stack.enter_async_context(serve(system))
            except (InvalidSetting, StoreUrlInvalid) as error:
                raise UsageError(f"{target}: {error}") from error
            except LeasesError as error:
                raise CommandError(f"{target}: {error}") from error
            await system.wait_stopped()

    settings, tracer = route.settings, route.registry.hooks.tracing.tracer()
    return EntryPoint(app.name, main, False, settings.shutdown_within, tracer, settings.admin, is_app=True)


def _load(target: str, expected: str) -> Any:
    module_name, _, name = target.partition(":")
    if not module_name or not name:
        raise InvalidEntryPoint(target, f"expected {expected}")
    if module_name.endswith(".py"):
        dotted = module_name.removesuffix(".py").strip("./").replace("/", ".")
        raise InvalidEntryPoint(target, f"use a module name, not a file path: {dotted}:{name}")
    cwd = os.getcwd()
    if cwd not in sys.path:
        sys.path.insert(0, cwd)  # as for `python -m`
    try:
        with ordinary_imports():
            module = import_module(module_name)
            value = getattr(module, name, None)  # A module's `__getattr__` may import more.
    except KeyboardInterrupt:
        raise
    except BaseException as error:
        if isinstance(error, ModuleNotFoundError) and f"{module_name}.".startswith(f"{error.name}."):
            problem = f"no module named {error.name} in {cwd} or on sys.path; expected {expected}"
            raise InvalidEntryPoint(target, problem) from error  # noqa: ASYNC104 (no event loop runs yet)
        raise ImportFailed(target, error) from error  # noqa: ASYNC104
    if value is None:
        raise InvalidEntryPoint(target, _describe_missing(module, name, expected))
    return value


def _describe_missing(module: ModuleType, name: str, expected: str) -> str:
    candidates = [each for each, value in vars(module).items() if _is_app(value) or is_async(value)]
    near = get_close_matches(name, candidates, 1) or candidates[:3]
    return f"{module.__name__} has no attribute {name!r}; " + (
        f"try {', '.join(near)}" if near else f"expected {expected}"
    )


def _takes_context(target: str, function: Callable[..., object]) -> bool:
    signature = signature_of(function).replace(return_annotation=inspect.Signature.empty)
    try:
        signature.bind(None)
    except TypeError:
        raise InvalidEntryPoint(
            target, f"invalid signature {signature}; {SIGNATURE_HINT} as its only argument"
        ) from None
    annotation = next(iter(signature.parameters.values())).annotation
    if annotation is inspect.Parameter.empty:
        return False
    names: set[str] = annotation.outer_names()
    if names not in ({"System"}, {"ServiceContext"}):
        raise InvalidEntryPoint(target, f"invalid signature {signature}; {SIGNATURE_HINT}")
    return "ServiceContext" in names


def log_start(app: App, jobs: str | None, *, is_new: bool, has_log_level: bool) -> None:
    """Log at INFO which app `tenure run` runs, on which store, and what it serves.

    Args:
        jobs: The value of `--jobs`.
        is_new: Whether the store has just been created.
        has_log_level: Whether the command was given a log level, which alone can suppress the line.
    """
    store = describe_store(route_of(app).configured_url())
    notes = ["in memory"] if store.startswith("embedded:") else []
    notes += ["from TENURE_STORE"] if environment_variable("TENURE_STORE") else []
    shown = f"{store} ({', '.join(notes)})" if notes else store
    served = ", ".join(_served(route_of(app).registry, selected_jobs(app, jobs)))
    line = printable(f"App {app.name} {'created' if is_new else 'opened'} the store {shown} and serves {served}")
    log = get_logger("tenure.cli")
    if has_log_level or log.isEnabledFor(logging.INFO):
        log.info("%s", line, extra={"app": app.name, "store": store})
    else:  # Many applications log only warnings, to silence their libraries.
        print(f"tenure run: {line}", file=sys.stderr, flush=True)
    if warning := Framework.current.start_warning:
        get_logger("tenure.app").warning("%s", warning)


def _served(registry: Registry, selected: frozenset[str] | None) -> Iterator[str]:
    """Describe each kind of work."""
    served, actors = registry.served_jobs(selected), list(registry.served_actors(selected))
    schedules = sum(job.cron is not None for job in registry.jobs.values())
    entities = [name_of(cls) for cls in registry.entities]
    yield _counted("job", [job.name for job in served if job.cron is None], len(registry.jobs) - schedules)
    for noun, names, total in (
        ("cron job", [job.name for job in served if job.cron is not None], schedules),
        ("entity type", entities, len(entities)),
        ("actor", actors, len(registry.actors)),
    ):
        if total:
            yield _counted(noun, names, total)


def _counted(noun: str, names: list[str], total: int) -> str:
    count = f"{len(names)}{'' if len(names) == total else f' of {total}'} {noun}{'' if total == 1 else 's'}"
    shown = names[:1]
    while len(shown) < len(names) and len(", ".join(names[: len(shown) + 1])) <= MAX_NAMES_LENGTH:
        shown.append(names[len(shown)])
    more = f" and {len(names) - len(shown)} more" if len(shown) < len(names) else ""
    return f"{count} ({', '.join(shown)}{more})" if names else count
