"""Run the subcommands of `tenure entities` and format their output, with escapes that make any key printable."""

import json
import re
import sys
from collections.abc import Iterator
from contextlib import closing
from itertools import islice
from typing import Any, Final
lazy from argparse import Namespace

from actors._errors import InvalidSetting
from actors.cli._format import columns, printable, size, timestamp
from actors.cli._help import fail
from actors.entities._admin._inspect import list_entities, show_entity
from actors.entities._admin._repair import delete_entity, redrive
from actors.entities._admin._session import AdminError, Selection, StoreMissing
from actors.entities._admin._transfer import export_store, export_to_file, import_store
from leases import LeaseContractViolation, LeasesError

from ._store_argument import StoreArgument, describe_store
lazy from ._entities_jobs import describe_jobs

_HEADER: Final = ("TYPE", "VERSION", "STATE", "REMINDERS", "PENDING", "DEAD", "KEY")
_SECTIONS: Final = {"reminders": "Reminders", "pending": "Pending messages", "dead_letters": "Dead letters"}
_ROWS_PER_PAGE: Final = 1000
_ESCAPED: Final = re.compile(
    r"(?:[^\\]|\\(?:[\\nrt]|x[\da-fA-F]{2}|(?:u|U000[\da-fA-F]|U0010)[\da-fA-F]{4}))*", re.ASCII
)


def execute(name: str, options: Namespace) -> int:
    """Run a subcommand and return its exit status."""
    command = f"entities {name}"
    store = StoreArgument(options.url)
    if "partitions" in options:
        options.partitions = options.partitions or store.partitions
    try:
        _dispatch(name, store, options)
    except StoreMissing as error:
        return fail(command, f"{options.url} uses {describe_store(store.url)}: {error}" if store.app else str(error), 2)
    except (AdminError, InvalidSetting, LeaseContractViolation) as error:
        return fail(command, str(error), 2)
    except LeasesError as error:
        return fail(command, str(error), 1)
    except BrokenPipeError:
        raise
    except (FileExistsError, FileNotFoundError, IsADirectoryError, NotADirectoryError) as error:
        # With the arguments in the wrong order, the file name is a URL, which may have a password.
        is_url = str(error.filename).lower().startswith(("postgres", "sqlite")) and ":" in str(error.filename)
        return fail(command, "URL must come before FILE" if is_url else f"{error.filename}: {error.strerror}", 2)
    except OSError as error:
        return fail(command, str(error), 1)
    return 0


def _dispatch(name: str, store: StoreArgument, options: Namespace) -> None:
    url, as_json = store.url, options.as_json
    selection = Selection.of(options.kind, unescape(options.key) if options.escaped and options.key else options.key)
    if name == "list":
        entities = list_entities(
            url, selection, dead_letters=options.dead_letters, failing=options.failing, limit=options.limit
        )
        with closing(entities):
            for line in json_array_lines(entities) if as_json else table_lines(entities, all_errors=options.failing):
                print(line)
    elif name == "show":
        details = show_entity(url, selection, options.limit)
        if details["jobs"]:
            details["jobs"] = describe_jobs(store, details["jobs"], _warn)
        print(json.dumps(details, indent=2) if as_json else "\n".join(details_lines(details)))
    elif name == "delete":
        print(_summary("Deleted", delete_entity(url, selection, dead_letters=options.dead_letters), as_json))
    elif name == "redrive":
        print(_summary("Redriven", redrive(url, selection), as_json))
    elif name == "import":
        is_stdin = str(options.file) == "-"
        with open(sys.stdin.fileno() if is_stdin else options.file, "rb", closefd=not is_stdin) as file:
            counts = import_store(url, file, options.partitions, replace=options.replace, warn=_warn)
        print(_summary("Imported", counts, as_json))
    elif str(options.file) == "-":
        print(_summary("Exported", export_store(url, sys.stdout.buffer, _warn), as_json), file=sys.stderr)
    else:
        print(_summary("Exported", export_to_file(url, options.file, _warn), as_json))


def _warn(text: str) -> None:
    print(text, file=sys.stderr)


def _summary(verb: str, counts: dict[str, int], as_json: bool) -> str:
    listed = ", ".join(f"{name.replace('_', ' ')}: {count}" for name, count in counts.items())
    return json.dumps(counts) if as_json else f"{verb} {listed}."


