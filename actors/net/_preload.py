"""Import now what a server and its actors would otherwise import on first use.

An import opens files, and clients can use up the file descriptors. The first log line or crash after that would fail
with `OSError`. Other programs keep their fast start, because only `listen` needs this.
`test_server_leaves_no_import_for_later` finds a lazy import that is missing here.
"""

from contextlib import suppress
from importlib import import_module
from typing import Final

PACKAGES: Final = ("actors", "lifecycle")
"""Packages with lazy exports."""

MODULES: Final = (
    "_tenure.lazy_names",
    "actors._model.core._abandoned",
    "actors._model.core._background",
    "actors._model.core._calls._batches",
    "actors._model.core._calls._handler",
    "actors._model.core._calls._readers",
    "actors._model.core._calls._slots",
    "actors._model.core._calls._stream",
    "actors._model.core._calls._traced_stream",
    "actors._model.core._calls._waits",
    "actors._model.core._idle._wait",
    "actors._model.core._keywords",
    "actors._model.core._methods._options",
    "actors._model.core._resources",
    "actors._model.core._trace_hooks",
    "actors._model.mailbox._budgeted",
    "actors._model.mailbox._bursts",
    "actors._model.mailbox._overflow",
    "actors._model.mailbox._traced",
    "actors._model.routing._async_source",
    "actors._model.stopping._needs",
    "actors._model.stopping._refusals",
    "actors._program._live_systems",
    "actors.aio._streams",
    "actors.aio._waiting_readers",
    "decimal",
    "lifecycle._report._json",
    "lifecycle._report._render",
    "lifecycle._runtime._runtime",
    "lifecycle._util._setup_errors",
    "xxhash",
)
"""Modules that are imported lazily, and that no export loads."""

OPTIONAL_MODULES: Final = (
    "_colorize",
    "_suggestions",
    "ast",
    "cronsim",
    "difflib",
    "importlib.resources.readers",
    "tokenize",
    "unicodedata",
)
"""A module of an extra, and those with which Python formats tracebacks, which another version may lack."""


def preload() -> None:
    """Import all of the above."""
    for package in map(import_module, PACKAGES):
        for name in package.__all__:
            getattr(package, name)
    for name in MODULES:
        import_module(name)
    for name in OPTIONAL_MODULES:
        with suppress(ImportError):
            import_module(name)
