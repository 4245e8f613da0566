"""Choose the client of a call, once, and hand the call to it. While the app runs in this process, it is the client."""

from abc import abstractmethod
from collections.abc import Awaitable, Callable, Generator, Sequence
from contextlib import AbstractContextManager, contextmanager
from copy import copy
from functools import partial
from math import inf
from typing import Any, ClassVar, final

from actors._errors import InvalidSetting, SystemStopped
from actors._jobs._framework import Framework
from actors._jobs._queues import JobQueues, JobRequest, needs_table
from actors._jobs._settings import AppSettings, require_url
from actors._jobs.table._blocking import blocking_store, no_fork
from actors._jobs.table._control import JobDetails, run_blocking
from actors._model.core._current import current_cell
from actors.aio._bridge import Bridge, BridgedRef
from leases import StoreClosed, StoreError
from lifecycle._util._environment import PerProcess, simulated_environment
from lifecycle._util._parse import is_postgres_url
from lifecycle._util._redact import redact
lazy from actors import System
lazy from actors._jobs.registry._definition import Registry
lazy from actors._jobs.table._protocol import JobStore
lazy from actors._jobs.table._values import NewJob
lazy from actors.entities import Entities
lazy from actors.entities._for_app import KeyRange, Row, calling_turn

from ._base import BLOCKING, ON_TRIO, Caller, Client, Command, async_caller
from ._drivers import check_unused
from ._holds import enqueue_held, release_ended, release_for_reader
from ._inherited_store import inherited_store, passing_to_children
from ._on_demand import disconnect, on_demand
lazy from ._borrowed import Inserter


@final
class RunningApp(Client):
    """The parts of a running app that its public methods use. Create it in the app's Trio run."""

    caller: ClassVar[Caller] = ON_TRIO

    def __init__(self, registry: Registry, url: str, system: System, queues: JobQueues, jobs: JobStore | None) -> None:
        super().__init__(registry, url)
        self.system: System = system
        self.bridge: Bridge = Bridge(system.name)
        self.queues: JobQueues = queues
        self.jobs: JobStore | None = jobs
        """The job table, or None if jobs are channel messages."""
        self.has_table: bool = jobs is not None
        self.entities: Entities | None = None
        self.feeds: dict[str, Any] = {}
        """The `TopicFeed` of each topic."""
        self.actors: dict[str, BridgedRef[Any]] = {}
        self.declared: Registry = copy(registry)
        """A snapshot of the registry from the start of the app; see `Registry.detach`."""

    def hosts(self, entity_type: type[object]) -> bool:
        """Return False for an entity type that was registered too late, so that only other processes can run it."""
        return entity_type in self.declared.entities

    async def call[T](self, function: Callable[[], Awaitable[T]]) -> T:
        return await self.bridge.call(function)

    def call_blocking[T](self, function: Callable[[], Awaitable[T]]) -> T:
        return self.bridge.call_blocking(function)

    @property
    def needs_this_thread(self) -> bool:
        return self.bridge.is_own_thread

    async def enqueue(self, requests: Sequence[JobRequest], is_batch: bool) -> list[str]:
        if is_batch:
            return await self.queues.enqueue_all(requests)
        await self.queues.enqueue(requests[0])
        return [requests[0].id]

    async def insert_request(self, row: NewJob, seconds: float) -> bool:
        return not await self._table("Calling an entity").insert([row])

    async def scan_states(self, keys: KeyRange) -> list[Row]:
        if self.entities is not None:
            return await self.entities.scan_(keys)
        if self.declared.entities:
            raise RuntimeError(
                f"The entities of app {self.registry.name!r} have not started yet. List them in an actor."
            )
        client = on_demand(self.registry, self.url)  # The type was registered too late, so only other processes run it.
        return await client.call(partial(client.scan_states, keys))

    async def run[T](self, feature: str, command: Command[T]) -> T:
        return await command(self._table(feature).control)

    def _table(self, feature: str) -> JobStore:
        if self.jobs is None:
            raise needs_table(feature)
        return self.jobs


class Override(Client):
    """A client that takes all calls while it is installed, and decides how the app runs."""

    is_eager: bool = False
    """Whether a call runs the jobs that it makes due."""

    @abstractmethod
    def start_app(self) -> RunningApp:
        """Return the running app, and start it if necessary. Raises like `App.open`."""

    @abstractmethod
    async def wait_until_started(self) -> None:
        """Wait for the `start_app` of another task, if that keeps the caller's loop running. Raises like it."""

    @abstractmethod
    def adapt(self, settings: AppSettings) -> AppSettings:
        """Return the settings with which the app runs."""

    @abstractmethod
    def deferring_jobs(self) -> AbstractContextManager[None]:
        """Return a block whose eager jobs run only at its end."""

    @abstractmethod
    async def run_follow_ups(self) -> None:
        """If it is eager, run the jobs that a request to an entity has made due."""

    @abstractmethod
    async def run_awaited(self, id: str, seconds: float) -> float:
        """Run a job whose result the caller wants, if nothing else could. Return the part of `seconds` that passed."""