def escape(key: str) -> str:
    """Escape backslashes, unprintable characters, a space at either end, and a hyphen that would start an option."""
    text = printable(key.replace("\\", "\\\\"), sys.maxsize)
    return re.sub(r"^[- ]| $", lambda found: f"\\x{ord(found[0]):02x}", text)


def unescape(text: str) -> str:
    """Reverse `escape`. Raises `AdminError`."""
    if not _ESCAPED.fullmatch(text):
        raise AdminError(r"KEY has an invalid escape; use \\, \n, \r, \t, \xHH, \uHHHH or \UHHHHHHHH")
    return text.encode("ascii", "backslashreplace").decode("unicode_escape")


def table_lines(entities: Iterator[dict[str, Any]], *, all_errors: bool) -> Iterator[str]:
    """Yield a table, aligned one page at a time so that it needs bounded memory.

    The error follows the row of an entity that is retrying, or with `all_errors` also of one that has dead letters.
    """
    has_header = False
    while page := [*islice(entities, _ROWS_PER_PAGE)]:
        header, *rows = columns([_HEADER, *map(_row, page)], left=(0, 6))
        if not has_header:
            yield header
        for entity, row in zip(page, rows, strict=True):
            yield row
            if entity["retrying"] or all_errors:
                yield f"  failing ({entity['retrying']} retrying): {printable(entity['error'])}"
        has_header = True
    if not has_header:
        yield "No entities found."


def _row(entity: dict[str, Any]) -> tuple[str, ...]:
    state = ("-", "-") if entity["version"] is None else (str(entity["version"]), size(entity["state_bytes"]))
    return printable(entity["type"]), *state, *(str(entity[name]) for name in _SECTIONS), escape(entity["key"])


def json_array_lines(entities: Iterator[dict[str, Any]]) -> Iterator[str]:
    """Yield a JSON array with one entity per line."""
    line, separator = "[", ""
    for entity in entities:
        yield line + separator
        line, separator = f"  {json.dumps(entity)}", ","
    yield line
    yield "]"


def details_lines(details: dict[str, Any]) -> Iterator[str]:
    """Yield the description of one entity, with control characters escaped."""
    return (printable(line, sys.maxsize) for line in _details(details))


def _details(details: dict[str, Any]) -> Iterator[str]:
    yield f"{details['type']} {escape(details['key'])} (partition {details['partition']})"
    if details["version"] is None:
        yield "State: none"
    else:
        yield f"State (version {details['version']}):"
        yield from (f"  {line}" for line in json.dumps(details["state"], indent=2, ensure_ascii=False).split("\n"))
    yield f"Stored replies: {details['counts']['replies']}"
    for name, title in _SECTIONS.items():
        yield f"{title}: {details['counts'][name]}"
        for message in details[name]:
            yield from _message(message)
        yield from _omitted(details, name)
    if count := details["counts"]["jobs"]:
        yield f"Unfinished and failed jobs: {count}"
        for job in details["jobs"]:
            yield from _job(job)
        yield from _omitted(details, "jobs")
        yield "  Act on one with `tenure jobs MODULE:APP` and --show ID, --retry ID, --cancel ID or --resume JOB."


def _omitted(details: dict[str, Any], name: str) -> Iterator[str]:
    if omitted := details["counts"][name] - len(details[name]):
        yield f"  ... and {omitted} more; raise --limit to see them"


def _job(job: dict[str, Any]) -> Iterator[str]:
    times = (f", {name} {timestamp(at)}" for name in ("due", "started", "finished") if (at := job.get(f"{name}_at")))
    yield f"  {job['id']}" + (f": {job['job']}, {job['state']}{''.join(times)}" if "job" in job else "")
    if reason := job.get("reason"):
        yield f"    {reason['text']} {reason['detail']}".rstrip()
    if error := job.get("error"):
        yield f"    last error: {error}"


def _message(message: dict[str, Any]) -> Iterator[str]:
    name = "" if message["reminder"] is None else f"{message['reminder']}: "
    due = f", due {message['due']}" if message["due"] else ""
    every = f", every {message['every']} s" if message["every"] else ""
    yield f"  {name}{message['message_type']} {json.dumps(message['message'], ensure_ascii=False)}{due}{every}"
    if attempts := message["attempts"]:
        yield f"    attempt {attempts} " + (f"failed: {message['error']}" if message["error"] else "has started")
