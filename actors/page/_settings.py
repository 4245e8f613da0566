"""Dashboard settings."""

from __future__ import annotations

import os
from collections.abc import Collection

import attrs


@attrs.frozen(kw_only=True)
class PageSettings:
    """The dashboard's listening address and access settings.

    They are validated when `LivePage` starts, which fails with `transport.HttpSettingsInvalid`.
    """

    host: str = "127.0.0.1"
    """The listening IP address, or `localhost`. Anyone who can connect sees entity keys, errors and stacks.

    Unless it is a loopback address, the arguments, keys, results and errors of jobs need the admin token.
    """

    port: int = 0
    """The TCP port. 0 picks a free port; use `GetAddress` to find it."""

    admin_token_file: str | os.PathLike[str] | None = None
    """A file with the bearer token to stop and restart actors, and to control jobs. None disables these."""

    hosts: Collection[str] = ()
    """Allowed `Host` header names, in addition to `localhost` and IP addresses."""

    viewers: int = 16
    """Maximum concurrent viewers. Further browsers show an error and retry. Those that poll count separately."""
