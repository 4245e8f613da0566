"""Typed publish/subscribe."""

from typing import Any, final

import attrs

from actors._model.core._current import current_cell
from actors._model.core._internals import cell_of
from actors._model.core._links import links_of
from actors._model.core._message import Lagged
from actors._model.core._ref import Ref, checked_cell_of
from actors._model.mailbox._envelopes import MessageEnvelope, marked
lazy from actors._model.core._cell import Cell
lazy from actors._model.mailbox._queue import MessageQueue

from ._departures import Departures


@attrs.define(eq=False)
class _Subscriber:
    report_lag: bool = False
    missed: int = 0
    total_missed: int = 0


@final
class Topic[T]:
    """A publish/subscribe topic for messages of type `T`: `prices = Topic[Price]("prices")`.

    Any code with a reference to the topic can publish and subscribe. A subscription ends when its actor stops. Each
    subscriber's mailbox policy applies separately; messages that it does not accept are counted in `missed`.

    Example::

        async def collect(inbox: Inbox[str], seen: list[str]) -> None:
            async for msg in inbox:
                seen.append(msg)

        seen: list[str] = []
        ref = await system.spawn(collect, seen)
        news = Topic[str]("news")
        news.subscribe(ref)
        assert news.publish("hello") == 1
        await ref.drain()
        assert seen == ["hello"]
    """

    def __init__(self, name: str) -> None:
        self.name = name
        self._subscribers: dict[Ref[Any], _Subscriber] = {}
        self._departures = Departures("topic", name)
        self._has_had_keys = False

    def __repr__(self) -> str:
        return f"<Topic {self.name}, {len(self._subscribers)} subscribers>"

    def subscribe(self, ref: Ref[T], /) -> None:
        """Send all future messages to `ref`. Idempotent.

        The subscription survives a restart of the actor.
        """
        self._subscribe(ref)

    def subscribe_lagged(self, ref: Ref[T | Lagged], /) -> None:
        """Subscribe `ref`, and send it `Lagged` before the next message whenever it has missed some.

        Add `Lagged` to the messages that the actor accepts.
        """
        subscriber = self._subscribe(ref)
        if subscriber is not None:
            subscriber.report_lag = True

    def _subscribe(self, ref: Ref[Any]) -> _Subscriber | None:
        if checked_cell_of(ref, "subscribe()").is_leaving:
            return None
        subscriber = self._subscribers.get(ref)
        if subscriber is None:
            subscriber = self._subscribers[ref] = _Subscriber()
            self._has_had_keys |= cell_of(ref).serves_key
            links_of(cell_of(ref)).groups.append(self._forget)
        return subscriber

    def unsubscribe(self, ref: Ref[T], /) -> bool:
        """Unsubscribe `ref`. Return False if it was not subscribed."""
        if ref not in self._subscribers:
            return False
        links_of(cell_of(ref)).groups.remove(self._forget)
        self._forget(ref)
        return True

    def _forget(self, ref: Ref[Any]) -> None:
        self._subscribers.pop(ref, None)
        self._departures.add(ref)

    @property
    def subscribers(self) -> tuple[Ref[T], ...]:
        """The current subscribers, in subscription order."""
        return tuple(self._subscribers)

    def recipients_(self) -> tuple[Ref[Any], ...]:
        """Return the actors that a holder of this object can reach, for the order of a shutdown."""
        return self.subscribers

    def missed(self, ref: Ref[T], /) -> int:
        """Return the total number of messages that the mailbox of `ref` did not accept."""
        subscriber = self._subscribers.get(ref)
        return 0 if subscriber is None else subscriber.total_missed

    def publish(self, msg: T, /) -> int:
        """Send `msg` to every subscriber without blocking, skipping full mailboxes. Return how many accepted it.

        A miss is a dead letter, which fails a batch under `actors.run`. That does not apply to a subscriber that
        expects gaps, because it uses `subscribe_lagged` or a mailbox that drops or rejects messages.
        """
        accepted = 0
        sender = current_cell()
        item: MessageEnvelope = (msg, sender, None)
        if self._has_had_keys:  # The next actor of a key has not subscribed.
            item = marked(item, "pinned")
        self._departures.note_missed()
        for ref, subscriber in tuple(self._subscribers.items()):
            box = ref._mailbox  # pyright: ignore[reportPrivateUsage]
            caught_up = not (subscriber.missed and subscriber.report_lag) or self._report_lag(box, subscriber, sender)
            if caught_up and box.offer_quietly(item):
                accepted += 1
            else:
                subscriber.missed += 1
                subscriber.total_missed += 1
                if not subscriber.report_lag:
                    box.note_miss(msg, sender)
        return accepted

    def _report_lag(self, box: MessageQueue, subscriber: _Subscriber, sender: Cell | None) -> bool:
        """Send `Lagged` if both it and the next message fit. Return whether it was sent."""
        free = box.free()
        lagged = Lagged(self, subscriber.missed)
        if free >= 2:
            box.offer_quietly(marked((lagged, sender, None), "pinned"))
        elif free == 1 and not box.data:
            box.post(lagged)  # only one slot, so use the control queue; there is nothing to overtake
        else:
            return False
        subscriber.missed = 0
        return True
