"""Django looks for commands in this package."""

from __future__ import annotations

__all__: list[str] = []
