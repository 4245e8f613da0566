"""Restart a worker when the project's code changes.

Django's reloader runs its program in a thread and ends it abruptly, so each reload would be a crash of the running
jobs. Here the worker is a child process, which shuts down gracefully.
"""

from __future__ import annotations

import os
import signal
import subprocess
import time
from pathlib import Path
from typing import TYPE_CHECKING, Final

from django.apps import apps
from django.utils import autoreload

if TYPE_CHECKING:
    from collections.abc import Callable

IN_CHILD: Final = "TENURE_RELOADED_WORKER"
POLL_INTERVAL: Final = 0.5


def run_with_reload(say: Callable[[str], None]) -> int:
    """Run this command again in child processes until a signal arrives, and return the status of the last one."""
    watcher, signals = autoreload.StatReloader(), list[int]()
    for config in apps.get_app_configs():  # A module that this process has not imported can change too.
        if not any(part.endswith("-packages") for part in Path(config.path).parts):
            watcher.watch_dir(config.path, "**/*.py")
    for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, lambda number, _: signals.append(number))
    command, environment = autoreload.get_child_arguments(), {**os.environ, IN_CHILD: "1"}
    while True:
        files = dict(watcher.snapshot_files())
        # In its own session, it gets Ctrl-C only from this process. A second signal would cancel its jobs.
        with subprocess.Popen(command, env=environment, start_new_session=True) as worker:
            while not signals:
                time.sleep(POLL_INTERVAL)
                if changed := files.items() ^ dict(watcher.snapshot_files()).items():
                    say(f"{min(changed)[0]} changed. Restarting the worker when its running jobs have ended.")
                    break
                if worker.returncode is None and worker.poll() is not None:
                    say(f"The worker exited with status {worker.returncode}. It restarts when a file changes.")
            worker.terminate()
            forwarded = len(signals)
            while worker.poll() is None:
                time.sleep(POLL_INTERVAL / 10)
                if len(signals) > forwarded:
                    worker.terminate()
                    forwarded += 1
        if signals:
            return max(0, worker.wait())
