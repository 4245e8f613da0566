"""`Pool`: supervised actors behind one ref.

Design: Watches, timers, groups, topics and nodes work with a ref's cell and mailbox, so a pool has both. Its cell has
no task and ends with the members' supervisor. Its mailbox stores nothing: it names the member that takes a message.

Rejected: A router actor, as in Akka. Each message would cross two mailboxes, and no ask could run inline.
"""

# Routing reads the mailboxes of the members for each message; see `_internals`.
# pyright: reportPrivateUsage=false

from collections.abc import AsyncIterable, AsyncIterator, Awaitable, Callable, Iterable
from contextlib import AbstractAsyncContextManager
from datetime import timedelta
from functools import cached_property
from itertools import chain
from typing import Any, final

from actors._errors import CATCH_STOPPED, ActorStopped, InvalidRoute, NoMembers
from actors._mailbox._settings import Mailbox
from actors._model.core._cell import UNAVAILABLE_LOAD, Cell
from actors._model.core._links import links_of
from actors._model.core._ref import Ref
from actors._model.mailbox._queue import MessageQueue
from lifecycle._util._callables import is_async, name_of
from lifecycle._util._text import describe_error
lazy from actors._model.core._message import Asked, Exit
lazy from actors._model.mailbox._envelopes import MessageEnvelope
lazy from actors._model.supervision._handle import Supervision
lazy from lifecycle import StopMode

from ._batch import Batch
from ._group import Group, Router


