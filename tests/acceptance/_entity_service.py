"""The part of the application that serves and calls entities: two types, in two releases."""

from datetime import datetime
from functools import partial

import attrs

from actors import ActorError, Request, handles, one_for_one
from actors.entities import Entity, EntitySettings, open_entities
from actors.node import Cluster, DeliveryUnknown, Node, NodeSettings
from leases import Leases, open_store
from tests.acceptance._events import TICKS, Work
from tests.actors.entities._bank import AccountState, Position, Statement

AMOUNT = 7
EVENING = datetime.fromisoformat("2030-03-01T20:00:00-05:00")
"""A value that serialization changes: only the instant is stored."""


@attrs.frozen
class Transfer(Request[Position]):
    work: Work


@attrs.frozen
class Credit:
    work: Work


@attrs.frozen
class Read(Request[Position]):
    work: Work


class Account(Entity[Transfer | Credit | Read | Statement, AccountState]):
    """No handler is idempotent, and each fails only after making its changes."""

    def __init__(self, handlers, enqueue=None):
        self._handlers, self._enqueue = handlers, enqueue

    @handles(Transfer)
    async def transfer(self, msg):
        work = msg.work
        self.state.balance -= AMOUNT
        self.state.debits.append((work.id, work.to, "direct"))
        self.tell(Account, work.to, Credit(work.derive("credit", "Account", work.to)))
        if work.enqueues:
            self._enqueue(self, work.enqueued)
        auditor = self.entities.ref(Account, f"auditor of {self.key}")
        await self._handlers.run(work, partial(auditor.ask, Statement()) if work.asks else None)
        return self.state.position(len(self.state.debits))

    @handles(Credit)
    def credit(self, msg):
        self.state.balance += AMOUNT
        self.state.credits.append(msg.work.id.removesuffix("/credit"))
        self._handlers.run_sync(msg.work)

    @handles(Read)
    def read(self, msg):
        self._handlers.run_sync(msg.work)
        return self.state.position(len(self.state.debits))

    @handles(Statement)
    def statement(self, msg):
        return self.state


@attrs.frozen
class Schedule:
    work: Work


@attrs.frozen
class Remind:
    work: Work


@attrs.frozen
class RemindV2:
    stored_name = "Remind"
    work: Work
    percent: int = 100


@attrs.frozen
class Stamp:
    work: Work


@attrs.frozen
class Show(Request[tuple[int, str]]):
    work: Work


@attrs.frozen
class Fired(Request[list[str]]):
    pass


@attrs.define
class TimerState:
    fired: list[str] = attrs.Factory(list)
    stamps: int = 0
    stamp: datetime | None = None


@attrs.define
class TimerStateV2(TimerState):
    label: str = ""


def _define_timer(state_type, remind_type):
    class Timer(Entity[Schedule | remind_type | Stamp | Show | Fired, state_type]):
        def __init__(self, handlers):
            self._handlers = handlers

        @handles(Schedule)
        def schedule(self, msg):
            work = msg.work
            self._handlers.run_sync(work.derive("schedule", "Timer", self.key))
            reminder = RemindV2(work, work.percent) if remind_type is RemindV2 else Remind(work)
            self.remind(work.id, reminder, after=work.after, every=work.every or None)

        @handles(remind_type)
        async def fire(self, msg):
            self.state.fired.append(msg.work.id)
            if self.state.fired.count(msg.work.id) == TICKS:
                self.cancel_reminder(msg.work.id)
            await self._handlers.run(attrs.evolve(msg.work, percent=getattr(msg, "percent", 100)))

        @handles(Stamp)
        def stamp(self, msg):
            self.state.stamps += 1
            self.state.stamp = EVENING
            self._handlers.run_sync(msg.work)

        @handles(Show)
        def show(self, msg):
            self._handlers.run_sync(msg.work)
            return self.state.stamps, str(self.state.stamp)

        @handles(Fired)
        def fired(self, msg):
            return self.state.fired

    return Timer


TIMERS = {1: _define_timer(TimerState, Remind), 2: _define_timer(TimerStateV2, RemindV2)}
REQUESTS = {"transfer": Transfer, "read": Read, "remind": Schedule, "stamp": Stamp, "show": Show}


class EntityService:
    roles = ("host",)

    def __init__(self, application):
        self._application = application
        self._types = {"Account": Account, "Timer": TIMERS[application.config.release]}

    async def start(self, stack):
        system, runtime, cluster = self._application.system, self._application.runtime, None
        if runtime.addresses.cluster:
            store = await stack.enter_async_context(open_store(runtime.addresses.cluster))
            listen, token = [f"tcp://{runtime.addresses.host}:0"], b"at least sixteen bytes"
            is_simulated = runtime.addresses.host != "127.0.0.1"  # Only loopback works without TLS by default.
            node = Node(NodeSettings(runtime.name, listen=listen, token=token, insecure=is_simulated))
            cluster = Cluster(node, Leases(store))
            supervision = await system.supervise(one_for_one(), *cluster.children())
            stack.push_async_callback(supervision.stop)  # A script must leave the cluster before it closes the store.
        types = [partial(each, self._application.handlers) for each in self._types.values()]
        settings = EntitySettings(**runtime.config.entity_settings)
        self._entities = await stack.enter_async_context(
            open_entities(system, *types, store=runtime.addresses.entities, cluster=cluster, settings=settings)
        )

    async def call(self, work):
        ref = self._entities.ref(self._types[work.target], work.key)
        reply = await ref.ask(REQUESTS[work.operation](work), request_id=work.id if work.request_id else None)
        return attrs.astuple(reply) if isinstance(reply, Position) else reply

    def is_rejection(self, error):
        return isinstance(error, ActorError) and not isinstance(error, DeliveryUnknown)

    def count_dead_messages(self):
        return self._entities.snapshot().dead_letters

    async def audit(self, command):
        async def ask(name, key, message):
            return await self._entities.ref(self._types[name], key).ask(message, timeout=120)

        return {
            "accounts": {key: attrs.asdict(await ask("Account", key, Statement())) for key in command.accounts},
            "fired": [each for key in command.timers for each in await ask("Timer", key, Fired())],
            "dead_messages": self.count_dead_messages(),
        }
