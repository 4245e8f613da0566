"""The names of `django.tasks`, or of its backport if that is in `INSTALLED_APPS`."""

from importlib import import_module
from typing import TYPE_CHECKING

from django import conf

if TYPE_CHECKING:
    from django_tasks import base as base, exceptions as exceptions, signals as signals
    from django_tasks.backends.base import BaseTaskBackend as BaseTaskBackend
    from django_tasks.exceptions import InvalidTaskError
    from django_tasks.utils import normalize_json as normalize_json

    InvalidTask = InvalidTaskError
else:
    _installed = [each.partition(".")[0] for each in conf.settings.INSTALLED_APPS] if conf.settings.configured else []
    _is_backport = "django_tasks" in _installed
    _package = "django_tasks" if _is_backport else "django.tasks"
    base, exceptions, signals = (import_module(f"{_package}.{name}") for name in ("base", "exceptions", "signals"))
    BaseTaskBackend = import_module(f"{_package}.backends.base").BaseTaskBackend
    InvalidTask = getattr(exceptions, "InvalidTask", None) or exceptions.InvalidTaskError
    normalize_json = import_module("django_tasks.utils" if _is_backport else "django.utils.json").normalize_json
