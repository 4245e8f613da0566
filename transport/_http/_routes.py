"""Route requests by path and method, and authenticate POST requests."""

from collections.abc import Callable, Mapping
from typing import Final, final

from lifecycle._util._error_observers import report_caught
from lifecycle._util._logs import get_logger

from ._request import HttpRequest, HttpResponse, error_response
lazy from ._admin_token import AdminToken

HttpPage = Callable[[], tuple[int, str, bytes]]
"""A synchronous HTTP handler that returns the status, content type and body.

It must not block. An exception is logged and produces status 500.
"""

_READS: Final = ("GET", "HEAD", "OPTIONS")
"""HAProxy's health check sends OPTIONS by default, so that must have the status of GET."""

_log = get_logger("tenure.transport")


@final
class HttpRoutes:
    """A routing table of handlers for GET, HEAD and OPTIONS, and of actions, which handle POST."""

    def __init__(self, handlers: Mapping[str, HttpPage], actions: Mapping[str, HttpPage]) -> None:
        self._handlers = dict(handlers)
        self._actions = dict(actions)

    def has(self, path: str) -> bool:
        """Return whether there is a handler or an action for `path`."""
        return path in self._handlers or path in self._actions

    async def answer(self, request: HttpRequest, token: AdminToken | None) -> HttpResponse:
        """Return the response. Raises only `Cancelled`. Without a token, every POST is rejected."""
        handler, action = self._handlers.get(request.path), self._actions.get(request.path)
        if handler is None and action is None:
            return error_response(404)
        if handler is not None and request.method in _READS:
            return await self._call_handler(handler, request)
        if action is None or request.method != "POST":
            allowed = [*(_READS if handler is not None else ()), *(("POST",) if action is not None else ())]
            return error_response(405, (("Allow", ", ".join(allowed)),))
        if token is None:
            return error_response(403)
        if not token.is_in(request):
            return error_response(401, (("WWW-Authenticate", "Bearer"),))
        return await self._call_handler(action, request)

    @staticmethod
    async def _call_handler(handler: HttpPage, request: HttpRequest) -> HttpResponse:
        path, accept = request.path, (request.header(b"accept") or b"").decode("latin-1")
        try:
            # A handler with a large response, such as the metrics, can let other tasks run while it renders.
            render = getattr(handler, "render_async_", None)
            status, content_type, body = handler() if render is None else await render(accept)
            return HttpResponse(status, content_type, body)
        except Exception as error:
            report_caught(error, f"the HTTP handler for {path}")
            _log.exception("HTTP handler for %s failed", path)
            return error_response(500)
