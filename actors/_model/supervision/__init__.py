"""Supervisors, restart strategies and backoff.

`SupervisionPolicy` is a sans-I/O state machine that turns a child's exit into a decision. `Supervisor` is the actor
that executes it. A child restarts inside its own task, so it keeps its ref and mailbox. `Child`, `Strategy` and
`Backoff` are the settings, and `Supervision` is the application's handle.
"""
