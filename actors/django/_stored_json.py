"""Store the JSON data that Django accepts but MessagePack does not: integers over 64 bits, and lone surrogates.

Such a value is stored as JSON text in `bytes`, which is unambiguous because JSON data has no bytes. All other values
are stored as they are. A call with JSON text has a prefix before its task's path. A worker that does not know this form
then cannot import the task, and leaves it for another instead of running it with the wrong arguments.
"""

import json
from typing import Any, Final

from msgspec import msgpack

_TEXT_PREFIX: Final = "json:"


def stored_value(value: object) -> Any:
    """Return JSON data in a form that a job can store."""
    try:
        msgpack.encode(value)
    except OverflowError, UnicodeEncodeError:
        return json.dumps(value, separators=(",", ":")).encode()
    return value


def loaded_value(stored: object) -> Any:
    """Reverse `stored_value`."""
    return json.loads(stored) if isinstance(stored, bytes) else stored


def stored_call(task: str, args: list[Any], kwargs: dict[str, Any]) -> tuple[str, list[Any], dict[str, Any]]:
    """Return the first three arguments of `run_task`."""
    stored = stored_value([args, kwargs])
    return (_TEXT_PREFIX + task, [stored], {}) if isinstance(stored, bytes) else (task, args, kwargs)


def loaded_call(task: str, args: list[Any], kwargs: dict[str, Any]) -> tuple[str, list[Any], dict[str, Any]]:
    """Reverse `stored_call`."""
    if task.startswith(_TEXT_PREFIX):
        args, kwargs = loaded_value(args[0])
    return task_path(task), args, kwargs


def task_path(stored: str) -> str:
    """Return the dotted path of the task of a stored call."""
    return stored.removeprefix(_TEXT_PREFIX)
