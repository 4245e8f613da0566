"""Move jobs between their channels and the job table.

`_transfer` has the protocol for both directions, and the two forms of a job. `_importer` is the actor that moves jobs
into the table, and `_export` is the way back.
"""