@final
class Route:
    """The way from the callers in this process to one app."""

    def __init__(self, registry: Registry, settings: AppSettings) -> None:
        self.registry: Registry = registry
        self.settings: AppSettings = settings
        self.override: Override | None = None
        self.fallback: Client | None = None
        """A client to use instead of connecting to the configured store, as a child process gets from its worker."""
        self._running: PerProcess[tuple[RunningApp, ...]] = PerProcess()
        self._last: Client | None = None
        self._inserter: Inserter | None = None

    # -- the choice

    def client(self) -> Client:
        """Return the client for a call. Raises `InvalidSetting` if the app has no store."""
        if self.override is not None:
            return self.override
        client = self.running() or self.fallback or self._on_demand()
        return client if (replace := Framework.current.replace_client) is None else replace(client)

    def _on_demand(self) -> Client:
        url = inherited_store(self.registry.name, self.settings.default_store) or self.configured_url()
        last = self._last
        if simulated_environment() is not None:
            return on_demand(self.registry, url)
        if last is None or last.url != url:
            last = self._last = on_demand(self.registry, url)
        return last

    def blocking_client(self, method: str) -> Client:
        """Like `client`, for the blocking twin of `method`. Raises `RuntimeError` in the running app's own thread."""
        if (client := self.client()).needs_this_thread:
            raise RuntimeError(f"{method}_sync() would block the app's event loop. Use `await {method}(...)`.")
        return client

    def configured_url(self) -> str:
        """Return the store of the environment, the constructor or the web framework. Raises `InvalidSetting`."""
        return require_url(self.registry.name, self.settings.default_store())

    def disconnect(self) -> None:
        """See `App.disconnect`."""
        disconnect(self.registry)
        self._inserter = None

    # -- the running app

    def running(self) -> RunningApp | None:
        """Return the app as it runs in this process. A test may open it several times, each in its own system."""
        if not (running := self._running.get()):
            return None
        cell = current_cell()
        return next((each for each in running if cell is not None and each.system is cell.system.public), running[-1])

    def started(self) -> RunningApp | None:
        """Like `running`, for a caller that needs the app itself, which an override then starts."""
        return self.running() if self.override is None else self.override.start_app()

    def require_started(self, member: str) -> RunningApp:
        """Like `started`, for a member of `App`. Raises `RuntimeError`."""
        if (running := self.started()) is None:
            raise RuntimeError(
                f"app.{member} needs app {self.registry.name!r} to run in this process. Use `tenure run`, "
                "`FastAPI(lifespan=app.lifespan)` or `async with app.open()`."
            )
        return running

    def settings_to_run(self, settings: AppSettings) -> AppSettings:
        """Return `settings`, or what an override makes of them."""
        return settings if self.override is None else self.override.adapt(settings)

    @contextmanager
    def using(self, running: RunningApp) -> Generator[None]:
        """Send the calls to a running app during a block."""
        self._running.set((*(self._running.get() or ()), running))
        try:
            with passing_to_children(self.registry.name, running.url, self.settings.default_store):
                yield
        finally:
            self._running.set(tuple(each for each in self._running.get() or () if each is not running))

    # -- calls

    async def run[T](self, method: str, command: Command[T], *, is_read: bool = False, id: object = None) -> T:
        """Await a command from Trio or asyncio. `method` names the caller for errors, and `id` a read's only job."""
        return await self._run(self.client(), async_caller(), method, command, is_read, id)

    def run_blocking[T](self, method: str, command: Command[T], *, is_read: bool = False, id: object = None) -> T:
        """Like `run`, but block. `method` is the name of the caller's async twin."""
        return run_blocking(partial(self._run, self.blocking_client(method), BLOCKING, method, command, is_read, id))

    async def _run[T](
        self, client: Client, caller: Caller, method: str, command: Command[T], is_read: bool, id: object
    ) -> T:
        await self.wait_for_earlier_turns(caller)
        if is_read:
            await release_for_reader(caller, id)
            return await self.read(client, caller, f"{method}()", command)
        return await caller.run(client, f"{method}()", command)

    async def read[T](
        self, client: Client, caller: Caller, feature: str, command: Command[T], seconds: float = inf
    ) -> T:
        """Like `Caller.run`, for a command that changes nothing. If the app stops, the next client runs it."""
        try:
            return await caller.run(client, feature, command, seconds)
        except SystemStopped, StoreClosed:
            if (successor := self.client()) is client:
                raise
        return await caller.run(successor, feature, command, seconds)

    async def wait_for_earlier_turns(self, caller: Caller) -> None:
        """In an entity's turn, wait until its earlier turns have committed, so that their jobs exist."""
        running = None if current_cell() is None else self.running()
        if running is not None and running.entities is not None and (turn := calling_turn()) is not None:
            await caller.call(running, turn.wait_committed)

    async def enqueue(self, requests: Sequence[JobRequest], connection: object, *, is_batch: bool) -> list[str]:
        """Store one job or a batch, from Trio or asyncio, and return the ids. Raises like `Job.enqueue`."""
        client = self.client()
        if connection is not None:
            if not client.ignores_connection:
                return await self._inserter_for(client).store(client, async_caller(), requests, connection)
            check_unused(connection, is_async=True)
        try:
            return await client.call(partial(client.enqueue, requests, is_batch))
        except SystemStopped as error:
            raise requests[0].failure("the app has stopped", may_be_stored=True) from error

    def enqueue_blocking(
        self, method: str, requests: Sequence[JobRequest], connection: object, *, is_batch: bool
    ) -> list[str]:
        """Like `enqueue`, but block. Without `connection`, the jobs wait for the transactions of the web framework."""
        client = self.blocking_client(method)
        release_ended()
        if connection is not None:
            return self._store_blocking(client, connection, is_batch, requests)
        try:
            joined = self._transaction(client)
        except StoreError as error:
            raise requests[0].failure(str(error)) from error
        blocks = Framework.current.open_blocks()
        if blocks and self.override is None and client.has_table and any(each is not joined for each in blocks):
            store = partial(self._store_blocking, client, joined, is_batch)
            return enqueue_held(self, requests, blocks, store, joined)
        return self._store_blocking(client, joined, is_batch, requests)

    def _store_blocking(
        self, client: Client, connection: object, is_batch: bool, requests: Sequence[JobRequest]
    ) -> list[str]:
        if connection is not None:
            if not client.ignores_connection:
                return run_blocking(self._inserter_for(client).store, client, BLOCKING, requests, connection)
            check_unused(connection, is_async=False)
        try:
            return client.call_blocking(partial(client.enqueue, requests, is_batch))
        except SystemStopped as error:
            raise requests[0].failure("the app has stopped", may_be_stored=True) from error

    def find_blocking(self, method: str, id: str) -> JobDetails | None:
        """Return a job, even if it has not yet committed in the transaction of the web framework."""
        client = self.blocking_client(method)
        run_blocking(release_for_reader, BLOCKING, id)
        found = run_blocking(lambda: self.read(client, BLOCKING, f"{method}()", lambda control: control.find(id)))
        if found is None and (connection := self._transaction(client)) is not None:
            return run_blocking(self._inserter_for(client).find, client, id, connection)
        return found

    async def cancel_uncommitted(self, queue: str, id: str, connection: object, caller: Caller) -> bool:
        """Cancel a job that only the transaction of `connection`, or else that of the web framework, can see."""
        client = self.client()
        if client.ignores_connection or not is_postgres_url(client.url):
            return False
        if connection is None and (caller.is_async or (connection := self._transaction(client)) is None):
            return False
        # The caller's transaction may be read-only, broken or older than the job's last change.
        if await self.read(client, caller, "cancel()", lambda control: control.find(id, prefix=0)) is not None:
            return False
        return await self._inserter_for(client).cancel(client, caller, queue, id, connection)

    def _transaction(self, client: Client) -> object:
        def is_reached_by(connection: object) -> bool:
            return run_blocking(self._inserter_for(client).is_reached_by, client, connection)

        return Framework.current.transaction(client.url, is_reached_by)

    def _inserter_for(self, client: Client) -> Inserter:
        """Return what stores jobs on the callers' connections. Raises `InvalidSetting` and `StoreUrlInvalid`."""
        url, name, inserter = client.url, self.registry.name, self._inserter
        if inserter is None or inserter.url != url:
            if not is_postgres_url(url) or simulated_environment() is not None:
                raise InvalidSetting(
                    f"connection= needs a PostgreSQL store, but app {name!r} uses {redact(url, brief=True)}. Enqueue "
                    "after the commit, without connection=. In a test, use `with app.testing()`."
                )
            blocking_store(url, name, self.registry)  # It checks the URL and the driver, and does not connect.
            with no_fork:
                from ._borrowed import Inserter  # noqa: PLC0415 (under the lock)

            inserter = self._inserter = Inserter(self.registry, url)
        return inserter
