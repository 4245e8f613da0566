"""Cron schedules: `_ticks` decides which ticks are due, and `_scheduler` enqueues them as jobs."""
