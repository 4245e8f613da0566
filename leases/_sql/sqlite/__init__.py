"""Connections to a SQLite file: its URL, its locks, forks, errors, and the signal of another process's commit."""
