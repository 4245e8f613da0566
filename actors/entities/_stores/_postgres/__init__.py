"""The PostgreSQL entity store, on the connection layer in `leases.postgres`."""

from actors._errors import InvalidSetting

try:
    import psycopg as psycopg
except ImportError as error:
    raise InvalidSetting(
        "The PostgreSQL entity store requires the extra `postgres`. Run `pip install 'psycopg[binary]'`."
    ) from error
