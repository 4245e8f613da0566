"""Options and help for `tenure entities`."""

import sys
from pathlib import Path

from actors.cli._help import STORE, usage_error
from actors.cli._parser import Parser, integer

lazy from ._entities_actions import execute

DESCRIPTION = """\
The commands work directly on the store, whether or not the application is running. They import its code only if
you name the store as MODULE:APP. `tenure entities COMMAND --help` describes one.

Outbox messages for a channel appear under the type channel:NAME, with the key ''. In the JSON of show, each job has the
simple fields of `tenure jobs --show`, its error and its reason.

After redrive, a running process finds the messages within a second, and runs them in the order in which they were sent.
Deleting an entity rolls back the turns that are running in the same partition, which then run again."""

EPILOG = """\
Exit status: 0 success; 1 store or I/O error; 2 invalid arguments, invalid file, or no such store or entity; 130
interrupted."""

SUBCOMMANDS = {
    "list": "List the entities that have state or messages.",
    "show": "Show an entity's state, reminders, pending messages, dead letters, and unfinished or failed jobs.",
    "delete": "Delete an entity's state, reminders, incoming messages and stored replies.",
    "redrive": "Make dead letters due again. With KEY, also run its failing reminders and messages now.",
    "export": "Write a consistent snapshot of the entities, without their jobs, to a JSON Lines file.",
    "import": "Import an export file into a new or empty store, in one transaction.",
}


def run(arguments: list[str]) -> int:
    """Run `tenure entities` and return its exit status."""
    position = next((index for index, word in enumerate(arguments) if not word.startswith("-")), len(arguments))
    leading, (name, *rest) = arguments[:position], arguments[position:] or [""]
    parser().parse([*leading, name])
    if name not in SUBCOMMANDS:  # It is not repeated, because it may be a URL with a password.
        return usage_error("entities", f"the first argument must be one of {', '.join(SUBCOMMANDS)}")
    options = subcommand_parser(name).parse(leading + rest)

    return execute(name, options)


def parser() -> Parser:
    """Build the argument parser."""
    parser = Parser("entities", DESCRIPTION, EPILOG, SUBCOMMANDS)
    parser.add_argument("command", metavar="COMMAND", help="One of the commands below, followed by its arguments.")
    parser.add_argument("--json", action="store_true", help="Print JSON.")
    return parser


def subcommand_parser(name: str) -> Parser:
    """Build the argument parser for a subcommand."""
    parser = Parser(f"entities {name}", SUBCOMMANDS[name], EPILOG)
    parser.set_defaults(kind=None, key=None, escaped=False)
    add = parser.add_argument
    add("url", metavar=STORE, help="Entity store: MODULE:APP, sqlite:PATH or postgresql://USER@HOST/DATABASE.")
    if name in ("list", "redrive"):
        add("kind", nargs="?", metavar="TYPE", help="Only entities of this type, such as Cart or channel:orders.")
    if name == "redrive":
        add("key", nargs="?", metavar="KEY", help="Only the entity with this key.")
    if name in ("show", "delete"):
        add("kind", metavar="TYPE", help="Stored name of the entity type, such as Cart.")
        add("key", metavar="KEY", help="The entity's key.")
    if name in ("show", "delete", "redrive"):
        add("--escaped", action="store_true", help=r"KEY has backslash escapes such as \x00, as `list` prints them.")
    count = integer(0, sys.maxsize)
    if name == "list":
        add("--dead-letters", action="store_true", help="List only entities that have dead letters.")
        add("--failing", action="store_true", help="List only failing entities and types that no process serves.")
        add("--limit", type=count, metavar="N", help="List at most N entities.")
    elif name == "show":
        add("--limit", type=count, default=100, metavar="N", help="Entries per section (default: %(default)s).")
    elif name == "delete":
        add("--dead-letters", action="store_true", help="Delete only the entity's dead letters.")
    elif name == "export":
        add(
            "file",
            type=Path,
            metavar="FILE",
            help="Output file, which must not exist and gets mode 0600, or - for standard output.",
        )
    elif name == "import":
        add("file", type=Path, metavar="FILE", help="Export file, or - for standard input.")
        add(
            "--partitions",
            type=integer(1, 1024),
            metavar="N",
            help="Partitions of a new store (default: the app's, or as exported).",
        )
        add("--replace", action="store_true", help="Delete all entities in the store, in the same transaction.")
    add("--json", dest="as_json", action="store_true", help="Print JSON.")
    return parser
