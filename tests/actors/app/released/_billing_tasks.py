"""The Django task in `tests/formats/app-182ee1da`. Importing it configures Django, for the store in `TENURE_STORE`."""

import os

import django
from django.conf import settings
from psycopg.conninfo import conninfo_to_dict

from actors.app import App

from ._tasks import finish

app = App("site")
SQLITE = {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}
DATABASES = {"default": SQLITE}
if (url := os.environ["TENURE_STORE"]).startswith("postgresql:"):
    options = conninfo_to_dict(url)
    default = {"ENGINE": "django.db.backends.postgresql", "NAME": options.pop("dbname"), "OPTIONS": options}
    DATABASES = {"default": default, "other": SQLITE}
HOLDING_ALIAS = [*DATABASES][-1]
"""The alias whose transactions a job cannot join."""
BACKEND = {"BACKEND": "actors.django.TaskBackend", "QUEUES": [], "OPTIONS": {"app": f"{__name__}.app"}}
settings.configure(INSTALLED_APPS=["actors.django"], DATABASES=DATABASES, TASKS={"default": BACKEND}, USE_TZ=True)
django.setup()

from actors.django._api import base  # noqa: E402 (needs the settings)

calls = []


@base.task
def record(*args, **kwargs):
    calls.append((args, kwargs))


def enqueue():
    """Enqueue the task in a queue that has no job of its own."""
    return record.using(queue_name="exports").enqueue(1, name="é").id


def run(id):
    """Run the stored task, and check its result."""
    result = finish(record, id)
    assert (result.status, result.task.queue_name) == ("SUCCESSFUL", "exports")
    assert calls == [((1,), {"name": "é"})]
