"""The configuration that Django loads for `"actors.django"` in `INSTALLED_APPS`.

Django reads every name of this module before it has loaded the applications. That would resolve a lazy import too
early, so the imports are inside the methods.
"""

from django.apps import AppConfig
from django.db.models.signals import post_migrate

__all__: list[str] = []


class TenureConfig(AppConfig):
    """Connects the apps of this process with Django. It opens no connection."""

    name: str = "actors.django"
    label: str = "tenure"

    def import_models(self) -> None:
        """Install the defaults before any application's `ready` can use an app."""
        from actors._jobs._framework import Framework

        from ._framework import Django

        super().import_models()
        Framework.current = Django()

    def ready(self) -> None:
        """Register the queues, because an app serves only those that it has at its start."""
        from ._migrate import create_tables
        from ._project import configured_apps

        configured_apps()
        post_migrate.connect(create_tables, sender=self)
