"""Dropped connections, and stores that are slow, locked or unreachable.

These tests have workers of their own, with a short timeout, which reach PostgreSQL through a proxy.
"""

import sqlite3
import time
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import cache
from uuid import uuid4

import psycopg
import pytest
from anyio.from_thread import start_blocking_portal
from trio.testing import wait_all_tasks_blocked

from actors.app import EnqueueFailed
from leases import OutcomeUnknown, StoreUnavailable
from tests._postgres import PostgresServer, sql
from tests.leases._proxy import open_proxy

from ._differences import FULL_QUEUE, LOST_REPLY
from ._routes import DATABASES, Deployment, Route, eventually, on, select
from ._shop import WORKERS, Add

pytestmark = pytest.mark.system

STORE_TIMEOUT = 2
LONGER = STORE_TIMEOUT + 0.5


class Proxy:
    """A `TcpProxy` for synchronous tests."""

    def __init__(self, stack, target):
        self._loop = stack.enter_context(start_blocking_portal("trio"))
        self._proxy = stack.enter_context(self._loop.wrap_async_context_manager(open_proxy(target)))
        self.endpoint = self._proxy.endpoint

    def drop_connections(self):
        self._loop.call(self._proxy.cut)
        self._loop.call(wait_all_tasks_blocked)  # The proxy's tasks close the sockets.

    @contextmanager
    def losing_the_reply_to(self, text):
        """Drop the first connection that sends `text`, when the server has answered."""
        cut = self._loop.call(lambda: self._proxy.cut_answer(request=text.encode()))
        yield
        assert cut.done.is_set()

    @contextmanager
    def unreachable(self):
        self._loop.call(self._proxy.reject)
        self.drop_connections()
        try:
            yield
        finally:
            self._loop.call(self._proxy.heal)


@pytest.fixture(scope="module")
def faulty_deployment_on(tmp_path_factory):
    @cache
    def deployment_on(store):
        worker, timeout = WORKERS[f"faulty-{store}"], f"timeout={STORE_TIMEOUT}"
        if store == "sqlite":
            url = f"sqlite:{tmp_path_factory.mktemp('app')}/app.db"
            return Deployment(stack, worker, f"{url}?{timeout}", f"{url}?timeout=60")
        server = stack.enter_context(PostgresServer())
        proxy, url = Proxy(stack, server.endpoint), server.url()
        through_proxy = f"{url.replace(server.endpoint, proxy.endpoint)}?{timeout}"
        return Deployment(stack, worker, through_proxy, f"{url}?timeout=60", proxy)

    with ExitStack() as stack:
        yield deployment_on


@pytest.fixture
def route(request, faulty_deployment_on):
    with closing(Route(request.param, faulty_deployment_on(request.param.store))) as route:
        yield route


@contextmanager
def open_routes(names, deployment_on):
    """Open several routes, so that they wait out one long fault together. Each has made a call."""
    with ExitStack() as stack:
        routes = [stack.enter_context(closing(Route(name, deployment_on(name.store)))) for name in names]
        for route in routes:
            route.idle.enqueue("before")
        yield routes


# -- dropped connections


@on("postgresql")
def test_an_enqueue_replaces_a_dropped_connection(route):
    route.idle.enqueue("before")
    route.deployment.proxy.drop_connections()
    route.idle.enqueue("after")
    assert route.labels("idle") == ["after", "before"]


@on("postgresql", but=["connection"])
def test_other_calls_replace_a_dropped_connection(route):
    id, counter, drop = route.idle.enqueue("a"), route.counter(), route.deployment.proxy.drop_connections
    drop()
    assert route.idle.get(id).state == "waiting"
    drop()
    assert route.idle.cancel(id)
    drop()
    assert counter.ask(Add()) == 1


@on("postgresql")
def test_a_lost_reply_stores_the_job_once(route):
    route.idle.enqueue("before")
    with route.deployment.proxy.losing_the_reply_to(label := uuid4().hex), route.expecting(LOST_REPLY):
        id = route.idle.enqueue(label)
        assert [each.id for each in route.stored("idle") if each.arguments["label"] == label] == [id]


@on("postgresql", but=["entity"])
def test_a_lost_reply_stores_the_batch_once(route):
    route.idle.enqueue("before")
    with route.deployment.proxy.losing_the_reply_to(label := uuid4().hex), route.expecting(LOST_REPLY):
        ids = route.enqueue_many([route.idle.prepare(label), route.idle.options(unique=label).prepare(label)])
        assert [each.id for each in route.stored("idle") if each.arguments["label"] == label] == ids[::-1]


@on("postgresql", but=["connection"])
def test_a_read_that_fails_on_a_pooled_connection_is_repeated(route):
    def read():
        route.idle.get(id)  # It leaves a connection in the pool.
        with route.deployment.proxy.losing_the_reply_to(id), suppress(StoreUnavailable):
            return route.idle.get(id)

    id = route.idle.enqueue("a")
    assert any(read() for _ in range(5))  # A running app can take that connection, and a new one gets no second try.


@on("postgresql", but=["connection"])
def test_result_outlasts_a_lost_reply(route):
    route.finish("work", id := route.work.enqueue("a"))
    with route.deployment.proxy.losing_the_reply_to(id):
        assert route.work.result(id) is None


@on("postgresql", but=["connection"])
def test_a_lost_reply_to_a_cancellation_is_an_unknown_outcome(route):
    id = route.shop.idle.enqueue_sync("a")
    assert route.idle.get(id).state == "waiting"
    with route.deployment.proxy.losing_the_reply_to(id), pytest.raises(OutcomeUnknown):
        route.idle.cancel(id)
    eventually(lambda: route.shop.idle.get_sync(id).state == "cancelled")
    assert (route.idle.cancel(id), route.idle.get(id).state) == (False, "cancelled")


