"""Django's `atomic` on a database in memory, which no store can join."""

import threading
import time
from contextlib import contextmanager, suppress

_SETUP = threading.Lock()


class _HookError(Exception):
    pass


@contextmanager
def atomic():
    """Yield a function that takes the steps that belong to the block itself."""
    with _SETUP:
        import django
        from django.conf import settings
        from django.db import transaction

        if not settings.configured:
            databases = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}}
            settings.configure(DATABASES=databases, INSTALLED_APPS=["actors.django"], LOGGING_CONFIG=None)
            django.setup()

    def fail():
        raise _HookError

    def take(step):
        match step.kind:
            case "commit hook":
                transaction.on_commit(lambda: time.sleep(step.seconds))
            case "failing hook":
                transaction.on_commit(fail)
            case "rollback":
                transaction.set_rollback(True)
            case "sleep":
                time.sleep(step.seconds)

    with suppress(_HookError), transaction.atomic():
        yield take
