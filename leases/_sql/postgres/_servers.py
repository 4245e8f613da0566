"""The servers that libpq would try for a set of parameters, and the order in which to try them.

The server that worked most recently comes first, and failed ones come last. With `load_balance_hosts=random`, the order
is random, except that servers that failed within five minutes come last.
"""

import time
from functools import lru_cache
from typing import Final, final

import attrs
from psycopg import pq
from psycopg.conninfo import make_conninfo

from lifecycle._util._environment import new_random

Server = dict[str, str]
"""The libpq parameters `host`, `hostaddr` and `port` of one server."""

_ADDRESS: Final = ("host", "hostaddr", "port")
_DEFAULTS: Final = {"fallback_application_name": "tenure", "keepalives_idle": "30", "keepalives_interval": "5"}
_STOP: Final = "do-not-connect"
_MAX_OUTCOMES: Final = 64
_AVOID_FOR: Final = 300.0
"""The seconds for which `load_balance_hosts=random` tries a server last after it has failed."""


def split_servers(parameters: dict[str, str]) -> tuple[Server, ...]:
    """Split the lists in `host`, `hostaddr` and `port`. Raises `ValueError`."""
    lists = {name: parameters[name].split(",") for name in _ADDRESS if parameters.get(name)}
    if any(port and not (port.strip().isdecimal() and 0 < int(port) < 65536) for port in lists.get("port", ())):
        raise ValueError("the port must be an integer from 1 to 65535")
    count = max(map(len, lists.values()), default=1)
    if any(len(values) not in (1, count) for values in lists.values()):
        raise ValueError("the numbers of hosts and ports differ")
    return tuple({name: values[index % len(values)] for name, values in lists.items()} for index in range(count))


def needs_lookup(server: Server) -> bool:
    """Return whether a server has only a host name, instead of an address or a Unix socket."""
    host = server.get("host", "")
    return bool(host) and not host.startswith(("/", "@")) and not server.get("hostaddr")


@final
@attrs.frozen
class Servers:
    """The settings for one search for the primary."""

    listed: tuple[Server, ...]
    parameters: dict[str, str] = attrs.field(repr=False)
    """To these, each attempt adds one address."""
    timeout: float | None
    """`connect_timeout` in seconds, if it is set and positive."""
    _is_balanced: bool = attrs.field(alias="is_balanced")
    _outcomes: dict[str, float] = attrs.field(alias="outcomes")
    """The time of the last attempt by address, negated if it succeeded."""

    @classmethod
    def read(cls, parameters: dict[str, str]) -> Servers:
        """Complete `parameters` from the service file and the environment. Blocks. Raises `ValueError`."""
        options = _effective_options(parameters)
        try:
            timeout = float(options.get("connect_timeout") or 0)
        except ValueError:
            raise ValueError(f"connect_timeout must be in seconds (got {options['connect_timeout']!r})") from None
        listed = split_servers(options)
        # An empty value keeps libpq from falling back on a whole list. The caller finds the primary itself, because
        # libpq trusts a status that PgBouncer still reports after a promotion.
        one_server = dict.fromkeys(_ADDRESS, "") | {"target_session_attrs": "any"}
        return cls(
            listed,
            {name: options.get(name, value) for name, value in _DEFAULTS.items()} | parameters | one_server,
            timeout if timeout > 0 else None,
            options.get("load_balance_hosts") == "random",
            _outcomes_of(str(listed), options.get("dbname")),
        )

    def in_order(self, servers: tuple[Server, ...]) -> list[Server]:
        """Put the last good server first, unless the load is balanced, and those that failed last."""
        if not self._is_balanced:
            return sorted(servers, key=lambda server: self._outcomes.get(str(server), 0))
        since = max(0, time.monotonic() - _AVOID_FOR)
        shuffled = new_random().sample(servers, len(servers))
        return sorted(shuffled, key=lambda server: max(since, self._outcomes.get(str(server), 0)))

    def record(self, *servers: Server, succeeded: bool) -> None:
        """Remember the outcome of an attempt, for all later connections of this process."""
        if len(self._outcomes) > _MAX_OUTCOMES:  # The addresses of a name can keep changing.
            self._outcomes.clear()
        for server in servers:
            self._outcomes[str(server)] = -time.monotonic() if succeeded else time.monotonic()


@lru_cache(maxsize=64)
def _outcomes_of(_servers: str, _database: str | None) -> dict[str, float]:
    return {}


def _effective_options(parameters: dict[str, str]) -> dict[str, str]:
    # libpq applies a service only when it starts to connect. An invalid value stops it before it opens a socket.
    conninfo = make_conninfo("", **parameters | {"channel_binding": _STOP, "password": _STOP})
    pgconn = pq.PGconn.connect_start(conninfo.encode())
    try:
        options = {each.keyword.decode(): each.val.decode(errors="replace") for each in pgconn.info if each.val}
        if options.get("channel_binding") != _STOP:
            raise ValueError(pgconn.error_message.decode(errors="replace").strip())
        return options
    finally:
        pgconn.finish()
