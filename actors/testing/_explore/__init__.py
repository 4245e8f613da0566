"""Seeded exploration and shrinking of task schedules.

`_ready_list` hooks into Trio so that one task runs at a time. The sans-I/O `_run_queue` picks that task by its rank.
`_schedule_run` executes one schedule. `_explorer` tries many, then minimizes and describes the first failure.
"""
