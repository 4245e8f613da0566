"""Parse PostgreSQL URLs: the syntax of libpq and SQLAlchemy, plus the options that all Tenure store URLs have.

SQLAlchemy's `host=` lists, `unix_sock=` and `ssl=` are translated to libpq's options. Keyword strings such as
`host=db dbname=shop` are not accepted.
"""

import os
import re
from collections.abc import Callable
from typing import Final
from urllib.parse import quote, unquote

import attrs
import psycopg
from psycopg.conninfo import conninfo_to_dict

from leases._errors import LoginRefused, StoreUnavailable, StoreUrlInvalid
from leases._net._credentials import Credentials
from leases._net._url import StoreUrl
from lifecycle._util._parse import normalize_url
from lifecycle._util._redact import has_password_option, redact

from ._logins import LOGINS
from ._servers import split_servers

_ALIASES: Final = {"ca": "sslrootcert", "cert": "sslcert", "key": "sslkey"}
_OWN_OPTIONS: Final = ("timeout", "listen", "password_file", "password_env")
_SWITCHES: Final = {"auto": None, "on": True, "true": True, "1": True, "off": False, "false": False, "0": False}
_DRIVER_OPTIONS: Final = (
    "async_fallback",
    "prepare_threshold",
    "prepared_statement_cache_size",
    "statement_cache_size",
)
"""Options that tune only SQLAlchemy's drivers, and are ignored."""
_TRANSLATED: Final = ("ssl", "requiressl", "unix_sock")
_SSL_MODES: Final = {"true": "require", "1": "require", "false": "disable", "0": "disable"}
_ENVIRONMENT: Final = {
    "host": "PGHOST",
    "hostaddr": "PGHOSTADDR",
    "port": "PGPORT",
    "dbname": "PGDATABASE",
    "user": "PGUSER",
}
_FREE_TEXT: Final = ("password", "sslpassword", "oauth_client_secret")
_ESCAPE_HINT: Final = "percent-encode '@', '/', '?', '&', '%' and spaces in the user name, password and options"


@attrs.frozen
class PostgresUrl:
    """A parsed URL. `uid` has no secrets, and `timeout` is in seconds."""

    uid: str
    timeout: float
    _parameters: dict[str, str] = attrs.field(repr=False, alias="parameters")
    _credentials: Credentials | None = attrs.field(alias="credentials")
    listen: bool | None = None
    """Whether watches use `LISTEN`. By default they do unless there is a pooler."""
    _next_url: Callable[[], str] | None = attrs.field(default=None, repr=False, eq=False, alias="next_url")

    @classmethod
    def parse(cls, url: str) -> PostgresUrl:
        """Raises `StoreUrlInvalid`, whose message never includes the password."""
        next_url = LOGINS.get(url)
        scheme, _, rest = normalize_url(url).partition("://")
        shown, url = redact(url, brief=True), f"postgresql://{rest}"
        try:
            parameters = _parse_parameters(url, has_driver="+" in scheme)
            timeout = StoreUrl(f"x://?timeout={parameters.pop('timeout', 5)}", schemes=("x",), options=()).timeout()
            listen = _SWITCHES.get(parameters.pop("listen", "auto").lower(), "invalid")
            if isinstance(listen, str):
                raise ValueError("listen= must be on, off or auto")  # noqa: TRY004
            file, variable = parameters.pop("password_file", None), parameters.pop("password_env", None)
            if sum(map(bool, (file, variable, parameters.get("password")))) > 1:
                raise ValueError("give only one of a password, password-file= and password-env=")
            credentials = Credentials("", file or None, variable or None) if file or variable else None
            split_servers(parameters)  # This reports an invalid list before the first connection.
            return cls(_uid(url, parameters), timeout, parameters, credentials, listen, next_url)
        except ValueError as error:
            problem = error.problem if isinstance(error, StoreUrlInvalid) else str(error)
        raise StoreUrlInvalid(shown, problem)

    def uid_in(self, schema: object) -> str:
        """Return the identifier of the store whose tables are in `schema`."""
        option = f"{'&' if '?' in self.uid else '?'}options=-csearch_path={schema}"
        return self.uid if schema == "public" else self.uid + option

    @property
    def login(self) -> object:
        """A hashable value that is equal for URLs whose connections are interchangeable."""
        return frozenset(self._parameters.items()), self._credentials

    @property
    def user(self) -> str | None:
        """The user name, unless libpq chooses it."""
        return self._parameters.get("user")

    def parameter(self, name: str) -> str:
        """Return one of libpq's parameters, or an empty string if neither the URL nor the environment gives it."""
        return self._parameters.get(name, "")

    def parameters(self) -> dict[str, str]:
        """Return the libpq parameters. It blocks to get the password, which can be rotated.

        Raises `LoginRefused`, `StoreUnavailable` and `StoreUrlInvalid`.
        """
        if self._next_url is not None:
            try:
                url = self._next_url()
            except Exception as error:  # Its text may have a secret.
                problem = f"getting the connection parameters raised {type(error).__name__}"
                raise StoreUnavailable(self.uid, "connect", problem) from None
            return self.parse(url)._parameters
        if self._credentials is None:
            return self._parameters
        try:
            return self._parameters | {"password": self._credentials.read_blocking()}
        except (OSError, ValueError) as error:
            raise LoginRefused(self.uid, self.user, self._credentials.describe_failure(error)) from None


