"""`tenure nodes`."""

from __future__ import annotations

import json
import logging
import sys
from typing import TYPE_CHECKING, Annotated

from cyclopts import Parameter

from actors.cli._app import AsJson
from actors.cli._format import columns, plain
from actors.cli._help import fail

if TYPE_CHECKING:
    from collections.abc import Sequence

    from leases import Member

EMBEDDED = "an embedded store is only in the process that made it: look from there, by `leases.members()`"

WITHIN = 10.0
"""Seconds for the store to answer."""


def nodes(
    url: str, /, *, cluster: Annotated[str, Parameter(metavar="NAME")] = "tenure", as_json: AsJson = False
) -> int:
    """Show the members of a cluster.

    Each is a process that has joined it and whose lease is alive. It only reads.

    Exit status: 0 all are shown; 1 the store could not be asked, or some records cannot be read (they are named); 2 the
    arguments cannot be used; 130 interrupted.

    Args:
        url: The coordination store, as in etcd://host:2379,host2:2379/prefix.
        cluster: The cluster that they have joined.
    """
    if url == "embedded:":
        return fail("nodes", EMBEDDED, 2)

    # Only now: this loads Trio.
    import trio

    from leases import LeaseContractViolation, LeasesError

    logging.getLogger("tenure").setLevel(logging.CRITICAL)  # what went wrong is said once, below
    try:
        members, damaged = trio.run(_look, url, cluster)
    except LeaseContractViolation as error:
        return fail("nodes", str(error), 2)
    except LeasesError as error:
        return fail("nodes", str(error), 1)
    except trio.TooSlowError:
        return fail("nodes", f"the store has not answered within {WITHIN:.0f} s; is it healthy?", 1)
    if as_json:
        print(json.dumps([_facts(member) for member in members], indent=2))
    elif members:
        print(_table(members))
    else:
        print(f"nobody is a member of {plain(cluster)}; `--cluster` names another one")
    for problem in damaged:
        print(f"tenure nodes: {plain(problem)}", file=sys.stderr)
    return 1 if damaged else 0


async def _look(url: str, cluster: str) -> tuple[list[Member], list[str]]:
    """Who is a member, by name, and what is wrong with other records."""
    import trio

    from leases import open_leases

    with trio.fail_after(WITHIN):
        async with open_leases(url) as leases, leases.members(cluster) as members:
            return [members[name] for name in sorted(members)], [str(error) for error in members.unreadable.values()]


def _told(member: Member) -> dict[str, str]:
    """What it tells beside its address, without what is for other nodes."""
    from actors.node._cluster._peers import RUN

    return {key: value for key, value in sorted(member.metadata.items()) if key != RUN}


def _facts(member: Member) -> dict[str, object]:
    return {
        "name": member.name,
        "address": member.address,
        "capabilities": sorted(member.capabilities),
        "metadata": _told(member),
        "incarnation": member.incarnation,
    }


def _table(members: Sequence[Member]) -> str:
    rows = [
        [
            plain(member.name),
            plain(member.address),
            plain(" ".join(sorted(member.capabilities)) or None),
            plain(" ".join(f"{key}={value}" for key, value in _told(member).items()) or None),
        ]
        for member in members
    ]
    return "\n".join(columns([["NODE", "ADDRESS", "CAPABILITIES", "TELLS"], *rows], left=(0, 1, 2, 3)))
