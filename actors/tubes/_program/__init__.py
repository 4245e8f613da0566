"""The implementation of the `tenure tubes` commands.

`actors.cli` parses the arguments and calls `run_command_`, so it needs no access to the server's internals. Imports
are staged: `_startup` opens the listening socket before `_serve` loads Trio and the actors.
"""