def _uid(url: str, parameters: dict[str, str]) -> str:
    """Return the URL's address, with the options and environment variables that lead to another server or database."""
    address = f"postgresql://{url.removeprefix('postgresql://').partition('?')[0].rpartition('@')[2]}"
    shown = _parse_location(address)
    if "service" not in parameters:
        parameters = {"dbname": parameters.get("user", "")} | parameters  # libpq's default
    names = ("service", "host", "hostaddr", "port", "dbname")
    added = {name: value for name in names if (value := parameters.get(name)) and value != shown.get(name)}
    query = "&".join(f"{name}={quote(value, safe='/,:')}" for name, value in added.items())
    return f"{address}?{query}" if query else address


def _parse_location(url: str) -> dict[str, str]:
    """Return the parameters that precede the options."""
    location, _, query = url.partition("?")
    authority, slash, database = location.removeprefix("postgresql://").partition("/")
    if ":" in authority.rpartition("@")[0]:  # SQLAlchemy allows `user@server:password@host`.
        user, _, rest = authority.partition(":")
        authority = f"{user.replace('@', '%40')}:{rest}"
    # libpq would take part of the password for a host or database name, and repeat it in its errors.
    is_ambiguous = authority.count("@") > 1 or "@" in database or ("@" in query and not slash and authority)
    if is_ambiguous or "%00" in url or not url.isprintable():
        raise ValueError(_ESCAPE_HINT)
    try:
        parsed = conninfo_to_dict(f"postgresql://{authority}/{database.rstrip('/')}")
    except psycopg.Error, UnicodeError:
        raise ValueError(f"expected postgresql://USER:PASSWORD@HOST:PORT/DATABASE; {_ESCAPE_HINT}") from None
    return {name: str(value) for name, value in parsed.items()}


def _parse_parameters(url: str, *, has_driver: bool) -> dict[str, str]:
    parameters = _parse_location(url)
    _apply_options(parameters, _parse_options(url, has_driver=has_driver))
    # The errors of libpq and the server quote values.
    if any(has_password_option(value) for name, value in parameters.items() if name not in _FREE_TEXT):
        raise ValueError("a password is part of another value; put '?' before the first option and '&' between options")
    parameters["client_encoding"] = "UTF8"
    if service := parameters.get("service", os.environ.get("PGSERVICE")):
        return parameters | {"service": service}  # A service file takes precedence over the environment.
    return {name: os.environ[key] for name, key in _ENVIRONMENT.items() if os.environ.get(key)} | parameters


def _parse_options(url: str, *, has_driver: bool) -> list[tuple[str, str]]:
    libpq = {option.keyword.decode() for option in psycopg.pq.Conninfo.parse(b"")} - {"replication"}
    known = {*libpq, *_OWN_OPTIONS, *_ALIASES, *_TRANSLATED, *_DRIVER_OPTIONS}
    options: list[tuple[str, str]] = []
    for option in filter(None, url.partition("?")[2].split("&")):
        given, equals, value = option.partition("=")
        name = unquote(given).lower().replace("-", "_")
        if name in ("schema", "search_path", "currentschema"):
            raise ValueError(f"unknown option {name!r}; select a schema with options=-csearch_path=NAME")
        if name not in known or not equals:
            may_be_secret = has_password_option(unquote(url)) or redact(url, brief=True).endswith("...")
            shown = f"; {_ESCAPE_HINT}" if may_be_secret or not name.isidentifier() else f" {given!r}"
            raise ValueError(f"unknown or incomplete option{shown}")
        # A plus sign is a space to SQLAlchemy, and itself to libpq. Around a switch, only a space makes sense.
        if has_driver and name in libpq:
            value = value.replace("+", " ")
        elif name == "options":
            value = re.sub(r"\+(?=-[c-])|(?:(?<=^-c)|(?<=\+-c))\+", " ", value)
        options.append((name, unquote(value)))
    return options


def _apply_options(parameters: dict[str, str], options: list[tuple[str, str]]) -> None:
    """Add the options to `parameters`, under libpq's names."""
    has_files = any(name in _ALIASES for name, _ in options)
    hosts: list[str] = []
    ports: list[str] = []
    for name, value in options:
        if name in ("host", "port"):  # SQLAlchemy repeats these to list several servers.
            (hosts if name == "host" else ports).extend(value.split(","))
        elif name == "unix_sock":  # pg8000 names the socket, and libpq its directory.
            directory, _, port = value.partition("/.s.PGSQL.")
            parameters |= {"host": directory, "port": port}
        elif name in ("ssl", "requiressl"):
            mode = "prefer" if (name, value) == ("requiressl", "0") else _SSL_MODES.get(value.lower(), value)
            if mode != "require":
                parameters["sslmode"] = mode
            elif not parameters.get("sslmode", "").startswith("verify"):  # Asking for TLS never weakens it.
                parameters["sslmode"] = "verify-full" if has_files else mode
        elif name not in _DRIVER_OPTIONS:
            parameters[_ALIASES.get(name, name)] = value
    if has_files:
        parameters.setdefault("sslmode", "verify-full")
    if ports:
        parameters["port"] = ",".join(ports)
    if hosts:
        names, own_ports = zip(*map(_split_port, hosts), strict=True)
        parameters["host"] = ",".join(names)
        if any(own_ports):
            default = parameters.get("port", "")
            if "," in default:
                raise ValueError("give the ports either as host=HOST:PORT or as a list in port=, not both")
            parameters["port"] = ",".join(port or default for port in own_ports)


def _split_port(host: str) -> tuple[str, str]:
    """Split `HOST:PORT` or `[ADDRESS]:PORT`. A bare IPv6 address or a path with other colons has no port."""
    match = re.fullmatch(r"(?:\[(.*)\]|([^:]*))(?::([0-9]*))?", host)
    return (match[1] or match[2] or "", match[3] or "") if match else (host, "")
