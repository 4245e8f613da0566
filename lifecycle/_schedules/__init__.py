"""Interval and cron scheduling."""
