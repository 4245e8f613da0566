"""Lanes: thread and process pools for blocking work.

`LaneAdmission` is the sans-I/O slot policy, `LanePool` applies it in Trio, and `Lane` binds a pool to a task group (its
scope). Threads cannot be killed, so a call holds its slot until its function returns, even after a timeout.

`ProcessLane` runs single function calls in the workers of `lifecycle._process`, which can be killed.
"""
