"""`tenure demo --full`: checksum a directory in worker processes, and survive the loss of a process.

    paths -> tube -> worker processes -> channel on SQLite -> consumer -> manifest on disk

Start reading at `_service`. Each step acknowledges its input only after its output is stored, so a crash repeats work
but loses none. The manifest is keyed by path, which makes a repeated result harmless.
"""
