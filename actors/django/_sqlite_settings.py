"""Name the settings without which a worker makes requests on SQLite fail with "database is locked".

With `transaction_mode` set to `IMMEDIATE`, a transaction takes the write lock at its start, when it can still wait for
it, for up to `timeout` seconds. WAL mode lets readers work beside the writer. With a `concurrency` of 1, a worker runs
one task of the queue at a time.
"""

import json
from typing import Any

from django import conf
from django.db import DatabaseError, connections

lazy from actors.app import App

from ._project import configured_apps


def locking_warning(app: App, served: frozenset[str] | None) -> str:
    """Return a text about the missing settings, if any, for a worker that serves these jobs of `app`, or all."""
    writable = [each for each in connections.all() if each.vendor == "sqlite" and _is_writable_file(each)]
    steps = [
        f'In DATABASES["{each.alias}"]["OPTIONS"], set {json.dumps(missing)[1:-1]}.'
        for each in writable
        if (missing := _missing_options(each))
    ]
    if any(each.alias == "default" for each in writable):
        for alias, binding in configured_apps().items():
            given = conf.settings.TASKS[alias].get("OPTIONS", {}).get("queues", {})
            queues = {
                queue: {"concurrency": 1}
                for queue, job in binding.jobs.items()
                if (served is None or job.name in served)
                and not {"concurrency", "global_concurrency"} & {*given.get(queue, ())}
            }
            if queues and binding.app is app:
                steps.append(f'In TASKS["{alias}"]["OPTIONS"], set "queues": {json.dumps(queues)}.')
    return " ".join(['On SQLite, requests and tasks can fail with "database is locked".', *steps]) if steps else ""


def _is_writable_file(connection: Any) -> bool:
    name = str(connection.settings_dict["NAME"])
    return bool(name) and not any(word in name for word in (":memory:", "mode=memory", "mode=ro", "immutable=1"))


def _missing_options(connection: Any) -> dict[str, object]:
    options, missing = connection.settings_dict["OPTIONS"], dict[str, object]()
    # A deferred transaction that has read fails at once, whatever the timeout, if another connection has written since.
    if str(options.get("transaction_mode")).upper() not in ("IMMEDIATE", "EXCLUSIVE"):
        missing["transaction_mode"] = "IMMEDIATE"
    if _lacks_wal(connection):
        commands = options.get("init_command", "").strip().rstrip(";"), "PRAGMA journal_mode=WAL"
        missing["init_command"] = "; ".join(filter(None, commands))
    if missing and "timeout" not in options:
        missing["timeout"] = 20
    return missing


def _lacks_wal(connection: Any) -> bool:
    """Ask the database, because the mode is stored in its file, and a signal's receiver can also set it."""
    try:
        with connection.cursor() as cursor:
            return bool(cursor.execute("PRAGMA journal_mode").fetchone() != ("wal",))
    except DatabaseError:  # Advice must not stop the worker.
        return "wal" not in connection.settings_dict["OPTIONS"].get("init_command", "").lower()
    finally:
        connection.close()
