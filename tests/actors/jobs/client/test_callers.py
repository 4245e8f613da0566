"""Enqueue and ask from any code: Trio, asyncio, threads, forked processes and scripts, on real stores."""

import asyncio
import sqlite3
import textwrap
import threading
from contextlib import asynccontextmanager, closing

import pytest
import trio
from fastapi import FastAPI
from fastapi.testclient import TestClient

from actors import Actor, aio, handles
from actors.app import App, EnqueueFailed, current_job
from actors.entities import Entity
from actors.mq import channels
from leases import StoreUrlInvalid
from tests._postgres import PostgresServer, sql, until as until_row
from tests._subprocess import TIMEOUT, Child
from tests.actors.app._support import SIMULATED, Get, failed_jobs, until
from tests.leases._etcd import EtcdServer
from tests.leases._proxy import open_proxy


class Local(Actor[Get]):
    @handles(Get)
    def get(self, msg):
        return "local"


class Durable(Entity[Get, int]):
    @handles(Get)
    def get(self, msg):
        return self.key


def run_on(host, main):
    """Run `main(sleep)` on an event loop."""
    return trio.run(main, trio.sleep) if host == "trio" else asyncio.run(main(asyncio.sleep))


async def wait(event, sleep):
    for _ in range(int(TIMEOUT / 0.01)):
        if event.is_set():
            return
        await sleep(0.01)
    raise TimeoutError


@pytest.mark.parametrize("host", ["trio", "asyncio"])
@pytest.mark.parametrize("kind", ["trio", "asyncio", "def", "def with asyncio.run", "def with trio.run"])
def test_the_host_and_every_kind_of_job_can_enqueue_and_ask(tmp_path, host, kind):
    app = App("shop", store=f"sqlite:{tmp_path}/shop.db", loop="asyncio" if kind == "asyncio" else "trio")
    app.actor(Local)
    app.entity(Durable)
    seen, done = [], threading.Event()

    async def ask():
        return await app.ref(Local).ask(Get()), await app.ref(Durable, "durable").ask(Get())

    @app.job
    def last(parent: str):
        seen.append(parent)
        done.set()

    async def body():
        await (asyncio.sleep if "asyncio" in kind else trio.sleep)(0.001)
        seen.append(await ask())
        app.ref(Local).tell(Get())
        await last.enqueue(current_job().id)

    def in_thread():
        if kind == "def":
            seen.append(trio.from_thread.run(ask))
            last.enqueue_sync(current_job().id)
        elif "asyncio" in kind:
            asyncio.run(body())
        else:
            trio.run(body)

    first = app.job(name="first", retries=0)(in_thread if kind.startswith("def") else body)

    async def main(sleep):
        async with app.open():
            assert await ask() == ("local", "durable")
            with pytest.raises(RuntimeError, match=r"Use `await first.enqueue"):
                first.enqueue_sync()
            job_id = await first.enqueue()
            await wait(done, sleep)
        return job_id

    job_id = run_on(host, main)
    assert seen == [("local", "durable"), job_id]


@pytest.mark.actor_system(unread_failures=RuntimeError)
@pytest.mark.parametrize("host", ["trio", "asyncio"])
@pytest.mark.parametrize(("loop", "needed"), [("trio", "asyncio"), ("asyncio", "trio")])
@pytest.mark.parametrize("seconds", [0, 0.01])
def test_awaiting_the_other_library_fails_with_the_option_to_use(tmp_path, host, loop, needed, seconds):
    url = f"sqlite:{tmp_path}/shop.db"
    app, started = App("shop", store=url), threading.Event()

    @app.job(retries=0, loop=loop)
    async def work():
        started.set()
        await (asyncio.sleep if needed == "asyncio" else trio.sleep)(seconds)

    async def main(sleep):
        async with app.open():
            await work.enqueue()
            await wait(started, sleep)

    run_on(host, main)
    (letter,) = trio.run(failed_jobs, url, "work")
    assert f"Pass loop='{needed}'" in letter.fate.error


