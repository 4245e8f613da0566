"""How handles that are released or collected, in any thread and at any moment, come to the registry."""

from __future__ import annotations

from typing import TYPE_CHECKING, final

import trio

if TYPE_CHECKING:
    from collections.abc import Callable

    from ._registry import Registry
    from ._registry_entry import Contribution


@final
class Releases:
    """Marks what is released, and lets the Trio program look at it soon. It does no I/O and takes no lock."""

    __slots__ = ("_collect", "_registry", "_token")

    def __init__(self, registry: Registry, collect: Callable[[], None]) -> None:
        self._registry = registry
        self._collect = collect
        self._token: trio.lowlevel.TrioToken | None = None

    def attach(self) -> None:
        """Remember the Trio program that the manager is used in."""
        self._token = trio.lowlevel.current_trio_token()

    def put(self, contribution: Contribution) -> None:
        """A handle has ended."""
        self._registry.release(contribution)
        if self._token is not None:
            try:
                self._token.run_sync_soon(self._collect, idempotent=True)
            except trio.RunFinishedError:
                pass  # nobody is left who would renew it
