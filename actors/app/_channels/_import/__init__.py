"""Move jobs between the channels of release 89f4a21d and the job table.

`_transfer` has the protocol for both directions, and the two forms of a job. `_importer` is the actor that moves jobs
into the table, and `_export` is the way back.
"""
