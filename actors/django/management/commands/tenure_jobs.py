"""`manage.py tenure_jobs`."""

import sys
from contextlib import redirect_stdout
from typing import Any, ClassVar

from actors.django._command import AppCommand

__all__: list[str] = []


class Command(AppCommand):
    """Inspects and controls the jobs of the project's app, as `tenure jobs` does."""

    help: str = "Lists, shows, retries, cancels and pauses tasks and jobs. The job of a queue is named django.QUEUE."
    subcommand: ClassVar[str] = "jobs"

    def handle(self, *args: Any, **options: Any) -> None:
        with redirect_stdout(sys.stderr):  # What the modules print must not end up in JSON.
            target = self.find_app(options["backend"]).target
        with redirect_stdout(options.get("stdout", sys.stdout)):
            self.forward(target, options)
