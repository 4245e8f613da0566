"""Open an app's store, and choose the engine of its jobs: the job table, or on etcd channels.

An app on the job table imports nothing of `actors.mq`, unless its store also has channels in the app's cluster. Their
jobs are from etcd or from an older release, and move into the table; see `etcd/_import`.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager
from typing import NamedTuple

from actors._jobs.table._open import can_have_job_table
from actors._model.core._internals import core_of
from actors._model.core._open_system import open_system
from actors._model.stopping._infrastructure import outlasting_actors
from actors._store_context import StoreContext, running_context
from leases import open_store
lazy from actors import System
lazy from actors._model.core._sigterm import ignore_at_sigterm

lazy from .etcd._engine import ChannelEngine, open_engine


class AppStore(NamedTuple):
    """An app's open store. `channel_engine` is None if its jobs are rows of the job table."""

    context: StoreContext
    channel_engine: ChannelEngine | None


@asynccontextmanager
async def open_app_store(url: str, app: str, system: System | None = None) -> AsyncGenerator[AppStore]:
    """Open a store during a block, with its actors in `system` or in a private one. Raises store errors."""
    async with AsyncExitStack() as stack:
        after_block = stack.enter_context(ExitStack())  # It exits last, so it also covers the closing of the store.
        store = await stack.enter_async_context(open_store(url))
        host = system or await stack.enter_async_context(open_system(name=f"{app} store"))
        if system is None:
            ignore_at_sigterm(core_of(host))  # It holds no accepted work.
        if can_have_job_table(store):
            yield AppStore(await stack.enter_async_context(running_context(store, host, app)), None)
        else:
            engine = await stack.enter_async_context(open_engine(store, host, app))
            yield AppStore(engine.stores, engine)
        if system is not None:
            after_block.enter_context(outlasting_actors(core_of(system)))
