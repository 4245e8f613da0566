"""Seeded exploration and shrinking of task schedules.

`_ready_list` hooks into Trio so that one task runs at a time. The sans-I/O `_run_queue` picks that task, using ranks
from `_strategies`. `_schedule_run` executes one schedule. `_explorer` tries many, minimizes the first failure with
`_shrink`, and describes it.
"""
