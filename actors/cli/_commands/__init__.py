"""One module per `tenure` command, with its helpers."""
