"""The application's handles: `Entities` and `EntityRef`."""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from datetime import timedelta
from functools import partial
from threading import get_ident
from typing import TYPE_CHECKING, Any, Generic, NoReturn, TypeVar, final

import trio

from actors._errors import ActorError, ActorStopped, AskCycle, WrongThread
from actors._jobs.table._ends import EndMessage, Recipient
from actors._model.core._current import current_cell
from actors._model.core._deadlock import TrackedWait
from actors._model.core._methods._ref_errors import missing_attribute
from actors._model.core._reply import check_timeout
from actors._model.core._sigterm import withhold
from actors._model.telemetry._tracing import TracedMessage, Tracer
from actors.node import DeliveryUnknown
lazy from actors._model.core._cell import Cell
lazy from actors._model.core._message import Asked

from ._call_chain import waiting_turn
from ._errors import path_of
from ._listing import AsyncListing
from ._partition_map import (
    CHANNEL_PREFIX,
    GENERATED_ID_PREFIX,
    MAX_KEY_BYTES,
    MAX_NAME_BYTES,
    decode_text,
    encode_text,
    partition_of,
    partitions_of,
)
from ._runtime._activation import Activation, EntityActor
from ._runtime._call import BYSTANDER_BLAME, Call
from ._stores._memory import MemoryEntityClient
from ._stores._protocol import IMMEDIATELY, EntityId, StoredMessage
lazy from ._entity import Entity
lazy from ._entity_type import EntityType, MessageType
lazy from ._hosts._protocol import StoredRequest
lazy from ._runtime._context import EntityContext
lazy from ._runtime._router import Router
lazy from ._snapshot import EntitiesSnapshot
lazy from ._stores._scan import KeyRange, Row

M_contra = TypeVar("M_contra", contravariant=True)


def is_in_turn() -> bool:
    """Return whether the caller is an entity's handler, or a task or thread that one has started."""
    cell = current_cell()
    return cell is not None and isinstance(cell.target, EntityActor)


def encode_request_id(request_id: str) -> bytes:
    """Return an application's request ID as it is stored. Raises `TypeError` or `ValueError`."""
    if not (encoded := encode_text("request_id", request_id, MAX_NAME_BYTES)):
        # A missing header must not turn different requests into duplicates.
        raise ValueError("request_id must not be empty; pass None for a request without one")
    return encoded


def decode_reply(entity: EntityId, message_type: MessageType, reply: bytes) -> Any:
    """Deserialize a reply. Raises `DeliveryUnknown`."""
    try:
        return message_type.reply_codec.decode(reply)
    except ValueError as error:
        raise DeliveryUnknown(path_of(entity), f"it was applied, but its reply is unreadable: {error}") from error


