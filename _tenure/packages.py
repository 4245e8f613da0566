"""Find the public packages that export a name, for the error of an import from the wrong one."""

from contextlib import suppress
from importlib import import_module

PUBLIC_PACKAGES = (
    *("actors", "actors.aio", "actors.app", "actors.django", "actors.entities", "actors.keepalive"),
    *("actors.metadata_io", "actors.mq", "actors.net", "actors.node", "actors.page", "actors.scheduled"),
    *("actors.testing", "actors.tracing", "actors.tubes", "leases", "leases.etcd", "leases.memory", "leases.payload"),
    *("leases.postgres", "leases.sqlite", "lifecycle", "transport", "transport.link"),
    "transport.wire",
)


def packages_with(name: str) -> list[str]:
    """Return those that export `name`. This imports all of them, so call it only for an error."""
    found: list[str] = []
    for package in PUBLIC_PACKAGES:
        with suppress(Exception):  # It needs an extra, or is being imported.
            if name in import_module(package).__all__:
                found.append(package)
    return found
