"""The implementation of `leases.SqliteStore`, whose connections the job table and the entity store share."""

from __future__ import annotations

__all__: list[str] = []
