"""The task that runs an actor from its first start to its termination. Begin with `_task`.

An *incarnation* starts with fresh state from the factory and ends when the body returns or raises (`_incarnation`).
Between incarnations, the task waits for the supervisor's decision (`_restart`). An unsupervised actor has only one.
After the last, the task stops the children, calls the `stopping` hook and publishes the exit (`_termination`).
`_cleanup` has the steps that a restart and the termination share, and `_old_children` lets the children of a crashed
instance finish their messages. Some actors begin without a task (`_dormant`).

The task never raises an `Exception`: failures are reported to the supervisor or the parent.

The tests that the comments name are in `tests/actors/model/stopping`.
"""
