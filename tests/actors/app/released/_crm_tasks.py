"""The Django task in `tests/formats/app-6c548342`. Importing it configures Django, for the store in `TENURE_STORE`."""

from datetime import UTC, datetime

import django
from django.conf import settings

from actors.app import App

from ._tasks import finish

app = App("site")
BACKEND = {"BACKEND": "actors.django.TaskBackend", "OPTIONS": {"app": f"{__name__}.app"}}
settings.configure(INSTALLED_APPS=["actors.django"], TASKS={"default": BACKEND}, USE_TZ=True)
django.setup()

from actors.django._api import base  # noqa: E402 (needs the settings)

RUN_AFTER = datetime(2020, 1, 1, tzinfo=UTC)


@base.task
def echo(*args, **kwargs):
    return [args, kwargs]


def enqueue():
    return echo.using(priority=5, run_after=RUN_AFTER).enqueue(1, "é", options={"a": None}).id


def run(id):
    """Run the stored task, and check its result."""
    result = finish(echo, id)
    assert (result.task.priority, result.task.run_after, result.enqueued_at.year) == (5, RUN_AFTER, 2021)
    assert result.return_value == [[1, "é"], {"options": {"a": None}}]