@pytest.mark.actor_system(unread_failures=TimeoutError)
async def test_an_asyncio_job_is_cancelled_at_its_timeout():
    app, cancelled = App("shop", store="embedded:", loop="asyncio"), []

    @app.job(timeout=0.1)
    async def work():
        try:
            await asyncio.sleep(1000)
        except asyncio.CancelledError:
            cancelled.append(current_job().id)
            raise

    async with app.open():
        job_id = await work.enqueue()
        await until(lambda: cancelled and app.system.crashes)
    assert cancelled[0] == job_id


@pytest.mark.actor_system(unread_failures=RuntimeError)
async def test_a_def_job_that_uses_trio_fails_instead_of_running_again():
    app, runs = App("shop", store="embedded:"), []

    @app.job(retries=0)
    def work():
        runs.append(None)
        trio.current_time()

    async with app.open():
        await work.enqueue()
        await until(lambda: app.system.crashes)
    assert len(runs) == 1


@pytest.mark.tenure_simulation(seeds=1)
async def test_enqueue_sync_works_in_a_simulated_thread(simulation):
    app, ran = App("shop", store=SIMULATED), []

    @app.job
    def count_down(number: int):
        ran.append(number)
        if number:
            count_down.enqueue_sync(number - 1)

    async with app.open():
        await count_down.enqueue(2)
        await until(lambda: ran == [2, 1, 0])


@pytest.mark.parametrize("has_own_lifespan", [False, True])
def test_fastapi_runs_the_app_and_its_admin_in_the_lifespan(url, has_own_lifespan):
    app, ran, done = App("shop", store=url), [], threading.Semaphore(0)

    @asynccontextmanager
    async def lifespan(api):
        async with app.lifespan(api):
            yield

    api = FastAPI(lifespan=lifespan if has_own_lifespan else app.lifespan)
    api.mount("/admin", app.admin)

    @app.job
    async def work():
        ran.append(current_job().id)
        done.release()

    @api.post("/async")
    async def from_the_loop():
        return await work.enqueue()

    @api.post("/def")
    def from_a_thread():
        return work.enqueue_sync()

    with TestClient(api, base_url="http://localhost") as client:
        ids = [client.post(path).json() for path in ("/async", "/def")]
        assert all(done.acquire(timeout=TIMEOUT) for _ in ids)
        assert client.get("/admin/readyz").status_code == 200
    assert sorted(ran) == sorted(ids)


@pytest.mark.parametrize("admin", [None, aio.AdminApp(hosts=["shop.example"])], ids=["default", "given"])
def test_the_admin_token_file_comes_from_the_environment(tmp_path, monkeypatch, caplog, admin):
    (file := tmp_path / "token").touch(0o600)
    file.write_text(token := "0123456789abcdef" * 4)
    monkeypatch.setenv("TENURE_ADMIN_TOKEN_FILE", str(file))
    app = App("shop", store="embedded:", admin=admin)
    api = FastAPI(lifespan=app.lifespan)
    api.mount("/admin", app.admin)
    with TestClient(api, base_url="http://localhost") as client:
        assert "Tenure-Redacted" in client.get("/admin/tree.json").headers
        assert "Tenure-Redacted" not in client.get("/admin/tree.json", headers={"Tenure-Token": token}).headers
    assert "App 'shop' has no jobs" in caplog.text


# -- without a running app

PRELUDE = """
import asyncio, multiprocessing, os, sys, threading, trio
from actors.app import App, EnqueueFailed

app = App("shop", store=sys.argv[1])

@app.job
def work(number: int) -> None:
    print("it ran")

@app.cron("* * * * * *")
def tick() -> None:
    print("it ticked")
"""

