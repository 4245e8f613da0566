"""Explain import errors that are caused by another module with the name of a Tenure package.

Exports are lazy, so nothing can catch their import errors. Instead, each part checks the packages that it cannot work
without when it is imported. A program can have its own `transport.py` if it never needs Tenure's.
"""

import os
import sys
from collections.abc import Generator
from contextlib import contextmanager
from importlib import machinery

PACKAGES = ("actors", "leases", "lifecycle", "transport")


class PackageShadowed(ImportError):
    """Another module was imported in place of a Tenure package."""


@contextmanager
def explain_shadowing() -> Generator[None]:
    """Replace a failure to import from a Tenure package with `PackageShadowed`, if one is shadowed."""
    try:
        yield
    except ImportError as error:
        if (error.name or "").partition(".")[0] in PACKAGES and (message := describe_shadowing()):
            raise PackageShadowed(message) from error
        raise


def require_packages(*names: str) -> None:
    """Raise `PackageShadowed` if importing one of these packages would find another module than Tenure's."""
    if message := describe_shadowing(names, trust_imported=True):
        raise PackageShadowed(message)


def describe_shadowing(names: tuple[str, ...] = PACKAGES, *, trust_imported: bool = False) -> str:
    """Name the modules that shadow a Tenure package. Returns "" if there are none."""
    root = os.path.dirname(os.path.dirname(__file__))
    messages: list[str] = []
    for name in names:
        # Check both: `sys.path` may have changed since the import, and a failed import leaves no module.
        imported = getattr(sys.modules.get(name), "__spec__", None)
        for spec in (imported, None if imported and trust_imported else machinery.PathFinder.find_spec(name)):
            if spec is None or spec.origin is None:
                continue
            if not _is_tenures(name, os.path.realpath(os.path.dirname(spec.origin)), root):
                messages.append(
                    f"The module {name!r} at {spec.origin} shadows Tenure's package of the same name. "
                    "Rename it, or move it into a package of your own."
                )
                break
    return " ".join(messages)


def _is_tenures(name: str, folder: str, root: str) -> bool:
    """Return whether `folder` is the package `name` of this installation, or of a checkout that a program runs in."""
    if folder == os.path.realpath(os.path.join(root, name)):
        return True
    parent, base = os.path.split(folder)
    return base == name and os.path.isfile(os.path.join(parent, "_tenure", "shadowing.py"))
