"""The actor that watches one topic for all subscribers of a process.

Invariants:
- A subscriber gets an unbroken run of its key's messages. Whatever could break it ends the subscription instead: the
  loss of the watch, which may hide a failover, and a full buffer.
- Nothing here waits until a subscriber has read a message.

Design: New subscribers are admitted in groups. For each group, the feed reads the messages that are still in the
outbox, and then the store's revision. A message that committed before the group's calls is among the first or was
written by the second, so the group skips exactly those. The watch ends with the first batch that finds no subscriber.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple, Never, final

import trio

from actors._errors import SystemStopped
from actors._model.core._inbox import Inbox, refuse_until_stopped
from actors._model.core._internals import core_of
from actors._store_retry import CallRetry
from actors.entities._for_app import decode_text
from leases import Change, Changed, KeyValue, LeasesError
from lifecycle._util._background import running
lazy from actors._jobs.client._route import RunningApp
lazy from actors._jobs.registry._definition import Registry
lazy from actors._model.core._cell import Cell
lazy from leases import WatchStream

from ._topic_relay import batch_key, decode_batch
lazy from ._topic import Subscriber

MAX_BEHIND: Final = 1000
MAX_UNSENT: Final = 1000
"""If the outbox holds more messages than this, a new subscriber also gets the rest, although they are older."""
JOIN_TIMEOUT: Final = 30.0
ADMISSION_PAUSE: Final = 0.005
"""Seconds between two groups, so that a steady stream of new subscribers cannot keep messages from the others."""
SHUTDOWN_GRACE: Final = 2.0
"""Seconds for which an actor can subscribe while the system around the app shuts down. A message takes up to one."""

BURST: Final = 100
BURST_PASSES: Final = 8
"""While even the fastest subscriber of a key is `BURST` messages behind, the event loop makes this many passes after
each of them. The messages of one large turn would otherwise overflow every buffer before a reader could run."""


class _Start(NamedTuple):
    """The messages that a subscriber skips: those up to a revision, and those with these ids."""

    revision: int
    unsent: frozenset[bytes]


@final
class TopicFeed:
    """An actor body. Call its methods in the app's thread."""

    def __init__(self, name: str, app: RunningApp, registry: Registry) -> None:
        self._name = name
        self._app = app
        self._outbox = registry.topic_outbox
        self._other_topics = [each.encode() for each in registry.topics if each != name]
        self._context = app.queues.stores
        self._subscribers: dict[bytes, dict[Subscriber, _Start]] = {}
        self._joining: dict[Subscriber, trio.Event] = {}
        self._interrupt = trio.CancelScope()
        """Cancelled when a subscriber is waiting to be admitted."""
        self._problem = "the store does not respond"
        self._nursery: trio.Nursery | None = None
        self._limits: dict[Subscriber, trio.CancelScope] = {}
        """The scope of each subscriber's `_end_in_shutdown`."""

    async def join(self, subscriber: Subscriber, actor: Cell | None) -> None:
        """Return once `subscriber` will get every later message. Call `leave` afterward, also after an error."""
        system = self._app.system
        if not system.stopping.is_set():
            self._joining[subscriber] = admitted = trio.Event()
            self._interrupt.cancel()
            with trio.move_on_after(JOIN_TIMEOUT):
                await admitted.wait()
            if not admitted.is_set():
                raise trio.TooSlowError(f"Cannot subscribe to {self._name} within {JOIN_TIMEOUT:g} s: {self._problem}")
        if system.stopping.is_set():
            raise SystemStopped(system.name)
        if actor is not None and self._nursery is not None and core_of(system).nesting_.is_inside(actor.system):
            self._limits[subscriber] = scope = trio.CancelScope()
            self._nursery.start_soon(self._end_in_shutdown, subscriber, actor, scope)

    async def _end_in_shutdown(self, subscriber: Subscriber, actor: Cell, scope: trio.CancelScope) -> None:
        """The app stops after `actor`, so each would wait for the other.

        Refusing its next subscription would crash it, and an unsupervised actor's crash kills every backlog.
        """
        with scope:
            await actor.system.stopping.wait()
            await trio.sleep(min(SHUTDOWN_GRACE, actor.system.within_ / 4))
            subscriber.end()
            self.leave(subscriber)

    def leave(self, subscriber: Subscriber) -> None:
        if (scope := self._limits.pop(subscriber, None)) is not None:
            scope.cancel()
        self._joining.pop(subscriber, None)
        if (group := self._subscribers.get(subscriber.key)) is not None:
            group.pop(subscriber, None)
            if not group:
                del self._subscribers[subscriber.key]

    def warn_unreadable(self, error: Exception) -> None:
        text = "Ending a subscription to topic %s, because a message does not match this version's type: %s"
        self._context.warnings.warning(f"unreadable {self._name}", text, self._name, error)

    async def __call__(self, inbox: Inbox[Never], /) -> None:
        async with running(self._serve_until_shutdown):
            await refuse_until_stopped(inbox)

    async def _serve_until_shutdown(self) -> None:
        """Actors and jobs that subscribe stop before this actor does, so their iterations must end first."""
        try:
            async with trio.open_nursery() as nursery:
                self._nursery = nursery
                nursery.start_soon(self._serve)
                await self._app.system.stopping.wait()
                nursery.cancel_scope.cancel()
        finally:
            self._nursery = None
            for subscriber, admitted in self._joining.items():
                subscriber.end()
                admitted.set()
            self._joining.clear()

    async def _serve(self) -> None:
        store, key = self._context.control, batch_key(self._context.cluster, self._name)
        retry = CallRetry(self._context, f"serve the subscriptions of topic {self._name}")
        while True:
            while not self._joining:
                with trio.CancelScope() as self._interrupt:
                    await trio.sleep_forever()
            try:
                async with store.watch(key, after=(await store.status()).revision) as stream:
                    await self._follow(stream, retry)
            except LeasesError as error:
                self._problem = str(error)
                await retry.wait(error)

    async def _follow(self, stream: WatchStream, retry: CallRetry) -> None:
        try:
            while self._joining or self._subscribers:
                if self._joining:
                    await self._admit()
                    retry.reset()
                for change in await self._receive(stream):
                    if isinstance(change, Changed):
                        await self._distribute(change.item)
        finally:
            self.end_subscriptions()

    def end_subscriptions(self) -> None:
        """End the iterations of the current subscribers, because they would miss a message."""
        for group in self._subscribers.values():
            for subscriber in group:
                subscriber.end()
        self._subscribers.clear()

    async def _receive(self, stream: WatchStream) -> Sequence[Change]:
        """Return the next changes, or none if a subscriber is waiting to be admitted."""
        self._interrupt = trio.CancelScope()
        with trio.move_on_after(ADMISSION_PAUSE) if self._joining else self._interrupt:
            return (await stream.receive()).changes
        return ()

    async def _admit(self) -> None:
        group, entities = [*self._joining], self._app.entities
        unsent = [] if entities is None else await entities.unsent_(self._outbox, self._other_topics, MAX_UNSENT)
        start = _Start((await self._context.control.status()).revision, frozenset(each.id for each in unsent))
        for subscriber in group:
            if (admitted := self._joining.pop(subscriber, None)) is not None:
                self._subscribers.setdefault(subscriber.key, {})[subscriber] = start
                admitted.set()

    async def _distribute(self, item: KeyValue) -> None:
        for id, (key, data) in decode_batch(self._context.control.uid, item):
            group = self._subscribers.get(key, {})
            for subscriber, start in [*group.items()]:
                if item.mod_revision > start.revision and id not in start.unsent:
                    self._offer(subscriber, data)
            if group and all(len(each.messages) >= BURST for each in group):
                for _ in range(BURST_PASSES):
                    await trio.lowlevel.checkpoint()

    def _offer(self, subscriber: Subscriber, data: bytes) -> None:
        if len(subscriber.messages) < MAX_BEHIND:
            subscriber.messages.append(data)
            subscriber.wake()
            return
        subscriber.abort()
        self.leave(subscriber)
        text = "Ending a subscription to %r of topic %s, because it is %d messages behind. It must resynchronize."
        self._context.warnings.warning(f"slow {self._name}", text, decode_text(subscriber.key), self._name, MAX_BEHIND)