SCRIPTS = {
    "one job": ("work.enqueue_sync(0)", 1),
    "threads that outlive the main thread": (
        """
        def enqueue():
            threading.main_thread().join()
            for number in range(5):
                work.enqueue_sync(number)

        work.enqueue_sync(0)
        for _ in range(4):
            threading.Thread(target=enqueue).start()
        """,
        21,
    ),
    "async code": (
        """
        async def blocking():
            work.enqueue_sync(0)

        asyncio.run(work.enqueue(0))
        trio.run(work.enqueue, 0)
        asyncio.run(blocking())
        trio.run(blocking)
        """,
        4,
    ),
    "forks": (
        """
        for _ in range(2):
            work.enqueue_sync(0)
            if (pid := os.fork()) == 0:
                work.enqueue_sync(1)
                sys.exit()
            assert os.waitpid(pid, 0)[1] == 0
        """,
        4,
    ),
    "a pool while a thread enqueues": (
        """
        def enqueue(number):
            work.enqueue_sync(number)

        thread = threading.Thread(target=lambda: [enqueue(number) for number in range(20)])
        enqueue(0)
        thread.start()
        with multiprocessing.get_context("fork").Pool(2) as pool:
            pool.map(enqueue, range(4))
            pool.close()
            pool.join()
        thread.join()
        """,
        25,
    ),
    "forks during the first call": (
        """
        (thread := threading.Thread(target=work.enqueue_sync, args=[0])).start()
        for _ in range(5):
            if (pid := os.fork()) == 0:
                work.enqueue_sync(1)
                os._exit(0)
            assert os.waitpid(pid, 0)[1] == 0
        thread.join()
        """,
        6,
    ),
    "a fork of a running app": (
        """
        async def main():
            async with other.open():
                if (pid := os.fork()) == 0:
                    work.enqueue_sync(1)
                    work.enqueue_sync(2)
                    os._exit(0)
                assert (await trio.to_thread.run_sync(os.waitpid, pid, 0))[1] == 0

        other = App("other", store=sys.argv[1], jobs="none")
        other.job(work.__wrapped__)
        trio.run(main)
        """,
        2,
    ),
    "many threads": (
        """
        for _ in range(40):
            threading.Thread(target=lambda: [work.enqueue_sync(number) for number in range(5)]).start()
        assert all(thread.name.startswith(("Main", "Thread-")) for thread in threading.enumerate())
        """,
        200,
    ),
    "competing processes": (
        """
        def enqueue(_):
            for number in range(25):
                work.enqueue_sync(number)

        with multiprocessing.get_context("fork").Pool(8) as pool:
            pool.map(enqueue, range(8))
            pool.close()
            pool.join()
        """,
        200,
    ),
    "atexit": ("import atexit; atexit.register(work.enqueue_sync, 0); work.enqueue_sync(1)", 2),
}


def run_script(body, url, first=""):
    # Python warns about every fork of a process that has threads.
    program = first + PRELUDE + textwrap.dedent(body)
    with Child("-W", "ignore:This process:DeprecationWarning", "-c", program, url) as child:
        return child.finish()


@pytest.mark.parametrize("script", SCRIPTS)
def test_a_script_enqueues_and_exits_without_taking_over_any_work(url, script):
    body, count = SCRIPTS[script]
    assert run_script(body, url) == (0, "", "")
    (channel,) = trio.run(lambda: channels(url, cluster="shop"))
    assert (channel.name, channel.messages, channel.producers, channel.consumers) == ("work", count, (), ())


def stored(url):
    return sum(channel.messages for channel in trio.run(lambda: channels(url, cluster="shop")))


def test_a_call_starts_no_thread_and_imports_no_channel_client(url):
    body = "work.enqueue_sync(0); print(threading.active_count(), 'actors.mq._client' in sys.modules)"
    assert run_script(body, url) == (0, "1 False\n", "")


def test_an_atexit_handler_that_runs_last_enqueues_and_leaves_the_file_closed(tmp_path):
    url, first = f"sqlite:{tmp_path}/shop.db", "import atexit; atexit.register(lambda: work.enqueue_sync(0))"
    assert run_script("", url, first) == (0, "", "")
    assert [file.name for file in tmp_path.iterdir()] == ["shop.db"]
    assert stored(url) == 1


DAEMON = """
    def enqueue():
        while True:
            work.enqueue_sync(0)
            done.release()

    done = threading.Semaphore(0)
    threading.Thread(target=enqueue, daemon=True).start()
    done.acquire()
"""


def test_a_process_exits_while_a_daemon_thread_enqueues(url):
    assert run_script(DAEMON, url) == (0, "", "")
    assert stored(url) >= 1


@pytest.mark.system
def test_a_process_exits_while_a_daemon_thread_enqueues_into_etcd():
    with EtcdServer(name="daemon") as etcd:
        assert run_script(DAEMON, etcd.url("daemon"))[0] == 0


