"""The admin token that Tenure's own commands generate for a dashboard that was given none."""

import os
import secrets
import tempfile
from contextlib import suppress
from typing import Self, TextIO, final


@final
class TemporaryToken_:
    """A context manager that keeps a random token in a temporary file, which only this user can read."""

    def __init__(self) -> None:
        self._token = secrets.token_urlsafe()
        self._problem = ""
        self.file: str | None = None
        """The file's path. It is None if the file cannot be written, and the dashboard then stays redacted."""

    def __enter__(self) -> Self:
        try:
            descriptor, self.file = tempfile.mkstemp(prefix="tenure-", suffix=".token")
            with open(descriptor, "w") as file:
                print(self._token, file=file)
        except OSError as error:
            self._problem = error.strerror or type(error).__name__
            self._remove()
        return self

    def __exit__(self, *_: object) -> None:
        self._remove()

    def _remove(self) -> None:
        if self.file is not None:
            with suppress(OSError):
                os.unlink(self.file)
        self.file = None

    def link(self, url: str, output: TextIO | None) -> str:
        """Return the link to print for the dashboard at `url`. It signs a browser in if `output` is a terminal."""
        # Other output ends up in logs, which more people can read.
        can_show_token = self.file is not None and output is not None and output.isatty()
        return f"{url}/#token={self._token}" if can_show_token else url

    @property
    def description(self) -> str:
        """A line that says where the token is, or why there is none."""
        if self.file is not None:
            return f"admin token in {self.file}"
        return (
            f"application data is redacted, because an admin token cannot be saved ({self._problem}). "
            "Set TMPDIR to a writable directory, or pass --admin-token-file FILE to `tenure run`."
        )