@final
class Entities:
    """The entities of one store, as returned by `open_entities`.

    Example::

        class Counter(Entity[Call["Counter"], int]):
            @method
            def add(self, amount: int) -> int:
                self.state += amount
                return self.state

        async with open_entities(system, Counter, store="embedded:") as entities:
            assert await entities.ref(Counter, "ada").ask(Counter.add(5)) == 5
            assert await entities.ref(Counter, "bob").ask(Counter.add(1)) == 1  # Each key has its own state.
    """

    def __init__(self, context: EntityContext, router: Router, /) -> None:
        self._context = context
        self._router = router

    def __repr__(self) -> str:
        return f"<Entities {', '.join(self._context.types)} in {self._context.store.uid}>"

    def ref[M](self, entity_type: type[Entity[M, Any]], key: str, /) -> EntityRef[M]:
        """Return a ref to the entity with `key`, which may be any text of up to 1024 bytes in UTF-8. Does no I/O.

        Raises `TypeError` or `ValueError` for an invalid key, and `InvalidSetting` for a type that was not passed to
        `open_entities`.
        """
        encoded = encode_text("An entity key", key, MAX_KEY_BYTES)
        return EntityRef(self._context, self._router, self._context.type_of(entity_type), encoded)

    def states[S](self, entity_type: type[Entity[Any, S]], /, *, prefix: str = "") -> AsyncIterator[tuple[str, S]]:
        """Iterate over the keys that begin with `prefix`, in the order of `sorted`, each with its committed state.

        It reads the store a page at a time, and activates no entity, so a reminder that is due may not have run yet.
        Each state is a copy, upgraded to the current `version`. An entity that has no stored state is not listed.
        This is no snapshot: a key that exists throughout appears once, with a state that it had in that time.

        Reading a page is a checkpoint. The iterator holds no transaction, so you can leave the loop at any time.

        Example::

            class Counter(Entity[Call["Counter"], int]):
                @method
                def add(self, amount: int) -> None:
                    self.state += amount

            async with open_entities(system, Counter, store="embedded:") as entities:
                for key in ("acme/b", "acme/a", "other/a"):
                    await entities.ref(Counter, key).send(Counter.add(1))
                assert [key async for key, _ in entities.states(Counter, prefix="acme/")] == ["acme/a", "acme/b"]

        Raises like `ref`. The iteration raises `StoreError` if it cannot read a page, and `InvalidState` for an
        unreadable state. If you continue with the same iterator, it reads that page again, or skips that state.
        """
        return AsyncListing(self._context.type_of(entity_type), prefix, self.scan_)

    async def scan_(self, keys: KeyRange) -> list[Row]:
        """Call `EntityStore.scan` in the entities' own run."""
        context = self._context
        if context.system.slice.thread == get_ident() and trio.lowlevel.in_trio_task():
            return await context.store.scan(keys)
        if context.bridge is not None:
            return await context.bridge.call(partial(context.store.scan, keys))
        if context.system.slice.thread != get_ident():
            raise WrongThread(keys.kind)
        raise RuntimeError("From asyncio, iterate over states() in a coroutine that you pass to actors.aio.call().")

    def add_job_end_(self, end: EndMessage) -> None:
        """Take a message from a job table in memory."""
        if isinstance(store := self._context.store, MemoryEntityClient):
            store.add_job_end(end)

    def notice_job_ends_(self, entities: Iterable[str]) -> None:
        """Make the owners of entities, given as in `NewJob.entity`, look for messages now and not at the next poll."""
        partitions = self._context.settings.partitions
        self._context.wake_owners([Recipient.decode(each).partition(partitions) for each in entities])

    async def unsent_(self, outbox: str, skipped: Iterable[bytes], limit: int) -> list[StoredMessage]:
        """Return the first messages in an outbox, without those of the `skipped` keys. Raises `StoreError`."""
        kind, context = CHANNEL_PREFIX + outbox, self._context
        partitions = partitions_of(kind, context.settings.partitions)
        return (await context.store.due(partitions, IMMEDIATELY, limit, [(kind, key) for key in skipped]))[0]

    async def serve_(
        self,
        request: StoredRequest,
        waited: float,
        deadline: float,
        blame: int | None,
        record: Callable[[int], Awaitable[None]],
    ) -> bytes:
        """Route the request of a process that hosts no entities, and return the reply. Raises like `EntityRef.ask`.

        `waited` is the seconds since it was made. `blame` is None unless a host has died with it, and then the highest
        value that such a host has recorded, or 0. Before its handler starts here, `record` gets the blame that it will
        have if this process is lost.
        """
        entity, settings = (request.kind, request.key), self._context.settings
        if self._router.is_draining:
            raise ActorStopped(path_of(entity))
        call = Call(
            entity,
            partition_of(*entity, settings.partitions),
            request.message_type,
            request.data,
            self._router,
            deadline,
            request_id=request.request_id,
            has_generated_id=request.request_id.startswith(GENERATED_ID_PREFIX),
            may_be_applied=blame is not None,
            has_strict_deadline=True,
            sender=None,
            blame=0 if blame is None else max(blame, BYSTANDER_BLAME),
        )
        call.announce_stake = lambda stake: record(call.blame + stake)
        try:
            return await self._router.request(call, waited)
        finally:
            call.announce_stake = None  # It forms a reference cycle.

    async def deliver_due_(self) -> None:
        """Wait until no reminder or outbox message is due. This process must be the only one on its store."""
        context, seen = self._context, -1
        while (await context.store.due([*context.partition_names], context.clock.now(), 1, ()))[0]:
            context.wake_dispatcher()
            with trio.move_on_after(0.01):
                seen = await context.store.wait_for_change(seen)

    def snapshot(self) -> EntitiesSnapshot:
        """Return this process's statistics. Does no I/O."""
        return self._context.snapshot(self._router.in_flight)


