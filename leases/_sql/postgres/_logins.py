"""The URLs whose login can change. This module needs no psycopg."""

from collections.abc import Callable
from typing import Final

LOGINS: Final[dict[str, Callable[[], str]]] = {}
"""By a store's URL, a function that returns the URL for its next connection. It may block, and runs in any thread."""
