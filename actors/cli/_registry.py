"""Command names and summaries, available without importing the commands."""

DESCRIPTION = "Actors on Trio for services that own things: queues, leases, files, background jobs."

EPILOG = """\
`tenure COMMAND --help` describes a command and its options.

Exit status: 0 success; 1 failure; 2 invalid arguments; 70 shutdown timeout; 130 interrupted."""

COMMANDS = {
    "run": "Run an application until it returns or receives a signal.",
    "jobs": "Inspect the jobs of an App; retry or discard failed ones.",
    "tree": "Show the actors of a running program as a tree.",
    "top": "Watch the actors of a running program.",
    "report": "Show a saved shutdown report.",
    "nodes": "Show the members of a cluster.",
    "channels": "Inspect, change and copy the channels in a store.",
    "entities": "Inspect, repair, export and import the entities in a store.",
    "migrate": "Create or upgrade the tables of a PostgreSQL or SQLite store.",
    "tubes": "Run a work-queue server for beanstalkd clients.",
    "bench": "Measure actor message throughput on this machine.",
    "demo": "Process a directory with actors that crash and restart.",
    "completion": "Print or install a shell completion script.",
}
"""The summary of each command. Its module, `_commands._NAME`, defines `parser()` and `run(arguments)`.

If it has subcommands, the module also defines `subcommand_parser(name)`.
"""