@pytest.mark.parametrize("patched", ["before the import", "after the import", "after a call"])
@pytest.mark.system
def test_greenlets_share_a_few_connections(url, patched):
    patch = "import warnings; from gevent import monkey; warnings.simplefilter('ignore'); monkey.patch_all()\n"
    body = {"before the import": "", "after the import": patch, "after a call": f"work.enqueue_sync(0); {patch}"}
    greenlets = """
        import gevent
        before = len(os.listdir("/dev/fd"))
        gevent.joinall([gevent.spawn(work.enqueue_sync, number) for number in range(300)], raise_error=True)
        assert len(os.listdir("/dev/fd")) - before < 12
    """
    first = patch if patched == "before the import" else ""
    assert run_script(body[patched] + textwrap.dedent(greenlets), url, first) == (0, "", "")
    assert stored(url) == 300 + (patched == "after a call")


INTERRUPT_EACH_LINE = """
    import signal

    def trace(frame, event, argument):
        global left
        if event == "line" and "/leases/" in frame.f_code.co_filename and (left := left - 1) == 0:
            signal.raise_signal(signal.SIGUSR1)
        return trace

    signal.signal(signal.SIGUSR1, handler)
    work.enqueue_sync(0)
    for line in range(1, 1000):
        left = line
        try:
            sys.settrace(trace)
            work.enqueue_sync(line)
        except KeyboardInterrupt:
            pass
        finally:
            sys.settrace(None)
        work.enqueue_sync(line)
        if left > 0:
            break
    print(line)
"""


@pytest.mark.parametrize("path", ["statement", "transaction"])
@pytest.mark.system
def test_a_signal_handler_can_enqueue_at_any_point_of_a_call(url, path):
    # Without the single statement, each call on SQLite is a transaction.
    body = "from leases.sqlite._database import Database; Database.autocommit = lambda *_: 0\n" * (
        path == "transaction"
    )
    body += "def handler(*_): work.enqueue_sync(-1)" + textwrap.dedent(INTERRUPT_EACH_LINE)
    status, lines, errors = run_script(body, url)
    assert (status, errors) == (0, "")
    assert int(lines) > 20
    assert stored(url) == 3 * int(lines)


@pytest.mark.system
def test_a_signal_handler_can_enqueue_while_a_call_opens_or_closes_the_file(tmp_path):
    body = "def handler(*_): work.enqueue_sync(-1)" + textwrap.dedent(INTERRUPT_EACH_LINE)
    # After `close`, a store connects and disconnects for each call, as it does at exit.
    close = "from actors._jobs.table._blocking import _stores; [each.close() for each in _stores.values()]\nfor line"
    body = body.replace("for line", close).replace("/leases/", "/_sqlite/_blocking.py")
    status, lines, errors = run_script(body, url := f"sqlite:{tmp_path}/shop.db")
    assert (status, errors) == (0, "")
    assert stored(url) == 3 * int(lines) > 60


@pytest.mark.system
def test_a_keyboard_interrupt_at_any_point_of_a_call_does_not_affect_the_next(url):
    body = "def handler(*_): raise KeyboardInterrupt" + textwrap.dedent(INTERRUPT_EACH_LINE)
    status, lines, errors = run_script(body, url)
    assert (status, errors) == (0, "")
    assert 20 < int(lines) < stored(url) <= 2 * int(lines) + 1


def producer(url, **options):
    """A job of an app that is not running."""

    def work(): ...

    return App("shop", store=url).job(**options)(work)


@pytest.fixture
def impatient(monkeypatch):
    monkeypatch.setattr("actors._jobs.client._on_demand.ENQUEUE_TIMEOUT", 0.2)


def test_a_locked_file_is_reported_as_not_stored(tmp_path, impatient):
    (work := producer(url := f"sqlite:{tmp_path}/shop.db")).enqueue_sync()
    with closing(sqlite3.connect(tmp_path / "shop.db")) as other:
        other.execute("BEGIN IMMEDIATE")
        with pytest.raises(EnqueueFailed, match=r"has locked the file.*was not stored"):
            work.enqueue_sync()
    work.enqueue_sync()
    assert stored(url) == 2


def test_a_file_that_was_deleted_is_created_again(tmp_path):
    (work := producer(url := f"sqlite:{tmp_path}/shop.db")).enqueue_sync()
    for file in tmp_path.iterdir():
        file.unlink()
    work.enqueue_sync()
    assert stored(url) == 1


