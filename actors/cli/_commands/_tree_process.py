"""`tenure tree --pid`: ask a process for its systems, and decode the answer."""

from typing import NamedTuple

import msgspec

from actors.cli._help import CommandError, UsageError
from lifecycle._util._text import encodable, printable

from ._attach import ask_process, with_signal_advice
from ._dashboard_client import MAX_STACKS, ActorDetails, ActorTree, BusyActors


class SystemView(NamedTuple):
    """The part of one system that the options select."""

    found: ActorTree | ActorDetails
    busy: BusyActors


class _System(msgspec.Struct):
    """See `_tree_answer.SystemAnswer`, whose module loads the actor model."""

    found: str
    busy: list[str]
    has_more: bool
    refusal: str | None


class _Answer(msgspec.Struct):
    loops: tuple[tuple[list[_System], list[str]], ...] = ()
    error: str | None = None


def read_process(
    pid: int, actor: str | None, under: str, filter: str, limit: int, *, has_stacks: bool
) -> tuple[list[SystemView], list[str]]:
    """Return the systems that have the selection, and the lines on delayed event loops. Raises `CommandError`."""
    query = {
        "actor": actor and encodable(actor),
        "under": encodable(under),
        "filter": encodable(filter),
        "limit": limit,
        "stacks": MAX_STACKS if has_stacks else 0,
    }
    try:
        answer = msgspec.json.decode(ask_process(pid, msgspec.json.encode(query)), type=_Answer)
        systems = [system for results, _ in answer.loops for system in results]
        views = [_view(each, ActorTree if actor is None else ActorDetails) for each in systems if each.refusal is None]
    except (msgspec.DecodeError, UnicodeError) as error:
        problem = f"sent an invalid answer: {error}. Use the `tenure` command of its own environment."
        raise CommandError(printable(f"Process {pid} {problem}")) from error
    if answer.error is not None:
        raise with_signal_advice(pid, printable(f"Process {pid} could not read its actors: {answer.error}."))
    if not systems:
        raise CommandError(
            f"Process {pid} has no open actor system. If it is a launcher or a server with workers, give the ID of its"
            f" child process, which `pgrep -P {pid}` lists."
        )
    if not views:
        raise UsageError(printable(f"Process {pid} rejected the request: {systems[0].refusal}"))
    return views, [printable(line) for _, delay in answer.loops for line in delay]


def _view(system: _System, kind: type[ActorTree | ActorDetails]) -> SystemView:
    busy = [msgspec.json.decode(each, type=ActorDetails) for each in system.busy]
    return SystemView(msgspec.json.decode(system.found, type=kind), BusyActors(busy, system.has_more))
