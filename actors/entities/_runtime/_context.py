"""The configuration and counters of one `open_entities` block. They survive a restart of its actors."""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from itertools import count
from typing import Final, final

import attrs
import trio

from actors._errors import InvalidSetting
from actors._model.core._internals import core_of
from actors.entities._errors import store_problem
from actors.entities._partition_map import CHANNEL_PREFIX, partitions_of
from actors.entities._snapshot import EntitiesSnapshot, EntityTypeSnapshot
from leases import NewerFormat, NotAStore, OutcomeUnknown, StoreBusy, StoreError, StoreUnavailable
from lifecycle._util._backoff import backoff_delay
from lifecycle._util._environment import id_random
from lifecycle._util._rate_limited_log import RateLimitedLog
from lifecycle._util._wall_clock import WallClock
lazy from actors._model.core._system import System
lazy from actors._model.core._system_core import SystemCore
lazy from actors.entities._app_services import AppServices, Bridge, Clock, JobTable, Relay
lazy from actors.entities._entities import Entities
lazy from actors.entities._entity_type import EntityType
lazy from actors.entities._settings import EntitySettings
lazy from actors.entities._stores._protocol import EntityStore
lazy from actors.mq import Producer

from ._backpressure import RelayBackpressure

LOGGER: Final = "tenure.actors.entities"

TRANSIENT_ERRORS: Final = (StoreUnavailable, StoreBusy, OutcomeUnknown)
"""Store errors that requests wait out. Others need an operator, so they are reported immediately."""
FATAL_ERRORS: Final = (NotAStore, NewerFormat)
"""Store errors from which only a restart can recover. They crash the host."""

FIRST_RETRY_DELAY: Final = 0.01
MAX_RETRY_DELAY: Final = 1.0


@attrs.define
class TypeCounters:
    """See `EntityTypeSnapshot`."""

    partitions: int = 0
    active: int = 0
    activations: int = 0
    turns: int = 0
    failures: int = 0
    duplicates: int = 0


@attrs.define
class StoreCounters:
    """See `EntitiesSnapshot`."""

    timeouts: int = 0
    rejected: int = 0
    commits: int = 0
    commit_seconds: float = 0.0
    store_errors: int = 0
    fenced: int = 0
    due: int = 0
    dead_letters: int = 0


@final
class EntityContext:
    """The state shared by all components of the entity runtime."""

    entities: Entities

    def __init__(
        self,
        system: System,
        store: EntityStore,
        types: Sequence[EntityType],
        channels: Mapping[str, Producer],
        settings: EntitySettings,
        app: AppServices | None,
    ) -> None:
        self.token: trio.lowlevel.TrioToken = trio.lowlevel.current_trio_token()
        self.bridge: Bridge | None = None if app is None else app.bridge
        self.drain_time: float = 5.0 if app is None else 1.0
        """The seconds before the shutdown deadline at which requests are refused, even if other actors still need
        them. An app serves its jobs nearly to their deadline."""
        self.system: SystemCore = core_of(system)
        self.store = store
        self.settings = settings
        self.types: dict[str, EntityType] = {each.name: each for each in types}
        self._by_class: dict[object, EntityType] = {each.cls: each for each in types}
        self.channels: dict[str, Producer] = {CHANNEL_PREFIX + name: producer for name, producer in channels.items()}
        self.jobs: JobTable | None = None if app is None else app.jobs
        self.relays: dict[str, Relay] = {} if app is None else {CHANNEL_PREFIX + k: v for k, v in app.relays.items()}
        job_outbox = () if self.jobs is None else (CHANNEL_PREFIX + self.jobs.outbox,)
        self.backpressure: RelayBackpressure = RelayBackpressure()
        self.kinds: tuple[str, ...] = (*self.types, *self.channels, *job_outbox, *self.relays)
        self.partition_names: dict[str, str] = {
            name: kind for kind in self.kinds for name in partitions_of(kind, settings.partitions)
        }
        """The kind of each partition that this process can serve."""
        tester = None if app is None else app.tester
        self.clock: Clock = tester or WallClock.of_run()
        self.has_test_clock: bool = tester is not None
        self.trio_clock: trio.abc.Clock = trio.lowlevel.current_clock()
        """For the path of every request, because it is cheaper than `trio.current_time`."""
        self.log: RateLimitedLog = RateLimitedLog(LOGGER, store=store.uid)
        self.counters: StoreCounters = StoreCounters()
        self.type_counters: dict[str, TypeCounters] = {kind: TypeCounters() for kind in self.kinds}
        self.store_problem: str = ""
        """The last error of the entity store since it last worked, to explain timeouts."""
        self.store_error: StoreError | None = None
        """The reason why this process cannot own partitions, if waiting will not help."""
        self.wake_dispatcher: Callable[[], None] = lambda: None
        self.wake_owners: Callable[[Collection[str]], None] = lambda _: None
        """Tells the owners of partitions about messages that no turn has added."""
        self.on_message_error: Callable[[BaseException], None] = tester.report_error if tester else lambda _: None
        """Gets the error of a reminder's or outbox message's turn, which has no caller."""
        self.forwarded: int = 0
        """The calls of other hosts that are in flight here."""
        self.commit_numbers: Iterator[int] = count(1)
        self._id_prefix = id_random().randbytes(10)
        self._serials = count()
        self.host_id: str = f"entities-{self._id_prefix.hex()}"

    def new_id(self) -> bytes:
        """Return a unique 16-byte ID. Those of one process ascend, which keeps index inserts cheap."""
        return self._id_prefix + next(self._serials).to_bytes(6)

    def type_of(self, cls: object) -> EntityType:
        """Return the registration of an entity class. Raises `InvalidSetting`."""
        try:
            return self._by_class[cls]
        except KeyError:
            raise InvalidSetting(f"Unknown entity type {cls!r}. Pass it to open_entities().") from None

    async def has_stored_requests(self) -> bool:
        """Return whether the job table may have requests of other processes that no host has taken yet."""
        return self.jobs is not None and await self.jobs.has_waiting_requests()

    def store_failed(self, action: str, error: StoreError) -> None:
        """Count and log an error of the entity store. Raises it if it is fatal."""
        self.counters.store_errors += 1
        self.store_problem = store_problem(error)
        if isinstance(error, FATAL_ERRORS):
            self.store_error = error
            raise error
        cause = f"{action}: {type(error).__name__}"
        self.log.warning(cause, "Cannot %s: %s", action, error, failing=action)

    def store_succeeded(self, action: str) -> None:
        """Log the end of the failures that `store_failed` has logged for `action`."""
        self.log.recovery.succeeded(action, "Can %s again", action)

    async def back_off(self, failures: int) -> None:
        """Wait before the next call to a failing store."""
        await trio.sleep(
            backoff_delay(failures, FIRST_RETRY_DELAY, MAX_RETRY_DELAY) * self.system.random.uniform(0.5, 1)
        )

    def snapshot(self, in_flight: int) -> EntitiesSnapshot:
        types = tuple(EntityTypeSnapshot(name=name, **attrs.asdict(self.type_counters[name])) for name in self.types)
        return EntitiesSnapshot(
            store=self.store.uid,
            types=types,
            partitions=self.settings.partitions,
            in_flight=in_flight + self.forwarded,
            **attrs.asdict(self.counters),
        )
