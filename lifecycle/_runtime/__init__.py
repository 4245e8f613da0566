"""Runtime startup, configuration, signal handling and shutdown.

`RuntimeConfig` is validated into a `RuntimePlan`, which detects resource limits and builds a `Runtime`.
`RuntimeCoordinator` owns the root task group and runs the shutdown sequence. `DeadlineWatchdog` is the only code
outside the task tree; it enforces the deadline when the event loop is blocked.
"""