def test_tables_of_a_newer_release_are_refused(url):
    (work := producer(url)).enqueue_sync()
    if url.startswith("sqlite:"):
        with closing(sqlite3.connect(url.removeprefix("sqlite:"))) as other, other:
            other.execute("UPDATE tenure_job_meta SET format = 99")
    else:
        sql(url, "UPDATE tenure_job_meta SET format = 99")
        work = producer(url)
    with pytest.raises(EnqueueFailed, match=r"99.*was not stored"):
        work.enqueue_sync()


async def test_a_lost_reply_or_a_closed_connection_stores_the_job_once(postgres):
    url = postgres.create_database()
    async with open_proxy(postgres.endpoint) as proxy:
        work = producer(f"{url}?sslmode=disable".replace(postgres.endpoint, proxy.endpoint))
        ids = [await work.enqueue(), await work.enqueue()]
        proxy.cut_answer()
        ids.append(await work.enqueue())
        proxy.cut()
        ids.append(await work.enqueue())
        assert proxy.accepted == 3
    assert sorted(sql(url, "SELECT id FROM tenure_jobs")) == sorted((each,) for each in ids)


@pytest.mark.system
async def test_a_dead_network_ends_a_call_with_its_true_outcome(postgres, request):
    async with open_proxy(postgres.endpoint) as proxy:
        url = f"{postgres.create_database()}?timeout=1".replace(postgres.endpoint, proxy.endpoint)
        await (work := producer(url, capacity=10)).enqueue()  # Each call to a small queue sends the same statement.
        request.getfixturevalue("impatient")
        proxy.blackhole()
        for outcome in "may be stored", "was not stored":  # The second call cannot connect.
            with pytest.raises(EnqueueFailed, match=outcome):
                await work.enqueue()


@pytest.mark.system
async def test_a_job_that_no_standby_has_confirmed_is_not_reported_as_stored():
    async def enqueue():
        await producer(f"{url}?timeout=60&options=-csynchronous_commit=off").enqueue()
        assert not needs_standby

    needs_standby, waiting = True, "FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
    with PostgresServer() as server:
        await producer(url := server.create_database()).enqueue()
        sql(url, "ALTER SYSTEM SET synchronous_standby_names = '*'")
        server.stop()
        server.start()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(enqueue)
            await until_row(url, f"SELECT pg_cancel_backend(pid) {waiting}")
            await until_row(url, "SELECT 1 FROM tenure_jobs HAVING count(*) = 2")
            await until_row(url, f"SELECT 1 {waiting}")  # The repeated insert finds the job, and waits again.
            needs_standby = False
            sql(url, "ALTER SYSTEM SET synchronous_standby_names = ''")
            sql(url, "SELECT pg_reload_conf()")
        assert sql(url, "SELECT count(*) FROM tenure_jobs") == [(2,)]


@pytest.mark.system
def test_threads_enqueue_through_pgbouncer(postgres):
    url = postgres.create_database()
    with postgres.pooler(default_pool_size=2) as endpoint:
        assert run_script(SCRIPTS["many threads"][0], url.replace(postgres.endpoint, endpoint)) == (0, "", "")
    assert stored(url) == 200


@pytest.mark.system
def test_a_script_waits_for_a_store_that_is_restarting(tmp_path):
    with PostgresServer() as server:
        url = server.create_database()
        server.stop()
        with Child("-c", f"{PRELUDE}print('starting', flush=True); work.enqueue_sync(0)", url) as child:
            child.expect("starting")
            server.start()
            assert child.finish()[0] == 0
        assert trio.run(lambda: channels(url, cluster="shop"))[0].messages == 1


def test_a_store_that_cannot_work_is_reported_at_once(tmp_path):
    (tmp_path / "notes.db").write_text("not a database " * 100)
    for store, error, text in (
        ("embedded:", RuntimeError, "would be lost"),
        ("mysql://db/shop", StoreUrlInvalid, "sqlite:PATH"),
        (f"sqlite:{tmp_path}/notes.db", EnqueueFailed, "was not stored"),
    ):

        def work(): ...

        with pytest.raises(error, match=text):
            App("shop", store=store).job(work).enqueue_sync()
