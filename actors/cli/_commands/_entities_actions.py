"""Run the subcommands of `tenure entities`."""

from __future__ import annotations

import json
import sys
from contextlib import closing
from typing import TYPE_CHECKING

from actors._errors import InvalidSetting
from actors.cli._help import fail
from actors.entities._admin._inspect import list_entities, show_entity
from actors.entities._admin._repair import delete_entity, redrive
from actors.entities._admin._session import AdminError, Selection
from actors.entities._admin._transfer import export_store, export_to_file, import_store, migrate_store
from leases import LeaseContractViolation, LeasesError

from ._entities_text import details_lines, json_array_lines, table_lines, unescape

if TYPE_CHECKING:
    from argparse import Namespace


def execute(name: str, options: Namespace) -> int:
    """Run a subcommand and return its exit status."""
    command = f"entities {name}"
    try:
        _dispatch(name, options)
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


def _dispatch(name: str, options: Namespace) -> None:
    url, as_json = options.url, options.as_json
    selection = Selection.of(options.kind, unescape(options.key) if options.escaped and options.key else options.key)
    if name == "list":
        with closing(list_entities(url, selection, dead_letters=options.dead_letters, limit=options.limit)) as entities:
            for line in (json_array_lines if as_json else table_lines)(entities):
                print(line)
    elif name == "show":
        details = show_entity(url, selection, options.limit)
        print(json.dumps(details, indent=2) if as_json else "\n".join(details_lines(details)))
    elif name == "delete":
        print(_summary("Deleted", delete_entity(url, selection, dead_letters=options.dead_letters), as_json))
    elif name == "redrive":
        print(_summary("Redriven", redrive(url, selection), as_json))
    elif name == "migrate":
        print(_summary("The store has", migrate_store(url, options.partitions), as_json))
    elif name == "import":
        is_stdin = str(options.file) == "-"
        with open(sys.stdin.fileno() if is_stdin else options.file, "rb", closefd=not is_stdin) as file:
            print(_summary("Imported", import_store(url, file, options.partitions, replace=options.replace), as_json))
    elif str(options.file) == "-":
        print(_summary("Exported", export_store(url, sys.stdout.buffer), as_json), file=sys.stderr)
    else:
        print(_summary("Exported", export_to_file(url, options.file), as_json))


def _summary(verb: str, counts: dict[str, int], as_json: bool) -> str:
    listed = ", ".join(f"{name.replace('_', ' ')}: {count}" for name, count in counts.items())
    return json.dumps(counts) if as_json else f"{verb} {listed}."
