"""The actor that serves the live page."""

from __future__ import annotations

from typing import TYPE_CHECKING, ClassVar, final

import trio

from actors._core._actor import Actor
from actors._core._handlers import handles
from actors._core._message import Request
from actors._core._shutdown_order import wait_for_other_actors
from transport import HttpSettings, HttpSite, HttpSurface, SocketClosed
from transport._http._probes import Probes

from ._api import JsonApi
from ._panels import PageSources, Panels
from ._sampler import Sampler
from ._settings import PageSettings
from ._static_files import page_files
from ._view import View
from ._viewer_session import SUBPROTOCOL, ViewerSession

if TYPE_CHECKING:
    from collections.abc import Mapping

    from actors._core._cell import Cell
    from transport import HttpPage, HttpSocket

REQUEST_BYTES = 32768
"""Browsers send along whatever cookies others on `localhost` have set."""


@final
class GetAddress(Request[tuple[str, int]]):
    """Answered with the host and the port where the page is."""

    shield: ClassVar[bool] = True


class LivePage(Actor[GetAddress]):
    """Serves a web page on which people see what the actors of its system do.

    `Child(LivePage, PageSettings(port=8080), name="page")`. Ready when it listens. `pages` are answered on the same
    port, such as `{"/metrics": metrics.page}`. Its start fails with `transport.HttpSettingsInvalid`, `ListenFailed`
    or `AdminTokenRefused`.

    While nobody looks it counts the actors every five seconds, and does nothing else. What one viewer sees costs about
    the same however many actors there are.

    Told to end, it goes on while somebody looks and other actors are ending, so that people see what a shutdown waits
    for; not if it has siblings, which its supervisor would tell later then.
    """

    outlasts_: ClassVar[int] = 3

    def __init__(
        self,
        settings: PageSettings | None = None,
        sources: PageSources | None = None,
        pages: Mapping[str, HttpPage] | None = None,
    ) -> None:
        self._settings = PageSettings() if settings is None else settings
        self._sources = PageSources() if sources is None else sources
        self._pages = pages

    async def started(self) -> None:
        settings = self._settings
        self._sampler = Sampler(self.context.system)
        self._parts = Panels(self._sources)
        answers = JsonApi(self.context.system, self._sampler.index)
        site = HttpSite(
            files=page_files(),
            views={"/tree.json": answers.tree, "/actor.json": answers.actor},
            actions={"/actor/stop": answers.stop, "/actor/restart": answers.restart},
            talks={"/live": self._talk},
            subprotocol=SUBPROTOCOL,
            hosts=settings.hosts,
        )
        service = self._sources.service
        probes = None if service is None else Probes(service)
        surface = self._surface = HttpSurface(
            HttpSettings(host=settings.host, port=settings.port, request_bytes=REQUEST_BYTES),
            pages={**(self._pages or {}), **({} if probes is None else probes.pages)},
            actions=None if probes is None else probes.actions,
            site=site,
            admin_token_file=settings.admin_token_file,
            name=self.context.path,
        )
        await surface.bind()
        self.context.start_service(self._serve, self.context.service.stopping, name="server")

    async def _serve(self, stopping: trio.Event) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._sampler.run)
            nursery.start_soon(self._parts.run)
            nursery.start_soon(self._close_after, stopping)
            await self._surface.serve()
            nursery.cancel_scope.cancel()

    async def _close_after(self, stopping: trio.Event) -> None:
        await stopping.wait()
        if self.context.stopping and _holds_up_nobody(self.context.cell_):
            system = self.context.system
            await wait_for_other_actors(system, lambda: self._sampler.viewers > 0, lambda: system.deadline.work, rank=3)
        self._surface.close()

    @handles(GetAddress)
    def get_address(self, msg: GetAddress) -> tuple[str, int]:
        """See `GetAddress`."""
        assert self._surface.address is not None
        return self._surface.address

    async def _talk(self, socket: HttpSocket) -> None:
        viewers = self._sampler.viewers
        if viewers >= self._settings.viewers:
            raise SocketClosed(1013, f"{viewers} others look at this page already")
        view = View(self._sampler, self._parts, can_order=self._settings.admin_token_file is not None)
        await ViewerSession(self._sampler, view, socket).run()


def _holds_up_nobody(cell: Cell) -> bool:
    """Whether no supervisor waits for the end of this actor before it tells others to end."""
    above: Cell | None = cell
    while above is not None:
        if above.supervisor is not None and len(above.supervisor.children) > 1:
            return False
        above = above.node.cell
    return True
