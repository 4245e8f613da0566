"""Settings for development. The database is PostgreSQL if `PGDATABASE` is set."""

import os
from pathlib import Path

SECRET_KEY = "only for this example"
DEBUG = True
ROOT_URLCONF = "orders.urls"
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"

if "PGDATABASE" in os.environ:
    _database: dict[str, object] = {"ENGINE": "django.db.backends.postgresql", "NAME": os.environ["PGDATABASE"]}
    _concurrency = 8
else:
    _database = {
        "ENGINE": "django.db.backends.sqlite3",
        "NAME": str(Path(__file__).parents[1] / "db.sqlite3"),
        # These options, and one task at a time, prevent "database is locked".
        "OPTIONS": {"transaction_mode": "IMMEDIATE", "init_command": "PRAGMA journal_mode=WAL", "timeout": 20},
    }
    _concurrency = 1
DATABASES = {"default": _database}

INSTALLED_APPS = ["orders", "actors.django"]
TASKS = {
    "default": {
        "BACKEND": "actors.django.TaskBackend",
        "OPTIONS": {"app": "orders.jobs.app", "queues": {"default": {"retries": 9, "concurrency": _concurrency}}},
    }
}
