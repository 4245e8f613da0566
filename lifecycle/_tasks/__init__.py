"""Task groups, task accounting and shutdown deadlines.

A `TaskGroup` wraps a Trio nursery with admission control and counts each task's outcome exactly once. Groups form a
tree that shares a `ShutdownDeadline`, which can only move earlier. Shutdown closes a whole subtree before notifying any
task. An `Operation` adds a per-request deadline and cancellation to some of a group's tasks.
"""
