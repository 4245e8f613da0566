"""The probes, metrics and dashboard as an ASGI application."""

from __future__ import annotations

from inspect import isawaitable
from typing import TYPE_CHECKING, ClassVar, Final, cast, final

import attrs
import trio

from actors._supervision._child import Child
from actors._supervision._policy import one_for_one
from actors.page import LivePage, PageSettings, PageSources
from lifecycle import ServiceLifecycle
from lifecycle._util._environment import PerProcess
from lifecycle._util._logs import get_logger
from transport import HttpRequest, HttpResponse, HttpServer

from ._asgi import AsgiSocket, read_body, request_of, respond
from ._to_asyncio import call_asyncio
from ._to_trio import call

if TYPE_CHECKING:
    import os
    from collections.abc import Awaitable, Callable, Collection, Mapping

    from actors._core._system import System
    from transport import HttpPage, HttpSocket

    from ._asgi import Message, Receive, Send

_DATA_ROUTES: Final = ("/tree.json", "/actor.json", "/live.json", "/jobs/failed.json", "/jobs/retry", "/jobs/discard")
"""The routes that consult `authorize`. Probes and metrics must work while the application's login does not."""

_log = get_logger("tenure.page")


@final
class AdminApp:
    """An ASGI application that serves the dashboard, `/metrics`, `/livez`, `/readyz` and `/drainz`.

    Mount it with `app.mount("/admin", admin)` and call `start` during the lifespan. Without a running system, every
    request gets status 503. The `Host` and `Origin` checks are those of `actors.page.LivePage`.

    Entity keys, job arguments, error texts, stacks and lease labels read `[redacted]` unless the request carries the
    admin token or `authorize` accepts it. Actor, class and job names, counters, probes and metrics are open to every
    client.

    Args:
        admin_token_file: A file with the bearer token that reveals everything and permits the POST routes.
        authorize: A `def` or `async def` function that receives the ASGI scope of a request for dashboard data, and
            returns True to reveal everything and to permit retrying and discarding failed jobs. It never permits the
            other POST routes. It runs on the server's event loop, after the application's middleware, about once a
            second per viewer, and must not block. An exception is logged and counts as False. For local development,
            pass `lambda scope: True`.
        hosts: Allowed `Host` header names, in addition to `localhost` and IP addresses.
        viewers: Maximum concurrent viewers, counted separately for authorized and other clients.

    Raises `TypeError` if `authorize` is not callable.
    """

    def __init__(
        self,
        *,
        admin_token_file: str | os.PathLike[str] | None = None,
        authorize: Callable[[Message], bool | Awaitable[bool]] | None = None,
        hosts: Collection[str] = (),
        viewers: int = 16,
    ) -> None:
        if authorize is not None and not callable(authorize):
            raise TypeError(f"authorize must be a function that takes the ASGI scope (got {authorize!r})")
        self._authorize = authorize
        self._settings = PageSettings(admin_token_file=admin_token_file, hosts=hosts, viewers=viewers)
        self._attached: PerProcess[tuple[System, HttpServer]] = PerProcess()

    def default_token_file_(self, path: str | None) -> None:
        """Use this admin token file unless the constructor got one."""
        if self._settings.admin_token_file is None:
            self._settings = attrs.evolve(self._settings, admin_token_file=path)

    async def start(
        self, system: System, sources: PageSources | None = None, pages: Mapping[str, HttpPage] | None = None
    ) -> ServiceLifecycle:
        """Serve `system` until it stops, and return the service behind the probes. Works on asyncio and on Trio.

        `sources` and `pages` are as for `LivePage`. Unless `sources` has a service, one is started and marked ready.
        `/metrics` requires the `metrics` extra, and covers the components that start after this call, so call it first.

        Raises `StartFailed` if the token file is invalid, and `RuntimeError` if a system is being served already.
        """
        if self._surface() is not None:
            raise RuntimeError("This AdminApp is already serving a running system")
        return await call(self._start(system, sources or PageSources(), pages or {}))

    async def _start(self, system: System, sources: PageSources, pages: Mapping[str, HttpPage]) -> ServiceLifecycle:
        def attach(surface: HttpServer) -> None:
            self._attached.set((system, surface))

        service = sources.service
        if service is None:
            service = ServiceLifecycle()
            await service.start(system.service)
            service.mark_ready()
        sources = attrs.evolve(sources, service=service)
        if "/metrics" not in pages:
            pages = {**sources.metrics_routes_(system), **pages}
        page = Child(MountedPage, attach, self._settings, sources, pages, name="admin-app")
        await system.supervise(one_for_one(), page)
        return service

    def _surface(self) -> HttpServer | None:
        if (attached := self._attached.get()) is None:
            return None
        system, surface = attached
        return surface if system.report is None else None

    async def __call__(self, scope: Message, receive: Receive, send: Send) -> None:
        """Serve one HTTP or WebSocket connection. Raises `ValueError` for other scope types, as ASGI specifies."""
        if scope["type"] == "websocket":
            await receive()  # websocket.connect
        elif scope["type"] != "http":
            raise ValueError(f"Unsupported ASGI scope type {scope['type']!r}")
        surface = self._surface()
        if surface is None:
            await respond(scope, send, HttpServer.error_(503))
            return
        request = request_of(scope)
        if surface.has_token_(request) or (request.path in _DATA_ROUTES and await self._accepts(scope)):
            request = _AuthorizedRequest(*attrs.astuple(request, recurse=False))
        if trio.lowlevel.in_trio_task():
            await _serve(surface, request, scope, receive, send)
        else:
            await call(
                _serve(surface, request, scope, lambda: call_asyncio(receive()), lambda each: call_asyncio(send(each)))
            )

    async def _accepts(self, scope: Message) -> bool:
        if self._authorize is None or scope["type"] != "http":
            return False
        try:
            result = self._authorize(scope)
            verdict: object = await result if isawaitable(result) else result
            # An anonymous user object and a 401 response are truthy too.
            if verdict and verdict is not True:
                raise TypeError(f"authorize must return True or False (got {type(verdict).__qualname__})")
        except Exception:
            _log.exception("The authorize callback of AdminApp failed, so the request is not authorized")
            return False
        return verdict is True