@final
class Pool[M](Ref[M]):
    """A worker pool, created by `System.pool`. It is a `Ref` whose router picks a member for each message.

    It can be watched, exported, listed in `needs`, sent in a message, or given to a timer, group or topic. `stop`,
    `drain` and `kill` end all members, then their supervisor. The pool also ends with its last member. `depth` is the
    total of the members' mailboxes.

    Without a live member, `tell`, `send` and `ask` raise `NoMembers`, which is also an `ActorStopped` if the pool has
    stopped. Only during a shutdown does `tell` record a dead letter instead.

    Example::

        @attrs.frozen
        class Square(Request[int]):
            n: int

        async def worker(inbox: Inbox[Square]) -> None:
            async for msg in inbox:
                inbox.reply(msg, msg.n**2)

        pool = await system.pool(worker, size=4)
        assert await pool.ask(Square(7)) == 49
    """

    def __init__(self, name: str, supervision: Supervision, members: tuple[Ref[M], ...]) -> None:
        self.supervision = supervision
        """The supervisor of the members."""
        self.group: Group[M] = _PoolGroup(name, supervision.ref._mailbox.cell)
        """The group of live members."""
        for ref in members:
            self.group.join(ref)
        self.router: Router[M] = self.group.least_loaded()
        """The router, least-loaded by default. To change it, assign another, such as `pool.group.round_robin()`."""
        self._first_members = members
        self._supervisor = supervision.ref._mailbox.cell
        if self._supervisor.as_supervisor is not None:
            self._supervisor.as_supervisor.pool_ = self

    @cached_property
    def _mailbox(self) -> MessageQueue:  # type: ignore[override]  # pyright: ignore[reportIncompatibleVariableOverride]
        # Lazy, because the cell stops an empty pool. A program that never uses it as a ref may refill it instead.
        return _PoolCell(self, self._first_members).mailbox

    def __repr__(self) -> str:
        return f"<Pool {self.group.name}, {len(self.group.members)} members>"

    def _actor_class(self) -> type[object] | None:
        return self.router._actor_class()

    @property
    def members(self) -> tuple[Ref[M], ...]:
        """The live members, in start order."""
        return self.group.members

    def tell(self, msg: M, /) -> None:
        """See `Ref.tell`."""
        if self.group.members or not self._supervisor.system.is_shutting_down_:
            self.router.tell(msg)
        else:
            super().tell(msg)

    async def send(self, msg: M, /) -> None:
        """See `Ref.send`."""
        await self.router.send(msg)

    async def ask[R](self, msg: Asked[M, R], /, *, timeout: float | timedelta | None = None) -> R:  # noqa: ASYNC109
        """See `Ref.ask`."""
        return await self.router.ask(msg, timeout=timeout)

    def stream[T](self, msg: Asked[M, AsyncIterator[T]], /) -> AbstractAsyncContextManager[AsyncIterator[T]]:
        """See `Router.stream`."""
        return self.router.stream(msg)

    async def map[T, R](self, request: Callable[[T], Asked[M, R]], items: Iterable[T] | AsyncIterable[T], /) -> list[R]:
        """Ask `request(item)` for each item, and return the replies in the order of the items.

        It reads the items, fails and ends in a shutdown like `for_each`. The replies that have arrived are then lost,
        so use `for_each` to save each one, or to go on after an error. This is a checkpoint.

        Example::

            class Squarer(Actor):
                @method
                def square(self, n: int) -> int:
                    return n * n

            pool = await system.pool(Squarer, size=2)
            assert await pool.map(Squarer.square, range(4)) == [0, 1, 4, 9]
        """
        if is_async(request):
            raise TypeError(
                f"map() requires a function that returns a message, but {name_of(request)}() is async. Use for_each()."
            )
        replies: list[Any] = []

        async def ask(item: T) -> None:
            index = len(replies)
            replies.append(None)
            replies[index] = await self.router.ask(request(item))

        await Batch(self._supervisor.system, self, ask, items, request).run()
        return replies

    async def for_each[T](
        self, function: Callable[[T], Awaitable[object] | Asked[M, object]], items: Iterable[T] | AsyncIterable[T], /
    ) -> None:
        """Await `function(item)` for each item, as many at a time as keep the members busy.

        `function` asks the pool, and uses the reply or catches the error. It can also be a method, or any function that
        returns a request. The pool is then asked, and the reply is discarded.

        One call runs for each member, or `ahead` calls for a member in another process. For a concurrent or batched
        method, enough calls run to fill each member's slots, or its batches and the next one. If `function` is not a
        method, that number comes from the method of the members' class that takes the most calls.

        An item is read only when its call can start, so memory does not grow with the input. A plain iterable is read
        in the event loop's thread, so one that blocks stops all actors meanwhile. An async iterable, such as the items
        of a stream, is read by one task. An async generator is closed at the end, also after an error.

        With the default router, a member that is restarting, or still busy with an ask that has timed out, is left out
        unless all members are. With `ahead`, the items that were already sent to that member still wait for it.

        The first exception cancels the other calls, and is raised with a note that names its item. If the pool has no
        members left, that is `NoMembers`. A crash counts toward the pool's restart limit even if `function` catches it.
        A function that returns a coroutine instead of awaiting it causes a `TypeError`.

        In a shutdown, it starts no more calls, waits for the running ones, and raises `SystemStopped`. A wait for an
        item is cancelled. An ask that a running call has not yet sent raises `ActorStopped`, which `function` should
        let pass. If an actor calls this method, however, it continues for as long as the pool accepts its requests.

        This is a checkpoint. Cancellation cancels the running calls.

        Example::

            class Parser(Actor):
                @method(raises=ValueError)
                def parse(self, text: str) -> int:
                    return int(text)

            async def parse(text: str) -> None:
                try:
                    numbers.add(await pool.ask(Parser.parse(text)))
                except ValueError:
                    print("skipped", text)

            numbers: set[int] = set()
            pool = await system.pool(Parser, size=2)
            await pool.for_each(parse, ["1", "two", "3"])
            assert numbers == {1, 3}
        """
        await Batch(self._supervisor.system, self, function, items, function).run()

    def broadcast(self, msg: M, /) -> int:
        """See `Group.broadcast`."""
        return self.group.broadcast(msg)


class _PoolStoppedError(ActorStopped, NoMembers):
    """Callers that take any ref catch `ActorStopped`, and those that were written for a pool catch `NoMembers`."""

    def __init__(self, name: str, path: str, exit_: Exit | None) -> None:
        super().__init__(path, exit_)
        self.name = name
        self.args = (name, path, exit_)  # for pickle and copy


@final
class _PoolGroup[M](Group[M]):
    """The members of a pool."""

    def __init__(self, name: str, supervisor: Cell) -> None:
        super().__init__(name)
        self._supervisor = supervisor

    def no_members_(self) -> NoMembers:
        if not self._supervisor.is_leaving:
            return super().no_members_()
        error = _PoolStoppedError(self.name, self._supervisor.path, self._supervisor.exit)
        error.is_drained_ = self._supervisor.is_drained_by_shutdown
        error.remedy_ = CATCH_STOPPED if self._supervisor.system.is_shutting_down_ else ""
        return error


