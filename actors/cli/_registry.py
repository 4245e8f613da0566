"""Command names and summaries, available without importing the commands."""

from __future__ import annotations

DESCRIPTION = "Actors on Trio for services that own things: queues, leases, files, background jobs."

EPILOG = """\
`tenure COMMAND --help` describes a command and its options.

Exit status: 0 success; 1 failure; 2 invalid arguments; 70 shutdown timeout; 130 interrupted."""


class Command:
    """A command. Its module, `_commands._NAME`, defines `parser()` and `run(arguments)`.

    If it has subcommands, the module also defines `subcommand_parser(name)`.
    """

    def __init__(self, summary: str) -> None:
        self.summary = summary


COMMANDS = {
    "run": Command("Run an application until it returns or receives a signal."),
    "jobs": Command("Inspect the jobs of an App; retry or discard failed ones."),
    "tree": Command("Show the actors of a running program as a tree."),
    "top": Command("Watch the actors of a running program."),
    "report": Command("Show a saved shutdown report."),
    "nodes": Command("Show the members of a cluster."),
    "channels": Command("Inspect, change and copy the channels in a store."),
    "entities": Command("Inspect, repair, export and import the entities in a store."),
    "migrate": Command("Create or upgrade the tables of a PostgreSQL or SQLite store."),
    "tubes": Command("Run a work-queue server for beanstalkd clients."),
    "bench": Command("Measure actor message throughput on this machine."),
    "demo": Command("Process a directory with actors that crash and restart."),
    "completion": Command("Print or install a shell completion script."),
}
