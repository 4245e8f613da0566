"""A user name and the source of its password."""

from __future__ import annotations

import os
from pathlib import Path

import attrs
import trio

from .._errors import StoreUrlInvalid

_PASSWORD_LIMIT = 4096


@attrs.frozen
class Credentials:
    """Who logs in. The password is the first line of a file, or the value of an environment variable: exactly one of
    the two is named. It is read at each login, and so may be replaced while the process runs."""

    user: str
    password_file: str | None = None
    password_env: str | None = None

    async def read(self) -> str:
        """The password. Raises OSError, and ValueError if there is none."""
        if self.password_file is not None:
            password = await trio.to_thread.run_sync(_first_line, self.password_file, limiter=trio.CapacityLimiter(1))
        else:
            password = os.environ.get(self.password_env or "", "")
        if not password:
            raise ValueError("the password is empty")
        return password

    @property
    def source(self) -> str:
        """Where the password comes from, in words."""
        if self.password_file is not None:
            return f"the file {self.password_file}"
        return f"the environment variable {self.password_env}"

    def __attrs_post_init__(self) -> None:
        if (self.password_file is None) == (self.password_env is None):
            raise StoreUrlInvalid(
                f"{self.user}@...", "a user needs a password file or an environment variable, not both"
            )


def _first_line(file: str) -> str:
    with Path(file).open(encoding="utf-8") as opened:
        return opened.read(_PASSWORD_LIMIT).partition("\n")[0].removesuffix("\r")
