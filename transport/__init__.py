"""Bytes on wires: the envelope codec, websocket links, the beanstalk protocol, the HTTP surface (probes, metrics, the
live page)."""

from __future__ import annotations

from typing import TYPE_CHECKING

__all__ = [
    "AcceptFailed",
    "AdminTokenRefused",
    "HttpAnswer",
    "HttpFile",
    "HttpPage",
    "HttpRequest",
    "HttpSettings",
    "HttpSettingsInvalid",
    "HttpSite",
    "HttpSocket",
    "HttpSurface",
    "ListenFailed",
    "NotBound",
    "ProbeServer",
    "SocketClosed",
    "TransportError",
]

if TYPE_CHECKING:
    from ._errors import (
        AcceptFailed,
        AdminTokenRefused,
        HttpSettingsInvalid,
        ListenFailed,
        NotBound,
        SocketClosed,
        TransportError,
    )
    from ._http._probes import ProbeServer
    from ._http._request import HttpAnswer, HttpRequest
    from ._http._routes import HttpPage
    from ._http._server import HttpSurface
    from ._http._settings import HttpSettings
    from ._http._site import HttpFile, HttpSite
    from ._http._websocket import HttpSocket
else:
    from lifecycle._util._lazy import lazily

    # A name is loaded with its module when it is first used: an import of the package alone loads no library.
    _PLACES = {
        "_errors": (
            "AcceptFailed AdminTokenRefused HttpSettingsInvalid ListenFailed NotBound SocketClosed TransportError"
        ),
        "_http._probes": "ProbeServer",
        "_http._request": "HttpAnswer HttpRequest",
        "_http._routes": "HttpPage",
        "_http._server": "HttpSurface",
        "_http._settings": "HttpSettings",
        "_http._site": "HttpFile HttpSite",
        "_http._websocket": "HttpSocket",
    }

    __getattr__, __dir__ = lazily(globals(), _PLACES)
