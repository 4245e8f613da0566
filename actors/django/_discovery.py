"""Import the modules `tasks` and `jobs` of the installed applications."""

import os
import re
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from typing import Final

from django.apps import apps
from django.utils.module_loading import module_has_submodule

from lifecycle._util._imports import ordinary_imports
from lifecycle._util._logs import get_logger
from lifecycle._util._text import describe_error

from ._project import configured_apps

_DECLARES_WORK: Final = re.compile(
    rb"\b(actors|django[._]tasks|django import tasks)\b|\.(job|cron|entity|actor|topic|around_attempt|around_run)\b"
)

_log: Final = get_logger("tenure.app")


@ordinary_imports()
def discover(*, warn: bool = True) -> None:
    """Import them, but skip a library's module that fails. Raises the error of one that belongs to the project."""
    for config in apps.get_app_configs():
        for name in "tasks", "jobs":
            if config.module is None or not module_has_submodule(config.module, name):
                continue
            module = f"{config.name}.{name}"
            try:
                import_module(module)
            except Exception as error:
                if not _is_optional(module, error):
                    raise
                if warn:
                    _log.warning("Skipping the module %s, which cannot be imported: %s", module, describe_error(error))


def is_library(path: Path) -> bool:
    """Return whether an installer has put a file or folder there."""
    return any(part.endswith("-packages") for part in path.parts)


def _is_optional(module: str, error: Exception) -> bool:
    """A worker that started without some of the project's jobs would pass for a good deploy."""
    own = [os.environ.get("DJANGO_SETTINGS_MODULE", ""), *(each.target for each in configured_apps().values())]
    if module.partition(".")[0] in {re.split("[.:]", each)[0] for each in own}:
        return False
    spec = find_spec(module)
    if spec is None or spec.origin is None:
        return False
    if is_library(path := Path(spec.origin)):
        return True
    # A library can also be copied into the project, or be an editable install.
    files = path.parent.rglob("*.py") if spec.submodule_search_locations else [path]
    return isinstance(error, ImportError) and not any(_DECLARES_WORK.search(each.read_bytes()) for each in files)
