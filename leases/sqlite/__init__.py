"""A durable coordination and payload store in a SQLite file, shared by the processes of one machine."""

from __future__ import annotations

from ._store import SqliteStore

__all__ = ["SqliteStore"]
