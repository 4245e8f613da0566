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
    """A bridge that passes handle releases from any thread or finalizer to Trio, without I/O."""

    __slots__ = ("_collect", "_registry", "_token")

    def __init__(self, registry: Registry, collect: Callable[[], None]) -> None:
        self._registry = registry
        self._collect = collect
        self._token: trio.lowlevel.TrioToken | None = None

    def attach(self) -> None:
        """Bind to the current Trio run."""
        self._token = trio.lowlevel.current_trio_token()

    def put(self, contribution: Contribution) -> None:
        """Release a handle and schedule its removal in the Trio thread."""
        self._registry.release(contribution)
        if self._token is not None:
            try:
                self._token.run_sync_soon(self._collect, idempotent=True)
            except trio.RunFinishedError:
                pass  # The run is over, so renewals have already stopped.
