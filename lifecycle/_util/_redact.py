"""Remove secrets from connection strings.

A password can contain any character, and a mistyped string can put it anywhere. So `redact` does not look for secrets:
it shows the parts that it recognizes as an address, and nothing else.
"""

import os.path
import re
lazy from collections.abc import Iterable
lazy from typing import Final

from ._parse import unquoted

_SCHEME: Final = r"(?:jdbc:)?[A-Za-z][\w+.-]{0,31}:(?://)?"
_CHARACTER: Final = r"(?:[\w.~+$-]|%(?!3[ABDFabdf]|40)[0-9A-Fa-f]{2})"  # no ':', ';', '=', '?' or '@', even if encoded
_HOST: Final = rf"(?:\[[\w:.%]+\]|{_CHARACTER}*)(?::[0-9]{{0,5}})?"
_ADDRESS: Final = rf"{_HOST}(?:, ?{_HOST})*(?:/{_CHARACTER}*)*"
_PUBLIC_OPTION: Final = (
    r"(?i)(?:(?:ca|cert|connect_timeout|db|dbname|host|hostaddr|key|listen|load_balance_hosts|min.replicas|port|rpc|"
    r"(?:sentinel.)?(?:password.(?:env|file)|user)|service|ssl(?:cert|key|mode|rootcert)?|target_session_attrs|timeout|"
    rf"tls)=(?:{_CHARACTER}|[/,\[\]]|:(?=[0-9]))*|options=-c(?:\+|%20)?search_path(?:=|%3D){_CHARACTER}*)"
)


def redact(text: str, *, brief: bool = False) -> str:
    """Return a connection string with `...` in place of whatever may be a secret.

    Of a string that is not a well-formed URL, path or `HOST:PORT`, only the scheme remains.

    Args:
        text: A URL, a keyword string, or anything that was given in place of one.
        brief: Omit the login and the options, which leaves the address.
    """
    text = unquoted(text)
    scheme = match[0] if (match := re.match(_SCHEME, text)) else ""
    location, _, query = text.removeprefix(scheme).partition("?")
    if "@" in query:  # The password could be on either side of the '@'.
        return f"{scheme}..."
    if scheme.lower().startswith("sqlite:"):
        address, is_valid = location, not re.search(r"(?s):.*@", location) and not has_password_option(location)
    elif scheme.endswith("//"):
        login, at, address = location.rpartition("@")
        is_valid = bool(re.fullmatch(_ADDRESS, address)) and not re.search(r"(?s)[;&,\s].*=|/.*%3[Dd]", login)
        address = address if brief or not at else f"...@{address}"
    else:
        address, is_valid = location, bool(re.fullmatch(_ADDRESS, scheme + location))
    if not is_valid:
        return f"{scheme}..."
    return scheme + address + ("" if brief or not query else f"?{_redact_options(query)}")


def _redact_options(query: str) -> str:
    shown: list[str] = []
    for option in query.split("&"):
        if not re.fullmatch(_PUBLIC_OPTION, option):
            return "&".join([*shown, "..."])  # What follows may be the rest of a password that contains '&'.
        shown.append(option)
    return query


def has_password_option(text: str) -> bool:
    """Return whether `text` assigns a password or token, as it does if a wrong separator joins one to another value."""
    return re.search(r"(?i)(?:^|[\s;,?&#])(?:\w*(?:password|secret|token)|pass|passwd|pwd)\s*=", text) is not None


def redact_in(message: str, arguments: Iterable[str]) -> str:
    """Apply `redact` wherever `message` repeats one of `arguments` that looks like a connection string."""
    for argument in sorted(arguments, key=len, reverse=True):
        text = unquoted(re.sub(r"^--?[\w-]+=", "", argument))
        if not (re.search(r"(?s)://|:.*@", text) or has_password_option(argument.lstrip("-"))):
            continue
        if (shown := redact(text) if ":" in text else "...") == text:
            continue
        # A misplaced argument may have been read as a path, or as MODULE:NAME.
        for form, replacement in (text, shown), (os.path.normpath(text), shown), (text.partition(":")[2], "..."):
            for spelling in (repr(form)[1:-1], form) if len(form) > len("...") else ():
                message = message.replace(spelling, replacement)
    return message
