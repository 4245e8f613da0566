"""One module per `tenure` command, with its helpers.

A command module defines `parser()` and `run(arguments)`. It imports Trio, optional packages and its helper modules
inside functions, so that help and usage errors are fast and work without extras.
"""
