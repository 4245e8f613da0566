"""Seeded exploration and shrinking of task schedules."""