@final
class _PoolCell(Cell):
    """The identity of a pool: the path and lifetime of its supervisor, and the actor type of its members."""

    __slots__ = ("_pool",)

    def __init__(self, pool: Pool[Any], members: tuple[Ref[Any], ...]) -> None:
        self._pool = pool
        supervisor = self.stop_target
        model = members[0]._mailbox.cell if members else supervisor
        super().__init__(supervisor.name, supervisor.namespace, model.body, Mailbox(), None, supervisor.group)
        self.mailbox = _PoolQueue(pool, model.mailbox.spec, self)
        self.ref_ = pool
        self.generation = 1
        self.state = "running"
        links_of(self).stands_for = tuple(ref._mailbox.cell for ref in members)
        if supervisor.is_leaving:
            self.mailbox.close()
        else:
            links_of(supervisor).groups.append(self._close)
            pool.supervision.on_child_gone_(self._end_if_empty)
        if supervisor.exit is None:
            links_of(supervisor).exit_callbacks.append(self._ended)
        else:
            self._ended(supervisor)
        self._end_if_empty(None)

    @property
    def stop_target(self) -> Cell:
        return self._pool.supervision.ref._mailbox.cell

    def _end_if_empty(self, _: object) -> None:
        if not (self.mailbox.closed or self._pool.supervision.has_children_ or self._pool.members):
            self.end("drain", after_dependents=self.stop_target.mailbox.is_gated)

    def _close(self, _: object) -> None:
        links = links_of(self)
        children = (ref._mailbox.cell for ref in self._pool.supervision.children())  # Some may have been added.
        links.stands_for = tuple(dict.fromkeys((*links.stands_for, *children)))
        self.close_mailbox()

    def _ended(self, supervisor: Cell) -> None:
        self.exit = supervisor.exit
        self.state = "ended"
        links_of(self).ended()
        self.changed()

    def end(self, mode: StopMode, *, explicit: bool = True, after_dependents: bool = False) -> None:
        self.stop_target.end(mode, explicit=explicit, after_dependents=after_dependents)

    async def wait_ended(self) -> Exit:
        return await self.stop_target.wait_ended()

    def load(self) -> int:
        return min((ref._mailbox.cell.load() for ref in self._pool.members), default=UNAVAILABLE_LOAD)

    def undelivered(self) -> Iterable[MessageEnvelope]:
        return chain.from_iterable(ref._mailbox.cell.undelivered() for ref in self._pool.members)


@final
class _PoolQueue(MessageQueue):
    """The mailbox of a pool. A sender that can wait for space must call `route` and use the mailbox that it returns."""

    __slots__ = ("_pool",)

    def __init__(self, pool: Pool[Any], spec: Mailbox, cell: Cell) -> None:
        super().__init__(spec, cell)
        self._pool = pool

    def route(self, message: object) -> MessageQueue:
        try:
            return self._pool.router.pick(message)._mailbox.route(message)
        except NoMembers:
            return self
        except InvalidRoute:
            raise
        except Exception as error:  # The caller may be a timer or a link, which expects only errors of Tenure.
            raise InvalidRoute(
                f"The routing key function of pool {self.cell.path} failed for {type(message).__qualname__}:"
                f" {describe_error(error)}"
            ) from error

    def offer(self, item: MessageEnvelope) -> bool:
        """Refuse a message for which `route` has found no member."""
        self.cell.check_thread()
        self._refuse_closed(item)
        return True

    def offer_quietly(self, item: MessageEnvelope) -> bool:
        return (box := self._route_quietly(item)) is not self and box.offer_quietly(item)

    def offer_broadcast(self, item: MessageEnvelope, expects_gaps: bool = False) -> bool:
        return (box := self._route_quietly(item)) is not self and box.offer_broadcast(item, expects_gaps)

    def _route_quietly(self, item: MessageEnvelope) -> MessageQueue:
        try:
            return self.route(item[0])
        except InvalidRoute:
            self.cell.dead_letter(item[0], item[1], "refused")
            return self

    def accepts_late(self, item: MessageEnvelope) -> bool:
        return any(ref._mailbox.accepts_late(item) for ref in self._pool.members)

    async def send(self, item: MessageEnvelope) -> None:
        await self._pool.send(item[0])

    def post(self, message: object, about: Cell | None = None) -> None:
        if members := self._pool.members:
            members[0]._mailbox.post(message, about)

    def free(self) -> int:
        return max((ref._mailbox.free() for ref in self._pool.members), default=0)

    def watch_space(self, notify: Callable[[], None]) -> None:
        self._pool.group.backpressure_.watch(notify)

    @property
    def depth(self) -> int:
        return sum(ref.depth for ref in self._pool.members)

    @property
    def has_space(self) -> bool:
        return any(ref._mailbox.has_space for ref in self._pool.members)

    @property
    def is_running(self) -> bool:
        return any(ref._mailbox.is_running for ref in self._pool.members)

    @property
    def is_available(self) -> bool:
        return any(ref._mailbox.is_available for ref in self._pool.members)
