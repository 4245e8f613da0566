"""Tests of schedules and triggers."""