@on("postgresql", but=["connection"])
def test_a_lost_reply_applies_a_request_once(route):
    counter, text = route.counter(), uuid4().hex[:7]
    amount = int.from_bytes(text.encode())  # MessagePack has these bytes, both in the request and in the new state.
    with route.deployment.proxy.losing_the_reply_to(text):
        assert counter.ask(Add(amount)) == amount
    assert counter.ask(Add(0)) == amount


# -- slow stores


@contextmanager
def locked(url):
    """Keep every other connection from writing jobs."""
    url = url.partition("?")[0]
    if url.startswith("sqlite:"):
        with closing(sqlite3.connect(url.removeprefix("sqlite:"), timeout=60)) as connection:
            connection.execute("BEGIN IMMEDIATE")
            yield
    else:
        with psycopg.connect(url) as connection:
            connection.execute("LOCK tenure_jobs IN EXCLUSIVE MODE")
            yield


@pytest.mark.parametrize("store", DATABASES)
def test_an_enqueue_outlasts_a_lock_that_outlasts_the_timeout(store, faulty_deployment_on):
    with open_routes(select(store, one_spelling=True), faulty_deployment_on) as routes:
        with locked(routes[0].deployment.direct_url):
            calls = [route.start(route.idle.prepare(str(route.name))) for route in routes]
            time.sleep(LONGER)
        for route, call in zip(routes, calls, strict=True):
            eventually(lambda: route.shop.idle.get_sync(call.result()))  # noqa: B023
            assert route.labels("idle").count(str(route.name)) == 1


@pytest.mark.parametrize("store", DATABASES)
def test_a_request_outlasts_a_lock_that_outlasts_the_timeout(store, faulty_deployment_on):
    with open_routes(select(store, but=["connection"], one_spelling=True), faulty_deployment_on) as routes:
        with locked(routes[0].deployment.direct_url):
            calls = [route.start(route.counter().call("ask", Add(), timeout=60)) for route in routes]
            time.sleep(LONGER)
        assert [call.result() for call in calls] == [1] * len(routes)


@on("postgresql", but=["entity"], one_spelling=True)
def test_a_batch_may_take_longer_than_the_timeout(route):
    route.idle.enqueue("before")
    url = route.deployment.direct_url
    sql(
        url,
        f"""CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql
                AS $$BEGIN PERFORM pg_sleep({LONGER / 2}); RETURN NEW; END$$;
            CREATE TRIGGER slow BEFORE INSERT ON tenure_jobs FOR EACH ROW EXECUTE FUNCTION slow()""",
    )
    try:
        route.enqueue_many([route.idle.prepare("slow")] * 2)
    finally:
        sql(url, "DROP FUNCTION slow CASCADE")
    assert route.labels("idle") == ["before", "slow", "slow"]


@contextmanager
def standby_down(url):
    def require(names):
        sql(url, f"ALTER SYSTEM SET synchronous_standby_names = '{names}'")
        sql(url, "SELECT pg_reload_conf()")

    def commit_waits():
        with closing(psycopg.connect(url.partition("?")[0])) as connection:
            connection.pgconn.send_query(b"SELECT pg_logical_emit_message(true, 'probe', '')")
            time.sleep(0.05)
            return sql(url, "SELECT 1 FROM pg_stat_activity WHERE wait_event = 'SyncRep'")

    require("absent")
    try:
        eventually(commit_waits)  # The checkpointer applies the setting, a moment after the reload.
        yield
    finally:
        require("")


@on("postgresql", but=["connection", "entity"], one_spelling=True)
def test_a_write_that_no_standby_has_confirmed_is_not_read(route):
    id = route.idle.enqueue("a")
    with standby_down(route.deployment.direct_url):
        with pytest.raises((OutcomeUnknown, StoreUnavailable)):  # The second, if a heartbeat is in doubt already.
            route.idle.cancel(id)
        with pytest.raises(StoreUnavailable):
            route.idle.get(id)
    route.idle.cancel(id)
    assert route.idle.get(id).state == "cancelled"


@pytest.mark.slow
def test_an_enqueue_gives_up_after_30_seconds_and_the_job_is_not_stored(deployment_on, faulty_deployment_on):
    """One test has both causes, a full queue and an unreachable store, because each takes those 30 s."""
    names = select(one_spelling=True)
    waiting = [name for name in names if FULL_QUEUE.result_on(name) == FULL_QUEUE.usual]
    with (
        open_routes(waiting, deployment_on) as full,
        open_routes([name for name in waiting if name.store == "postgresql"], faulty_deployment_on) as cut_off,
    ):
        for route in {route.deployment: route for route in full}.values():
            route.fill()
        with cut_off[0].deployment.proxy.unreachable():
            calls = {route: route.start(route.small.prepare("extra")) for route in full + cut_off}
            errors = {route: call.exception() for route, call in calls.items()}
        for route, error in errors.items():
            problem = "its queue was full" if route in full else "the store was unavailable"
            assert isinstance(error, EnqueueFailed), route.name
            assert f"Cannot enqueue small: {problem} for 30 s" in str(error), route.name
            assert ("The job was not stored" in str(error)) != error.may_be_stored, route.name
            if route.name.caller == "no_app":  # In a running app, the deadline can cancel an insert.
                assert not error.may_be_stored, route.name
            assert "extra" not in route.labels("small")
