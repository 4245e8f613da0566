"""The syntax that all store URLs share: `scheme://[user@]host:port,host:port/path?option=value&...`."""

import re
from collections.abc import Collection, Sequence
from contextlib import suppress
from urllib.parse import parse_qsl, unquote

from lifecycle._util._address import split_host_port
from lifecycle._util._parse import normalize_url, parse_duration
from lifecycle._util._redact import has_password_option, redact

from .._errors import StoreUrlInvalid
from ._credentials import Credentials
from ._endpoint import Endpoint, TlsFiles

_COMMON_OPTIONS = ("ca", "cert", "key", "password-file", "password-env", "timeout")
_HOST = re.compile(r"(?:\[[0-9a-fA-F:.]+\]|(?P<name>[^\[\]:@/?#\s,]+))(?::(?P<port>[0-9]{1,5}))?")
_MAY_HAVE_PASSWORD = re.compile(r"[^:/?#@\[]*:(?![0-9]*(?:[/?,]|$)).*@", re.DOTALL)
_MAX_TIMEOUT = 3600.0
_INLINE_PASSWORD = "inline passwords are not supported; use password-file= or password-env="


class StoreUrl:
    """A store URL split into its components. The constructor and the methods raise `StoreUrlInvalid`.

    Args:
        schemes: the accepted schemes.
        options: the accepted options, in addition to those for TLS files, the password and the timeout.
    """

    def __init__(self, url: str, *, schemes: Sequence[str], options: Collection[str]) -> None:
        self.raw_path = url.partition("://")[2].partition("?")[0].partition("/")[2]
        """The path as written. `path` omits surrounding whitespace and trailing slashes."""
        url = normalize_url(url)
        self._redacted = redact(url, brief=True)
        self.scheme, separator, rest = url.partition("://")
        if not separator or self.scheme not in schemes:
            raise self.invalid("it must begin with " + " or ".join(f"'{scheme}://'" for scheme in schemes))
        location, _, query = rest.partition("?")
        if _MAY_HAVE_PASSWORD.match(rest):  # first, because a password can contain any of the delimiters
            raise self.invalid(_INLINE_PASSWORD)
        if "#" in rest:
            raise self.invalid("fragments are not supported; write '#' as %23")
        if "@" in query:
            raise self.invalid("an '@' in an option must be written as %40, and inline passwords are not supported")
        authority, _, path = location.partition("/")
        user, _, self._hosts = authority.rpartition("@")
        if ":" in user or has_password_option(unquote(location)):
            raise self.invalid(_INLINE_PASSWORD)
        self.path = path.strip().rstrip("/").rstrip()
        self.user = unquote(user)
        self.options = self._parse_options(query, {*_COMMON_OPTIONS, *options})

    def invalid(self, problem: str) -> StoreUrlInvalid:
        """Return an error about this URL that is safe to log."""
        return StoreUrlInvalid(self._redacted, problem)

    def endpoints(self, default_port: int, *, tls: bool) -> tuple[Endpoint, ...]:
        """Return the endpoints in their given order, without duplicates."""
        endpoints: list[Endpoint] = []
        for host in map(str.strip, self._hosts.split(",")):
            match = _HOST.fullmatch(host)
            if match is None or not _is_host_name(match["name"] or ""):
                shown = f" {host!r}" if host in self._redacted else ""  # Otherwise it may be part of a password.
                raise self.invalid(f"invalid endpoint{shown}; expected 'host:port'")
            name, port = split_host_port(host, default_port) or ("", 0)
            if not port:
                raise self.invalid(f"port {match['port']} is not between 1 and 65535")
            endpoints.append(Endpoint(name.lower(), port, tls))
        return tuple(dict.fromkeys(endpoints))

    def tls_files(self) -> TlsFiles:
        """Return the `ca`, `cert` and `key` options."""
        files = TlsFiles(self.options.get("ca"), self.options.get("cert"), self.options.get("key"))
        if files.key is not None and files.cert is None:
            raise self.invalid("key= is given without cert=")
        return files

    def credentials(self, user: str, *, default_user: str = "", prefix: str = "") -> Credentials | None:
        """Return the credentials of `user` from the password options that start with `prefix`, or None."""
        file, variable = self.options.get(f"{prefix}password-file"), self.options.get(f"{prefix}password-env")
        if not (user or file or variable):
            return None
        if not (user or default_user):
            raise self.invalid(f"a password is given but no user; write '{self.scheme}://user@host:port'")
        if (file is None) == (variable is None):
            raise self.invalid(f"a user needs either {prefix}password-file= or {prefix}password-env=, but not both")
        return Credentials(user or default_user, file, variable)

    def timeout(self) -> float:
        """Return the `timeout` option in seconds."""
        text = self.options.get("timeout", "5")
        try:
            timeout = parse_duration(text)
        except ValueError as error:
            raise self.invalid(f"timeout must be in seconds or have a unit (got {text!r}): {error}") from None
        if not 0.0 < timeout <= _MAX_TIMEOUT:
            raise self.invalid(f"timeout must be more than 0 and at most {_MAX_TIMEOUT:g} seconds (got {text!r})")
        return timeout

    def _parse_options(self, query: str, known: Collection[str]) -> dict[str, str]:
        pairs = None
        with suppress(ValueError):  # Its message quotes the input, so it must not become the context of another error.
            pairs = parse_qsl(query, keep_blank_values=True, strict_parsing=bool(query), errors="strict")
        if pairs is None or any(has_password_option(part) for pair in pairs for part in pair):
            raise self.invalid("options must have the form 'name=value&name=value'")
        options: dict[str, str] = {}
        for given, value in pairs:
            name = given.lower().replace("_", "-")
            if name not in known:
                raise self.invalid(f"unknown option {given!r}; valid options are {', '.join(sorted(known))}")
            if name in options or not value:
                raise self.invalid(f"option {name!r} is {'given twice' if value else 'empty'}")
            options[name] = value
        return options


def _is_host_name(host: str) -> bool:
    """Return whether every label has 1 to 63 characters. The resolver raises `UnicodeError` otherwise."""
    try:
        host.encode("idna")
    except UnicodeError:
        return False
    return True
