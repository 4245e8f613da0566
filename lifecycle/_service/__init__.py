"""Service readiness, liveness and critical tasks.

`_state` has the sans-I/O state machine, and `ServiceLifecycle` connects it to the runtime's shutdown.
`ServiceTasks` keeps the heartbeat and probe servers running until all other tasks have drained. `CriticalFailures`
records failures of essential tasks for a monitor to act on.
"""
