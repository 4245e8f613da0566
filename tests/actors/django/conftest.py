"""A copy of `project`, which runs in subprocesses, because Django's settings are global."""

import json
import shutil
from pathlib import Path
from textwrap import dedent
from urllib.parse import urlsplit

import pytest

from tests._subprocess import Child, environment

DJANGO = (
    "psycopg",
    *(f"django.{name}" for name in ("core.management", "db.migrations", "db.models", "forms", "views.generic")),
)
"""Modules that take long to import and read no setting."""


def database_settings(url):
    parts = urlsplit(url)
    address = {"NAME": parts.path[1:], "USER": parts.username, "HOST": parts.hostname, "PORT": parts.port}
    return {"ENGINE": "django.db.backends.postgresql", **address}


class Project:
    def __init__(self, folder, url):
        self.folder, self.url = shutil.copytree(Path(__file__).parent / "project", folder), url
        self.database = (
            database_settings(url) if url else {"ENGINE": "django.db.backends.sqlite3", "NAME": "db.sqlite3"}
        )
        self.settings = {"DATABASES": {"default": self.database}}
        self.variables = {"TENURE_STORE": ""}
        self.fork = True

    def start(self, *arguments):
        variables = environment() | self.variables | {"SHOP_SETTINGS": json.dumps(self.settings)}
        # Django and the backport use functions that newer versions of Python deprecate.
        return Child(
            "-W", "default", "manage.py", *arguments, cwd=self.folder, env=variables, fork=self.fork, preload=DJANGO
        )

    def manage(self, *arguments, status=0):
        """Return the output of a command, or its errors if it is expected to fail."""
        with self.start(*arguments) as child:
            found, output, errors = child.finish(180)
        assert found == status, output + errors
        return errors if status else output

    def shell(self, code):
        imports = "from django.db import connection, transaction\nfrom shop import jobs, tasks\n"
        return self.manage("shell", "--no-imports", "-c", imports + dedent(code))


@pytest.fixture(params=["sqlite", "postgresql"])
def project(request, tmp_path):
    url = request.getfixturevalue("postgres").create_database() if request.param == "postgresql" else None
    return Project(tmp_path / "project", url)