class EntityRef(Generic[M_contra]):
    """A reference to an entity, valid wherever the entity runs. Refs to the same entity compare equal.

    The requests that one process sends to one key apply in order, apart from two cases:

    * After a link between two processes has been reset, a request that failed or changed nothing can run again, after
      a later request.
    * In a process that does not run the app, concurrent requests have no order, and a cancelled request can still
      apply until its timeout. If the order matters, repeat it with its `request_id` before you send the next one.

    Example::

        class Counter(Entity[Call["Counter"], int]):
            @method
            def add(self, amount: int) -> int:
                self.state += amount
                return self.state

        async with open_entities(system, Counter, store="embedded:") as entities:
            visits = entities.ref(Counter, "visits")
            assert await visits.ask(Counter.add(1), request_id="visit-7") == 1
            assert await visits.ask(Counter.add(1), request_id="visit-7") == 1  # A repeat is applied once.
    """

    __slots__ = ("_context", "_entity", "_partition", "_router", "_type")

    def __init__(self, context: EntityContext, router: Router, entity_type: EntityType, key: bytes, /) -> None:
        self._context = context
        self._router = router
        self._type = entity_type
        self._entity = (entity_type.name, key)
        self._partition = partition_of(entity_type.name, key, context.settings.partitions)

    def __repr__(self) -> str:
        return f"<EntityRef {path_of(self._entity)}>"

    def __eq__(self, other: object) -> bool:
        return isinstance(other, EntityRef) and (self._scope(), self._entity) == (other._scope(), other._entity)

    def _scope(self) -> object:
        """Return what tells the entities of one store from those of another."""
        return self._context.entities

    def __hash__(self) -> int:
        return hash(self._entity)

    def _actor_class(self) -> type[object]:
        """See `Ref._actor_class`."""
        return self._type.cls

    if not TYPE_CHECKING:

        def __getattr__(self, name: str) -> NoReturn:
            raise missing_attribute(self, name)

    @property
    def key(self) -> str:
        """The entity's key."""
        return decode_text(self._entity[1])

    async def ask[R](
        self,
        msg: Asked[M_contra, R],
        /,
        *,
        request_id: str | None = None,
        timeout: float | timedelta | None = None,  # noqa: ASYNC109
    ) -> R:
        """Send a request, and return the reply once its turn has committed. Waits out failovers and store outages.

        This is a checkpoint. Cancellation skips a queued request and rolls back a running handler (see
        `Request.shield`), but the turn may already have committed. In a process that does not run the app,
        a cancellation takes about 50 ms to reach the handler.

        Args:
            request_id: An idempotency key of 1 to 256 bytes, scoped to this entity. Repeating it within
                `EntitySettings.request_window` returns the stored reply. Failed turns are not remembered.
            timeout: Seconds to wait, capped at `request_window`. Defaults to `EntitySettings.timeout`.

        Raises:
            trio.TooSlowError: The timeout expired. The outcome is unknown; retry with the same `request_id`.
            DeliveryUnknown: The outcome is unknown for another reason. After all other errors, nothing was applied.
            ActorCrashed: The handler raised the exception in `cause`, which is a `RemoteFailure` across processes.
                It is also raised for a request that has blocked or killed two owners of the entity.
            InvalidState: The state cannot be loaded or saved.
            NotDelivered: The store has a problem that needs an operator, such as a full disk. The request then fails at
                once, instead of waiting for its timeout.
            MailboxFull: `EntitySettings.max_queued` was reached.
            actors.MessageRefused: The entity has no handler for `msg`.
            NotSerializable: `msg` is not serializable, or exceeds 1 MB. A retry fails too.
            AskCycle: The entity is waiting for the caller, directly or through other entities and actors.
            ActorStopped: The entities are shutting down.
            ValueError: `timeout` or `request_id` is invalid, or the ID was used for another message class. A retry
                fails too.
        """
        reply: R = await self._request(msg, request_id, timeout)
        return reply

    async def send(
        self,
        msg: M_contra,
        /,
        *,
        request_id: str | None = None,
        timeout: float | timedelta | None = None,  # noqa: ASYNC109
    ) -> None:
        """Send any message, and wait until its turn has committed. Otherwise like `ask`."""
        await self._request(msg, request_id, timeout)

    def ask_sync[R](
        self, msg: Asked[M_contra, R], /, *, request_id: str | None = None, timeout: float | timedelta | None = None
    ) -> R:
        """Like `ask`, but block. Call it from any thread, such as that of a `def` endpoint or job.

        A ref from `App.ref` also works in a process that does not run the app, such as Django, Flask or a script.
        The request is then stored as a job in the queue `entity:TYPE`, which every running process of the app serves,
        even with `jobs="none"`. That causes these differences, also for `ask`:

        * If no process takes the request before its timeout, it is withdrawn. The error is then both a `NotDelivered`
          and a `trio.TooSlowError`. No handler starts after the timeout, although the call can end up to a second late
          if the store is frozen, unreachable or locked.
        * If the process that took the request dies, another takes it within about 10 seconds, as in a failover.
        * `tenure jobs` lists the request as succeeded once it has any response, even an error.

        Also raises `RuntimeError` in the thread that runs the entities, which it would block.
        """
        reply: R = self._request_blocking("ask", msg, request_id, timeout)
        return reply

    def send_sync(
        self, msg: M_contra, /, *, request_id: str | None = None, timeout: float | timedelta | None = None
    ) -> None:
        """Like `send`, but block, as `ask_sync` does."""
        self._request_blocking("send", msg, request_id, timeout)

    def _request_blocking(
        self, method: str, msg: object, request_id: str | None, timeout: float | timedelta | None
    ) -> Any:
        context, request = self._context, partial(self._request, msg, request_id, timeout)
        if context.system.slice.thread == get_ident():
            raise RuntimeError(f"{method}_sync() would block the entities' event loop. Use `await ref.{method}(...)`.")
        if context.bridge is not None:
            return context.bridge.call_blocking(request)
        try:
            return trio.from_thread.run(request, trio_token=context.token)
        except trio.RunFinishedError:
            raise ActorStopped(path_of(self._entity)) from None

    async def _request(self, msg: object, request_id: str | None, timeout: float | timedelta | None) -> Any:  # noqa: ASYNC109
        system, entity = self._context.system, self._entity
        if system.slice.thread != get_ident() or not trio.lowlevel.in_trio_task():
            if (bridge := self._context.bridge) is not None:
                return await bridge.call(partial(self._request, msg, request_id, timeout))
            if system.slice.thread != get_ident():
                raise WrongThread(path_of(entity))
            raise RuntimeError("From asyncio, use actors.aio.ask(ref, msg) or actors.aio.call(ref.send(msg)).")
        await trio.lowlevel.checkpoint_if_cancelled()
        message_type, data = self._type.encode_message(entity[1], msg)
        call = Call(entity, self._partition, message_type.name, data, self._router, self._deadline(timeout), msg)
        if request_id is not None:
            call.request_id = encode_request_id(request_id)
        asker = current_cell()
        try:
            if asker is not None:
                with TrackedWait(partial(self._router.wait_edges, call)):
                    reply = await self._route_from_actor(call, asker)
            elif self._router.is_draining:
                raise ActorStopped(path_of(entity))
            else:
                reply = await self._route(call, None)
        except ActorError as error:
            await withhold(error)  # noqa: ASYNC120
            raise
        return decode_reply(entity, message_type, reply)

    async def _route_from_actor(self, call: Call, asker: Cell) -> bytes:
        if (turn := waiting_turn(asker)) is None:
            if self._router.is_draining:
                raise ActorStopped(path_of(call.entity))
            return await self._route(call, asker)
        await self._prepare_nested(call, turn)
        turn.partition.asking += 1
        try:
            return await self._route(call, asker)
        finally:
            turn.partition.asking -= 1

    def _route(self, call: Call, asker: Cell | None) -> Awaitable[bytes]:
        tracer = self._context.system.tracer
        return self._router.request(call) if tracer is None else self._route_traced(call, asker, tracer)

    async def _route_traced(self, call: Call, asker: Cell | None, tracer: Tracer) -> bytes:
        request = self._router.request(call)
        call.trace = TracedMessage(None if asker is None else asker.path, call.entity[0], call.message)
        try:
            return await tracer.traced(call.trace, request)
        finally:
            request.close()  # A tracer that raises may never have awaited it.

    def _deadline(self, timeout: float | timedelta | None) -> float:
        settings = self._context.settings
        seconds = settings.timeout if timeout is None else check_timeout(timeout)
        # An automatic retry after the window could apply the request twice.
        return self._context.trio_clock.current_time() + min(seconds, settings.request_window)

    async def _prepare_nested(self, call: Call, turn: Activation) -> None:
        """Check an ask from a handler for deadlock, and hold it until the state that it may reveal is committed."""
        call.callers, call.is_awaited = turn.call_chain(), True
        if call.entity in call.callers:
            cycle = (call.callers[-1], *call.callers[call.callers.index(call.entity) :])
            raise AskCycle(tuple(map(path_of, cycle)))
        with trio.fail_at(call.deadline):
            await turn.wait_committed()
