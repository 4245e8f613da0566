"""The commands of `tenure`: what each is for, and whether it needs the extra `cli`."""

from __future__ import annotations

from typing import NamedTuple

DESCRIPTION = "Actors on Trio for services that own things: queues, leases, files, background jobs."

EPILOG = """\
`tenure COMMAND --help` tells all about a command.

Exit status: 0 all went well and ended in order; 1 something failed; 2 the arguments, or what they name, cannot be
used; 70 something did not end by the deadline; 130 interrupted before it was done."""


class Command(NamedTuple):
    """One command. Its code is in the module `_commands._NAME`."""

    summary: str
    """What it does, in one sentence."""
    is_light: bool = False
    """Whether it works without the extra: its module has a function `run(arguments) -> status`. The others have a
    function with the command's name, from whose signature cyclopts makes the options."""


COMMANDS = {
    "run": Command("Run a topology of actors until it has ended, or a signal ends it."),
    "tree": Command("Show the actors of a running program as a tree."),
    "top": Command("Watch the actors of a running program."),
    "report": Command("Show a shutdown report that was saved."),
    "nodes": Command("Show the members of a cluster."),
    "channels": Command("Show the channels in a store."),
    "tubes": Command("Run a work-queue server for beanstalkd clients.", is_light=True),
    "bench": Command("Measure how fast messages between actors are on this machine."),
    "demo": Command("Count a directory with actors that crash and heal.", is_light=True),
    "completion": Command("Print or install the completion of commands for a shell."),
}