class _AuthorizedRequest(HttpRequest):
    """A request whose client may see application data."""

    __slots__ = ()


async def _serve(surface: HttpServer, request: HttpRequest, scope: Message, receive: Receive, send: Send) -> None:
    body = await read_body(receive, surface.settings_) if scope["type"] == "http" else b""
    answer = surface.error_(body) if isinstance(body, int) else await surface.answer_(attrs.evolve(request, body=body))
    if isinstance(answer, HttpResponse):
        await respond(scope, send, answer)
    elif scope["type"] == "http":  # an upgrade request to a server without WebSocket support
        await respond(scope, send, surface.error_(501))
    else:
        await send({"type": "websocket.accept", "subprotocol": dict(answer.headers)["Sec-WebSocket-Protocol"]})
        socket = AsgiSocket(receive, send, surface.settings_.write_timeout)
        await surface.run_websocket_(answer, cast("HttpSocket", socket))


@final
class MountedPage(LivePage):
    """The dashboard actor without a listening socket. Each incarnation passes its routes to `attach`."""

    mounted_: ClassVar[bool] = True

    def __init__(
        self,
        attach: Callable[[HttpServer], None],
        settings: PageSettings,
        sources: PageSources,
        pages: Mapping[str, HttpPage],
    ) -> None:
        super().__init__(settings, sources, pages)
        self._attach = attach

    def _is_authorized(self, request: HttpRequest) -> bool:
        return isinstance(request, _AuthorizedRequest)

    async def _open(self, surface: HttpServer) -> None:
        await surface.read_token_()
        self._attach(surface)

    async def _serve_http(self, stopping: trio.Event, nursery: trio.Nursery) -> None:
        try:
            await self._close_after(stopping)
        finally:
            self._surface.close()
