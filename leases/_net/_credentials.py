"""A user name and the source of its password."""

from __future__ import annotations

import os
from pathlib import Path

import attrs
import trio

from lifecycle._util._parse import without_bom

from .._errors import StoreUrlInvalid

_PASSWORD_LIMIT = 4096


@attrs.frozen
class Credentials:
    """A user name with exactly one password source: the first line of a file, or an environment variable.

    The password is read at each login, so it can be rotated without a restart.
    """

    user: str
    password_file: str | None = None
    password_env: str | None = None

    async def read(self) -> str:
        """Return the password. Raises `OSError`, or `ValueError` if it is empty."""
        if self.password_file is not None:
            return await trio.to_thread.run_sync(self.read_blocking, limiter=trio.CapacityLimiter(1))
        return self.read_blocking()

    def read_blocking(self) -> str:
        """Like `read`, for a caller without an event loop."""
        if self.password_file is not None:
            password = _first_line(self.password_file)
        else:
            password = os.environ.get(self.password_env or "", "")
        if not password:
            raise ValueError("the password is empty")
        return password

    @property
    def source(self) -> str:
        """A description of the password source for error messages."""
        if self.password_file is not None:
            return f"the file {self.password_file}"
        return f"the environment variable {self.password_env}"

    def __attrs_post_init__(self) -> None:
        if (self.password_file is None) == (self.password_env is None):
            raise StoreUrlInvalid(
                f"{self.user}@...", "a user needs a password file or an environment variable, not both"
            )


def _first_line(file: str) -> str:
    with Path(file).open("rb") as opened:
        lines = without_bom(opened.read(4 * _PASSWORD_LIMIT)).splitlines()  # Up to four bytes per character.
    return lines[0].decode()[:_PASSWORD_LIMIT] if lines else ""
