"""Interval and cron scheduling.

A trigger computes which ticks are due, and `Backlog` decides which of them run; both are sans-I/O. `Schedule` is the
driver that reads the clocks and starts each `ScheduledRun`. `Schedules` runs named drivers in a task group.
"""
