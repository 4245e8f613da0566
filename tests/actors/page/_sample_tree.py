"""An actor tree builder and a simulated browser for dashboard tests."""

from typing import Any

import msgspec

from actors import System
from actors.page import PageSources
from actors.page._panels import Panels
from actors.page._presenter import Presenter
from actors.page._sampler import TreeSampler
from actors.page._view import ViewerState, ViewRequest

from .._systems import Doer
from .._trees import spawns


async def spawn_tree(system: System, *families: int) -> None:
    """Spawn parents `/a`, `/b`, ... with the given numbers of children, named `0`, `1`, ..."""
    for name, children in zip("abcdefgh", families, strict=False):
        parent = await system.spawn(Doer, name=name)
        for number in range(children):
            await parent.ask(spawns(Doer, name=f"{number}"))


class Screen:
    """A browser's table state, rebuilt from update messages."""

    def __init__(self, system: System, sources: PageSources | None = None, **options: Any) -> None:
        self.sampler = TreeSampler(system)
        self.panels = Panels(system, sources or PageSources())
        system.service.group.spawn_cancellable(self.panels.run)
        self.view = ViewerState(self.sampler, self.panels, Presenter(system), **options)
        self.lines: list[dict[str, Any]] = []
        self.total = 0
        self.first = 0
        self.last: dict[str, Any] = {}

    async def sample(self, **request: Any) -> dict[str, Any]:
        """Sample the system and apply the next update."""
        await self.sampler.sample()
        return await self.update(**request)

    async def update(self, **request: Any) -> dict[str, Any]:
        """Change the view request and apply the next update."""
        if request:
            self.view.set_request(msgspec.structs.replace(self.view.request, **request))
        message: dict[str, Any] = msgspec.json.decode(msgspec.json.encode(await self.view.update()))
        self.last = message
        if "lines" in message:
            self.first, self.lines = message["first"], message["lines"]
        for number, change in message.get("changes", {}).items():
            self.lines[int(number)] |= change
        self.total = message.get("total", self.total)
        return message

    @property
    def paths(self) -> list[str]:
        """The actor paths of the rows."""
        return [line["path"] for line in self.lines]


__all__ = ["Screen", "ViewRequest", "spawn_tree"]
