"""Create or upgrade Tenure's tables after `manage.py migrate`, without importing the modules `tasks` and `jobs`."""

import io
import sys
from contextlib import redirect_stdout
from importlib.util import find_spec
from typing import Any

from django.core.management import CommandError
from django.db import DEFAULT_DB_ALIAS

from actors import cli
from actors._jobs.registry._imports import APPS
from actors.app._internals import required_partitions, route_of
from lifecycle._util._parse import environment_variable, is_postgres_url
lazy from actors.app import App

from ._databases import is_same_database, store_of
from ._linked_stores import collect_jobs
from ._project import configured_apps, is_testing, module_apps


def create_tables(*, using: str, verbosity: int = 1, stdout: Any = None, **_: object) -> None:
    """Migrate the store in the database `using`, with that alias's login, if the project's apps use it."""
    if is_testing() or (url := store_of(using)) is None:
        return
    is_default = using == DEFAULT_DB_ALIAS or is_same_database(using, DEFAULT_DB_ALIAS)
    urls = {url, store_of(DEFAULT_DB_ALIAS) if is_default else url}
    known = [each.app for each in (*configured_apps().values(), *module_apps())]
    users: list[App] = [app for app in [*APPS.values()] if route_of(app).settings.default_store() in urls]
    # Without `TASKS`, the app is in a module that may not have been imported.
    may_be_used = is_default and not known and _may_be_default(url, urls)
    if may_be_used or any(app in users for app in known):
        counts = sorted({count for app in users if (count := required_partitions(app))})
        with redirect_stdout(io.StringIO()) as output:
            if cli.main(["migrate", url, *(f"--partitions={count}" for count in counts[:1])]):
                raise CommandError("Cannot create or upgrade Tenure's tables; see the error above.")
        collect_jobs(url)
        report = output.getvalue().partition(" Entities")[0]
    else:
        report = f"No app has its store in the database {using!r}."
    if verbosity:
        (stdout or sys.stdout).write(f"Tenure: {report}\n")


def _may_be_default(url: str, urls: set[str | None]) -> bool:
    """Return whether an app without a URL of its own would use this store, and could."""
    has_driver = not is_postgres_url(url) or find_spec("psycopg") is not None
    return has_driver and (environment_variable("TENURE_STORE") or url) in urls
