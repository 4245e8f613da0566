"""Static files, async handlers and WebSockets for a web application.

The `Host` and `Origin` headers of every request are checked, to block DNS rebinding and cross-origin access.
"""

import hashlib
from collections.abc import Awaitable, Callable, Collection, Mapping
from typing import Final, final

import attrs
import trio

from lifecycle._util._address import is_ip_address
from lifecycle._util._error_observers import report_caught
from lifecycle._util._logs import get_logger
from lifecycle._util._text import printable
from transport._websocket._handshake import BadRequestError, Headers, accept_headers, check_upgrade, proposes

from ._request import HttpRequest, HttpResponse, error_response
from ._settings import without_brackets
from ._socket import HttpSocket
lazy from ._admin_token import AdminToken

HttpView = Callable[[HttpRequest], Awaitable[HttpResponse]]
"""An async HTTP handler with a 10-second timeout. An exception is logged and produces status 500."""

HttpConversation = Callable[[HttpSocket], Awaitable[None]]
"""A WebSocket handler. The connection closes when it returns or raises `SocketClosed`."""

VIEW_TIMEOUT: Final = 10.0

CONTENT_SECURITY_POLICY: Final = "; ".join(
    (
        "default-src 'none'", "script-src 'self'", "style-src 'self'", "img-src 'self'", "connect-src 'self'",
        "base-uri 'none'", "form-action 'none'", "frame-ancestors 'none'", "require-trusted-types-for 'script'",
        "trusted-types 'none'",
    )
)  # fmt: skip
"""Allows only same-origin resources, and forbids inline code and assigning strings as HTML."""

SECURITY_HEADERS: Final = (
    ("Content-Security-Policy", CONTENT_SECURITY_POLICY),
    ("X-Content-Type-Options", "nosniff"),
    ("Referrer-Policy", "no-referrer"),
    ("Cross-Origin-Opener-Policy", "same-origin"),
    ("Cross-Origin-Resource-Policy", "same-origin"),
)

HOSTS_SETTING: Final = "`hosts=`, as in App(admin=AdminApp(hosts=[...])) or PageSettings(hosts=[...])"

_log = get_logger("tenure.transport")


@final
@attrs.frozen
class HttpFile:
    """A static file that browsers cache and revalidate by ETag."""

    content_type: str
    body: bytes = attrs.field(repr=False)
    etag: str = attrs.field(init=False)

    def __attrs_post_init__(self) -> None:
        object.__setattr__(self, "etag", f'"{hashlib.sha256(self.body).hexdigest()[:20]}"')

    def answer(self, request: HttpRequest) -> HttpResponse:
        """Return the file, or status 304 if the client's copy is current."""
        headers = (("ETag", self.etag), ("Cache-Control", "no-cache"))
        known = (request.header(b"if-none-match") or b"").decode("latin-1")
        if self.etag in (tag.strip().removeprefix("W/") for tag in known.split(",")):
            return HttpResponse(304, self.content_type, b"", headers)
        return HttpResponse(200, self.content_type, self.body, headers)


@final
@attrs.frozen
class WebSocketUpgrade:
    """An accepted WebSocket upgrade: the response headers and the handler."""

    headers: list[tuple[str, str]]
    run: HttpConversation


def _names(hosts: Collection[str]) -> Collection[str]:
    """Lowercase host names. A single string is one name, so that `in` never matches a substring."""
    return frozenset(name.lower() for name in ((hosts,) if isinstance(hosts, str) else hosts))


