"""Parse `sqlite:PATH[?timeout=SECONDS]`."""

import os.path
import re
from pathlib import Path

import attrs

from leases._errors import StoreUrlInvalid
from leases._net._url import StoreUrl
from lifecycle._util._parse import normalize_url
from lifecycle._util._redact import redact


@attrs.frozen
class SqliteUrl:
    """The absolute path of the database, and the call timeout in seconds."""

    path: Path
    timeout: float

    @classmethod
    def parse(cls, url: str) -> SqliteUrl:
        """Parse a URL, resolving a relative path against the working directory. Raises `StoreUrlInvalid`."""
        location, _, query = normalize_url(url).partition("?")
        scheme, _, path = location.partition(":")
        shown = redact(url, brief=True)
        if scheme != "sqlite" or not path or "\0" in path:
            raise StoreUrlInvalid(shown, "expected 'sqlite:PATH', such as 'sqlite:state.db'")
        if path.lstrip("/") == ":memory:":
            raise StoreUrlInvalid(shown, "use 'embedded:' for an in-memory store")
        path = re.sub(r"^///?(?=(\.\.?|~)/)", "", path)  # Nobody begins an absolute path like 'sqlite:///./a'.
        # 'sqlite:///a' is relative in SQLAlchemy but absolute as a URI. A wrong guess would open an empty store.
        if path.startswith("//") and not path.startswith("////"):
            name = (path.lstrip("/") if shown.endswith(path) else "") or "PATH"
            problem = f"the path is ambiguous; write 'sqlite:{name}' (relative) or 'sqlite:/{name}' (absolute)"
            raise StoreUrlInvalid(shown, problem)
        if "://" in path and "@" in url:  # Later errors would show its password.
            raise StoreUrlInvalid(shown, "the path is another URL; remove the 'sqlite:' before it")
        if query and not all(option.lower().startswith("timeout=") for option in query.split("&")):
            raise StoreUrlInvalid(shown, "the only valid option is timeout=SECONDS")
        try:
            timeout = StoreUrl(f"sqlite://?{query}", schemes=("sqlite",), options=()).timeout()
        except StoreUrlInvalid as error:
            raise StoreUrlInvalid(shown, error.problem) from None
        return cls(Path(os.path.realpath(os.path.expanduser(path))), timeout)
