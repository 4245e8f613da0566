"""The URLs whose login can change. This module needs no psycopg."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Callable

LOGINS: Final[dict[str, Callable[[], str]]] = {}
"""By a store's URL, a function that returns the URL for its next connection. It may block, and runs in any thread."""
