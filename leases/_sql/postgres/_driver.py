"""Check that psycopg is installed. Unlike the other modules here, this one does not need it."""

from importlib.util import find_spec

from leases._errors import StoreUrlInvalid
from lifecycle._util._redact import redact


def require_psycopg(url: str) -> None:
    """Raise `StoreUrlInvalid` if the driver for a PostgreSQL URL is not installed."""
    if find_spec("psycopg") is None:
        raise StoreUrlInvalid(redact(url), "it needs the extra `postgres`; run `pip install 'psycopg[binary]'`")
