"""`PerKey`, the public interface."""

from collections.abc import AsyncIterator, Hashable
from contextlib import AbstractAsyncContextManager
from datetime import timedelta
from functools import partial
from math import inf
from typing import Any, final

import trio

from actors._errors import ActorStopped, MailboxFull
from actors._model.core._start import start_cell
from lifecycle._util._durations import to_seconds
lazy from actors._model.core._calls._stream import Stream
lazy from actors._model.core._message import Asked
lazy from actors._model.core._namespace import ChildNamespace
lazy from actors._model.core._ref import AnyRef, Ref

from ._parent import Keys
from ._settings import KeySettings
from ._table import KeyTable

# `System.per_key` imports only this module, which a server loads before it can run out of file descriptors.
__all__ = ["KeySettings", "PerKey", "start_keys"]


@final
class PerKey[K: Hashable, M]:
    """An actor for each key, created by `System.per_key`. The first message for a key starts its actor.

    Keys compare as in a `dict`, so `1` and `"1"` differ. A sender's messages for one key arrive in order. Those that
    are sent while the key's actor starts, restarts or stops wait in a mailbox. A key never has two actors at a time, so
    `started` can load what `stopping` has saved.

    A call for a new key raises `MailboxFull` if there are `max_keys` already. In a shutdown, the keys stay open
    for the backlogs of other actors, also for new keys, and then all stop together.

    From asyncio code, write `await aio.call(keys.ask(key, msg))`.

    Example::

        async def collect(inbox: Inbox[int], user: str, seen: list[tuple[str, int]]) -> None:
            async for number in inbox:
                seen.append((user, number))

        seen: list[tuple[str, int]] = []
        users = await system.per_key(collect, seen, idle_timeout=60)
        users.tell("ada", 1)
        await system.wait_idle()
        assert seen == [("ada", 1)] and users.keys == ("ada",)
    """

    def __init__(self, table: KeyTable) -> None:
        self.ref: AnyRef = table.parent_ref
        """The ref of the actors' parent, for `needs=`, or for watching or stopping them all."""
        self._table = table

    def recipients_(self) -> tuple[Ref[Any], ...]:
        """Return the actors that a holder of this object can reach, for the order of a shutdown."""
        return (self.ref,)

    def __repr__(self) -> str:
        return f"<PerKey {self.ref.path}, {len(self._table.latest)} keys>"

    def __contains__(self, key: K, /) -> bool:
        return key in self._table.latest

    @property
    def keys(self) -> tuple[K, ...]:
        """The keys that have an actor, even if it is starting or stopping, oldest first."""
        return tuple(self._table.latest)

    def tell(self, key: K, msg: M, /) -> None:
        """Send `msg` to the actor of `key` without waiting. See `Ref.tell`."""
        self._table.recipient(key, msg).tell(msg)

    async def send(self, key: K, msg: M, /) -> None:
        """Send `msg` to the actor of `key`, and wait if its mailbox is full. See `Ref.send`.

        It also lets other tasks run once in 64 calls, because a loop over many keys may never fill a mailbox.
        """
        table = self._table
        try:
            ref = table.recipient(key, msg)
        except MailboxFull:  # A retry needs a key to expire first.
            await table.slice.charge_request()  # noqa: ASYNC120 (shielded)
            raise
        while True:
            try:
                await ref.send(msg)
                return await table.slice.charge_request()
            except ActorStopped as error:
                if (successor := table.next_recipient(key, msg, ref, error)) is None:
                    raise
            ref = successor

    async def ask[R](self, key: K, msg: Asked[M, R], /, *, timeout: float | timedelta | None = None) -> R:  # noqa: ASYNC109
        """Send a request to the actor of `key`, and return the reply. See `Ref.ask`.

        `timeout` includes the wait for the actor's start. If the actor exceeds its restart limit meanwhile, this raises
        `ActorStopped` with the cause.
        """
        table, left = self._table, timeout
        try:
            ref = table.recipient(key, msg, True)
        except MailboxFull:  # as in `send`
            await table.slice.charge_request()  # noqa: ASYNC120 (shielded)
            raise
        began, was_passed_on = 0.0 if timeout is None else table.clock(), False
        while True:
            try:
                return await ref.ask(msg, timeout=left)
            except ActorStopped as error:
                would_loop = was_passed_on and error.pass_on_ == "once"
                if would_loop or (successor := table.next_recipient(key, msg, ref, error)) is None:
                    raise
                was_passed_on |= error.pass_on_ != "never"
            ref = successor
            if timeout is not None:
                left = max(0.0, began + to_seconds(timeout) - table.clock())

    def stream[T](self, key: K, msg: Asked[M, AsyncIterator[T]], /) -> AbstractAsyncContextManager[AsyncIterator[T]]:
        """Read a stream from the actor of `key`, which does not expire meanwhile. See `Ref.stream`."""
        table = self._table

        async def choose() -> Ref[M]:
            return table.recipient(key, msg)

        return Stream[T](msg, choose, partial(table.next_recipient, key, msg))

    def start_soon(self, key: K, /) -> Ref[M]:
        """Start the actor of `key` unless it has one, without waiting. Like a message, this postpones its expiry.

        Without an `idle_timeout`, the key becomes a *poller*, which by default has no restart limit.

        The result is the ref of that one actor, for `watch` or a topic. Messages to it do not postpone the expiry.
        After that, its `tell` acts like `PerKey.tell`, and its `send` and `ask` raise `ActorStopped`.

        Raises `MailboxFull` at `max_keys`, and `ActorStopped` once the keys stop.
        """
        table = self._table
        ref = table.recipient(key, None)
        if ref is table.parent_ref:
            raise table.parent.stopped_error("refused")
        actor = table.latest[key]
        actor.is_poller, actor.has_shared_ref = table.settings.idle_timeout == inf, True
        return ref

    async def drain(self, key: K, /) -> None:
        """Stop the actor of `key`, if any, after its queued messages. Later ones start another. See `Ref.drain`."""
        actor = self._table.latest.get(key)
        if actor is None:
            await trio.lowlevel.checkpoint()
        else:
            await actor.ref.drain()

    async def stop(self, key: K, /) -> None:
        """Like `drain`, but discard the queued messages. See `Ref.stop`."""
        actor = self._table.latest.get(key)
        if actor is None:
            await trio.lowlevel.checkpoint()
        else:
            actor.stop_predecessors()
            await actor.ref.stop()


def start_keys(
    namespace: ChildNamespace, settings: KeySettings, name: str | None, needs: tuple[AnyRef, ...]
) -> PerKey[Any, Any]:
    """Start the parent of the keys, which is ready at once. See `System.per_key`."""
    parent = start_cell(namespace, Keys, (settings.args,), name, needs=needs, stem=f"{settings.body_name}-keys")
    return PerKey(KeyTable(parent, settings))
