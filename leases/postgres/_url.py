"""Parse PostgreSQL URLs: libpq's syntax, plus the options that all Tenure store URLs have."""

from __future__ import annotations

import os
from typing import Final
from urllib.parse import unquote

import attrs
import psycopg
from psycopg.conninfo import conninfo_to_dict

from lifecycle._util._parse import normalize_url

from .._errors import LoginRefused, StoreUrlInvalid
from .._net._credentials import Credentials
from .._net._url import StoreUrl, redact

_ALIASES: Final = {"ca": "sslrootcert", "cert": "sslcert", "key": "sslkey"}
_OWN_OPTIONS: Final = ("timeout", "password_file", "password_env")
_ENVIRONMENT: Final = {"host": "PGHOST", "hostaddr": "PGHOSTADDR", "port": "PGPORT", "user": "PGUSER"}
_DEFAULTS: Final = {"fallback_application_name": "tenure", "keepalives_idle": "30", "keepalives_interval": "5"}
_ESCAPE_HINT: Final = "percent-encode '@', '/', '?', '&', '%' and spaces in the user name, password and options"


@attrs.frozen
class PostgresUrl:
    """A parsed URL. `uid` has no secrets, and `timeout` is in seconds."""

    uid: str
    timeout: float
    servers: tuple[dict[str, str], ...]
    """The libpq parameters `host`, `hostaddr` and `port` of each server, where given."""
    _parameters: dict[str, str] = attrs.field(repr=False, alias="parameters")
    _credentials: Credentials | None = attrs.field(alias="credentials")

    @classmethod
    def parse(cls, url: str) -> PostgresUrl:
        """Raises `StoreUrlInvalid`, whose message never includes the password."""
        url = "postgresql://" + normalize_url(url).partition("://")[2]
        uid = redact(url)
        try:
            parameters = _parse_parameters(url)
            timeout = StoreUrl(f"x://?timeout={parameters.pop('timeout', 5)}", schemes=("x",), options=()).timeout()
            file, variable = parameters.pop("password_file", None), parameters.pop("password_env", None)
            if sum(map(bool, (file, variable, parameters.get("password")))) > 1:
                raise ValueError("give only one of a password, password-file= and password-env=")
            credentials = Credentials("", file or None, variable or None) if file or variable else None
            return cls(uid, timeout, _split_servers(parameters), _DEFAULTS | parameters, credentials)
        except ValueError as error:
            problem = error.problem if isinstance(error, StoreUrlInvalid) else str(error)
        # In `postgresql://user:password/database`, the password is where a port would be.
        raise StoreUrlInvalid(uid if "@" in url else "postgresql://...", problem)

    @property
    def user(self) -> str | None:
        """The user name, unless libpq chooses it."""
        return self._parameters.get("user")

    async def parameters(self) -> dict[str, str]:
        """Return the libpq parameters. The password is read each time, so it can be rotated. Raises `LoginRefused`."""
        if self._credentials is None:
            return self._parameters
        try:
            return self._parameters | {"password": await self._credentials.read()}
        except (OSError, ValueError):
            raise LoginRefused(self.uid, self.user, f"{self._credentials.source} is empty or unreadable") from None


def _parse_parameters(url: str) -> dict[str, str]:
    location, _, query = url.partition("?")
    authority, _, database = location.removeprefix("postgresql://").partition("/")
    # libpq would take part of the password for a host or database name, and repeat it in its errors.
    if authority.count("@") > 1 or "@" in database + query or "%00" in url or not url.isprintable():
        raise ValueError(_ESCAPE_HINT)
    try:
        parsed = conninfo_to_dict(f"postgresql://{authority}/{database.rstrip('/')}")
    except (psycopg.Error, UnicodeError):
        raise ValueError(f"expected postgresql://USER:PASSWORD@HOST:PORT/DATABASE; {_ESCAPE_HINT}") from None
    parameters = {name: str(value) for name, value in parsed.items()}
    known = {*(option.keyword.decode() for option in psycopg.pq.Conninfo.parse(b"")), *_OWN_OPTIONS, *_ALIASES}
    for option in filter(None, query.split("&")):
        given, equals, value = option.partition("=")
        name = given.lower().replace("-", "_")
        if name not in known or name == "replication" or not equals:
            shown = f"; {_ESCAPE_HINT}" if "password=" in query.lower() else f" {given!r}"
            raise ValueError(f"unknown or incomplete option{shown}")
        parameters[_ALIASES.get(name, name)] = unquote(value)
        if name in _ALIASES:
            parameters.setdefault("sslmode", "verify-full")
    # `connect` finds the primary itself, because libpq trusts a status that PgBouncer still reports after a promotion.
    parameters |= {"client_encoding": "UTF8", "target_session_attrs": "any"}
    if "service" in parameters or "PGSERVICE" in os.environ:
        # A service file takes precedence over the environment, and only libpq knows the servers that it lists.
        return parameters | {"target_session_attrs": "read-write"}
    return {name: os.environ[key] for name, key in _ENVIRONMENT.items() if os.environ.get(key)} | parameters


def _split_servers(parameters: dict[str, str]) -> tuple[dict[str, str], ...]:
    lists = {name: parameters[name].split(",") for name in ("host", "hostaddr", "port") if parameters.get(name)}
    if any(port and not (port.isdecimal() and 0 < int(port) < 65536) for port in lists.get("port", ())):
        raise ValueError("the port must be an integer from 1 to 65535")
    count = max(map(len, lists.values()), default=1)
    if any(len(values) not in (1, count) for values in lists.values()):
        raise ValueError("the numbers of hosts and ports differ")
    return tuple({name: values[index % len(values)] for name, values in lists.items()} for index in range(count))