@final
@attrs.frozen(kw_only=True)
class HttpSite:
    """The routes of a web application.

    `files` and `views` serve GET and HEAD. `actions` serve POST and require the admin token and an `application/json`
    body. `talks` are WebSocket handlers for `subprotocol`.

    A WebSocket is closed if its client sends a message of more than 65,536 characters, more than 1,000 consecutive
    empty fragments, or more than 10,000 pings and pongs in 10 seconds.

    To prevent DNS rebinding, the `Host` header must be an IP address, `localhost` or a name in `hosts`; other requests
    get status 421. Cross-origin requests get status 403, except those for files.
    """

    files: Mapping[str, HttpFile] = attrs.field(factory=dict[str, HttpFile])
    views: Mapping[str, HttpView] = attrs.field(factory=dict[str, HttpView])
    actions: Mapping[str, HttpView] = attrs.field(factory=dict[str, HttpView])
    talks: Mapping[str, HttpConversation] = attrs.field(factory=dict[str, HttpConversation])
    subprotocol: str = ""
    hosts: Collection[str] = attrs.field(default=(), converter=_names)
    permits_: Callable[[HttpRequest], bool] = attrs.field(default=lambda request: False, repr=False)
    """Whether a request may run its action without the admin token, because of a login."""

    def has(self, path: str) -> bool:
        """Return whether the site has a route for `path`."""
        return any(path in paths for paths in (self.files, self.views, self.actions, self.talks))

    async def answer(self, request: HttpRequest, token: AdminToken | None) -> HttpResponse | WebSocketUpgrade:
        """Return the response or the accepted WebSocket upgrade. Raises only `Cancelled`."""
        status = self._refused(request)
        if status == 421:
            name = printable(_name_of(_header(request, b"host")), 255)
            return _text(421, f"Unknown Host header '{name}'. Send an IP address, or add the name to {HOSTS_SETTING}.")
        if status is not None:
            return error_response(status)
        talk = self.talks.get(request.path)
        if talk is not None:
            return self._upgrade(request, talk)
        answer = await self._answer(request, token)
        return attrs.evolve(answer, headers=(*answer.headers, *SECURITY_HEADERS))

    def _upgrade(self, request: HttpRequest, talk: HttpConversation) -> HttpResponse | WebSocketUpgrade:
        headers = Headers(request.headers)
        try:
            check_upgrade(request.method, headers)
        except BadRequestError:
            return error_response(400)
        if not proposes(headers, self.subprotocol):
            return error_response(400)
        return WebSocketUpgrade([*accept_headers(headers, self.subprotocol).items()], talk)

    def _is_known(self, host: str) -> bool:
        name = _name_of(host)
        return name == "localhost" or name in self.hosts or is_ip_address(without_brackets(name))

    def _refused(self, request: HttpRequest) -> int | None:
        if not self._is_known(host := _header(request, b"host")):
            return 421
        origin = request.header(b"origin")
        # A proxy may have replaced the Host header, so it can differ from the browser's origin. Files are public.
        is_exempt = request.path in self.files or request.header(b"sec-fetch-site") == b"same-origin"
        if origin is not None and not is_exempt:
            asked_by = origin.decode("latin-1").lower().partition("://")[2]
            stated = (_header(request, name) or host for name in (b"x-forwarded-host", b"tenure-host"))
            if asked_by not in (host, *stated) and _name_of(asked_by) not in self.hosts:
                return 403
        return None

    def _is_same_origin(self, request: HttpRequest) -> bool:
        """Check a request that a cookie may have authorized.

        Unlike `_refused`, this ignores `X-Forwarded-Host`, which any website can set if the application allows CORS.
        The dashboard states its own address in `Tenure-Host`, for a proxy that replaces `Host`. Other sites cannot,
        because this server refuses CORS preflight requests. With DNS rebinding they can, but their name is unknown.
        """
        if (site := request.header(b"sec-fetch-site")) is not None:
            return site == b"same-origin"
        if (origin := request.header(b"origin")) is None:  # Browsers send it with every POST.
            return True
        asked_by = origin.decode("latin-1").lower().partition("://")[2]
        is_stated = asked_by == _header(request, b"tenure-host") and self._is_known(asked_by)
        return is_stated or asked_by == _header(request, b"host") or asked_by in self.hosts

    async def _answer(self, request: HttpRequest, token: AdminToken | None) -> HttpResponse:
        path, reads = request.path, request.method in ("GET", "HEAD")
        if path in self.files and reads:
            return self.files[path].answer(request)
        if path in self.views and reads:
            return await _call_handler(self.views[path], request)
        if path not in self.actions or request.method != "POST":
            return error_response(405, (("Allow", "POST" if path in self.actions else "GET, HEAD"),))
        if token is None or not token.is_in(request):
            if not self.permits_(request):
                return error_response(403) if token is None else error_response(401, (("WWW-Authenticate", "Bearer"),))
            if not self._is_same_origin(request):
                advice = f"use HTTPS, forward the Host header, or add the origin's name and port to {HOSTS_SETTING}"
                return _text(403, f"Cross-origin request. Behind a proxy, {advice}.")
        # CSRF protection: an HTML form cannot send this content type.
        if (request.header(b"content-type") or b"").partition(b";")[0].strip().lower() != b"application/json":
            return error_response(415)
        return await _call_handler(self.actions[path], request)


async def _call_handler(view: HttpView, request: HttpRequest) -> HttpResponse:
    try:
        with trio.move_on_after(VIEW_TIMEOUT):
            return await view(request)
    except Exception as error:
        report_caught(error, f"the HTTP handler for {request.path}")
        _log.exception("HTTP handler for %s failed", request.path)
        return error_response(500)
    return error_response(503)


def _text(status: int, line: str) -> HttpResponse:
    return HttpResponse(status, "text/plain; charset=utf-8", f"{line}\n".encode())


def _header(request: HttpRequest, name: bytes) -> str:
    return (request.header(name) or b"").decode("latin-1").strip().lower()


def _name_of(host: str) -> str:
    """Return `host` without its port."""
    name, colon, port = host.rpartition(":")
    return name if colon and port.isdigit() else host
