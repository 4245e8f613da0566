"""`tenure nodes`."""

import json
import logging
import sys
from collections.abc import Sequence

lazy import trio

from actors.cli._format import columns, printable
from actors.cli._help import STORE, STORE_HELP, fail
from actors.cli._parser import Parser
from lifecycle._util._parse import backend_of
lazy from actors._existing_store import missing_store
lazy from leases import LeaseContractViolation, LeasesError, Member, open_leases

from ._store_argument import StoreArgument

EMBEDDED = "an embedded store is private to its process; inspect it there with `leases.members()`"

RUN_ID_KEY = "tenure.run"
"""The metadata key under which a node publishes its run identifier. Part of the stored member record."""

TIMEOUT = 10.0
"""Store timeout in seconds."""


DESCRIPTION = """\
Lists every process that joined the cluster and still holds its lease. It writes no key. Give the same URL as the
nodes use, including its key prefix or schema. An App's processes are members only if they have an address."""

EPILOG = """\
Exit status: 0 success; 1 store error or unreadable records (listed); 2 invalid arguments or no such store; 130
interrupted."""


def parser() -> Parser:
    """Build the argument parser."""
    parser = Parser("nodes", DESCRIPTION, EPILOG)
    add = parser.add_argument
    add("url", metavar=STORE, help=STORE_HELP)
    add("--cluster", metavar="NAME", help="Cluster name (default: the app's name; with a URL, tenure).")
    add("--json", dest="as_json", action="store_true", help="Print JSON.")
    return parser


def run(arguments: list[str]) -> int:
    """Run `tenure nodes` and return its exit status."""
    options = parser().parse(arguments)
    store = StoreArgument(options.url)
    url, cluster = store.url, (store.cluster or "tenure") if options.cluster is None else options.cluster
    if backend_of(url) == "memory":
        return fail("nodes", EMBEDDED, 2)

    logging.getLogger("tenure").setLevel(logging.CRITICAL)  # errors are printed below
    try:
        if problem := trio.run(missing_store, url):
            return fail("nodes", problem, 2)
        members, damaged = trio.run(_read_members, url, cluster)
    except LeaseContractViolation as error:
        return fail("nodes", str(error), 2)
    except LeasesError as error:
        return fail("nodes", str(error), 1)
    except trio.TooSlowError:
        return fail("nodes", f"the store timed out after {TIMEOUT:.0f} s", 1)
    if options.as_json:
        print(json.dumps([_to_dict(member) for member in members], indent=2))
    elif members:
        print(_table(members))
    elif cluster == store.cluster:
        print(f"No nodes found in cluster {cluster!r}. A process of an app joins it only if it has an address.")
    else:
        print(f"No nodes found in cluster {cluster!r}. Check --cluster, and the URL's prefix or schema.")
    for problem in damaged:
        print(f"tenure nodes: {printable(problem)}", file=sys.stderr)
    return 1 if damaged else 0


async def _read_members(url: str, cluster: str) -> tuple[list[Member], list[str]]:
    """Return the members sorted by name, and an error message for each unreadable record."""
    with trio.fail_after(TIMEOUT):
        async with open_leases(url) as leases, leases.members(cluster) as members:
            return [members[name] for name in sorted(members)], [str(error) for error in members.unreadable.values()]


def _user_metadata(member: Member) -> dict[str, str]:
    """Return the member's metadata without the internal run identifier."""
    return {key: value for key, value in sorted(member.metadata.items()) if key != RUN_ID_KEY}


def _to_dict(member: Member) -> dict[str, object]:
    return {
        "name": member.name,
        "address": member.address,
        "capabilities": sorted(member.capabilities),
        "metadata": _user_metadata(member),
        "incarnation": member.incarnation,
    }


def _table(members: Sequence[Member]) -> str:
    rows = [
        [
            printable(member.name),
            printable(member.address),
            printable(" ".join(sorted(member.capabilities)) or None),
            printable(" ".join(f"{key}={value}" for key, value in _user_metadata(member).items()) or None),
        ]
        for member in members
    ]
    return "\n".join(columns([["NODE", "ADDRESS", "CAPABILITIES", "METADATA"], *rows], left=(0, 1, 2, 3)))
