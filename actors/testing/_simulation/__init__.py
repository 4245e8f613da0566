"""Deterministic simulation of several hosts in one Trio run.

A `Process` is one run of a host's `main`. It is the `Environment` of its tasks, so Tenure takes randomness, the wall
clock, threads, files and stores from it. Sockets come from Trio's socket factory. Crashes and pauses happen in the
scheduler, which stops running the process's tasks, so no cleanup code runs. `_run` runs seeds and reduces failures.
"""

from _tenure.shadowing import require_packages

require_packages("leases", "transport")
