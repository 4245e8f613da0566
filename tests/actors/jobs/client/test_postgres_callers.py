"""On PostgreSQL, a process without a running app follows the same rules as one that runs it."""

import re
import secrets
import signal
import threading
from concurrent.futures import ThreadPoolExecutor, wait

import psycopg
import pytest
import trio

from actors.app import App, EnqueueFailed
from leases import NewerFormat, OutcomeUnknown, StoreUnavailable
from tests._postgres import PostgresServer, sql, until
from tests._subprocess import TIMEOUT
from tests.leases._proxy import open_proxy

from .test_callers import producer, run_script

OTHERS = "FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'tenure'"
WAITING = "FROM pg_stat_activity WHERE wait_event = 'SyncRep'"


@pytest.fixture
def url(postgres):
    return postgres.create_database()


def before_each_insert(url, statement):
    sql(
        url,
        f"""CREATE FUNCTION hook() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN {statement}; RETURN NEW; END $$;
        CREATE TRIGGER hook BEFORE INSERT ON tenure_jobs FOR EACH ROW EXECUTE FUNCTION hook()""",
    )


def disconnect_clients(url):
    sql(url, f"SELECT pg_terminate_backend(pid) {OTHERS}")
    trio.run(until, url, f"SELECT 1 {OTHERS} HAVING count(*) = 0")


def set_standby(url, name):
    sql(url, f"ALTER SYSTEM SET synchronous_standby_names = '{name}'")
    sql(url, "SELECT pg_reload_conf()")


@pytest.mark.system
@pytest.mark.parametrize("error", [OutcomeUnknown, InterruptedError])
def test_a_write_that_no_standby_has_confirmed_is_not_read(error, monkeypatch):
    def interrupt(*_):
        raise InterruptedError

    def end_the_wait():
        trio.run(until, url, f"SELECT 1 {WAITING}")
        if error is OutcomeUnknown:
            sql(url, f"SELECT pg_cancel_backend(pid) {WAITING}")
        else:
            signal.pthread_kill(main_thread, signal.SIGUSR1)

    if error is InterruptedError and not psycopg.capabilities.has_cancel_safe():
        pytest.skip("needs libpq 17 or newer to cancel the statement")
    monkeypatch.setattr("leases._sql.postgres._blocking.CANCEL_GRACE", TIMEOUT)
    main_thread, previous = threading.get_ident(), signal.signal(signal.SIGUSR1, interrupt)
    try:
        with PostgresServer() as server, ThreadPoolExecutor() as threads:
            url = server.create_database()
            job_id = (work := producer(f"{url}?timeout=60")).enqueue_sync()
            set_standby(url, "absent")
            server.stop()
            server.start()
            threads.submit(end_the_wait)
            with pytest.raises(error):
                work.cancel_sync(job_id)
            trio.run(until, url, f"SELECT 1 {WAITING} HAVING count(*) = 0")  # The abandoned backend has ended.
            refused = threads.submit(work.get_sync, job_id)
            while not wait([refused], timeout=0.01).done:
                sql(url, f"SELECT pg_cancel_backend(pid) {WAITING}")
            with pytest.raises(StoreUnavailable):
                refused.result()
            set_standby(url, "")
            assert work.get_sync(job_id).state == "cancelled"
    finally:
        signal.signal(signal.SIGUSR1, previous)


@pytest.mark.system
def test_a_batch_may_take_longer_than_the_timeout(url):
    app = App("shop", store=f"{url}?timeout=1")

    @app.job
    def work(): ...

    producer(f"{url}?timeout=60").enqueue_sync()
    before_each_insert(url, "PERFORM pg_sleep(1)")
    ids = app.enqueue_many_sync([work.prepare(), work.prepare()])
    assert {(each,) for each in ids} < set(sql(url, "SELECT id FROM tenure_jobs"))


async def test_a_read_replaces_a_connection_that_was_dropped_while_idle(postgres, url):
    async with open_proxy(postgres.endpoint) as proxy:
        work = producer(f"{url}?sslmode=disable&timeout=60".replace(postgres.endpoint, proxy.endpoint))
        job_id = await work.enqueue()
        for _ in range(2):  # The second time, the statement is prepared already.
            cut = proxy.cut_answer()
            assert (await work.get(job_id)).state == "waiting"
            assert cut.done.is_set()
        assert proxy.accepted == 3


def test_a_wait_for_a_lock_ends_before_the_deadline_so_that_the_outcome_is_known(url):
    (work := producer(f"{url}?timeout=600")).enqueue_sync()
    setting = "(SELECT 'waits ' || setting FROM pg_settings WHERE name = 'lock_timeout')"
    before_each_insert(url, f"RAISE insufficient_privilege USING MESSAGE = {setting}")
    with pytest.raises(EnqueueFailed) as caught:
        work.enqueue_sync()
    assert 0 < int(re.search(r"waits (\d+)", str(caught.value))[1]) < 30_000


def test_tables_that_a_restore_has_dropped_are_unavailable_and_not_created_again(url):
    job_id = (work := producer(f"{url}?timeout=60")).enqueue_sync()
    sql(url, "ALTER SCHEMA public RENAME TO restoring; CREATE SCHEMA public")
    for _ in range(2):  # The second call has a new connection.
        with pytest.raises(StoreUnavailable):
            work.get_sync(job_id)
    sql(url, "DROP SCHEMA public; ALTER SCHEMA restoring RENAME TO public")  # This fails unless it is empty.
    assert work.get_sync(job_id).state == "waiting"


def test_a_new_connection_notices_a_migration(url):
    job_id = (work := producer(f"{url}?timeout=60")).enqueue_sync()
    sql(url, "UPDATE tenure_job_meta SET format = 99")
    disconnect_clients(url)
    with pytest.raises(NewerFormat):
        work.get_sync(job_id)


def test_hints_follow_tables_that_were_replaced(url, monkeypatch):
    def next_hint():
        with psycopg.connect(url, autocommit=True) as listener:
            listener.execute("LISTEN tenure_jobs")
            work.enqueue_sync()
            hint, *_ = listener.notifies(timeout=TIMEOUT, stop_after=1)
            return hint.payload

    monkeypatch.setattr("actors._jobs.table._postgres._hints.WINDOW", 0)
    work = producer(f"{url}?timeout=60")
    before = next_hint()
    sql(url, "UPDATE tenure_job_meta SET id = 'replaced'")
    disconnect_clients(url)
    work.enqueue_sync()  # This one connects.
    after = next_hint()
    work = producer(f"{url}?timeout=60")
    assert before != after == next_hint()


def test_a_rejected_notification_is_logged_and_fails_no_enqueue(url, caplog):
    sql(
        url,
        """CREATE FUNCTION public.pg_notify(text, text) RETURNS void LANGUAGE plpgsql
        AS $$ BEGIN RAISE program_limit_exceeded; END $$""",
    )
    work = producer(f"{url}?timeout=60&options=-csearch_path=public,pg_catalog")
    ids = [work.enqueue_sync() for _ in range(3)]
    assert sorted(sql(url, "SELECT id FROM tenure_jobs")) == sorted((each,) for each in ids)
    assert "Cannot send NOTIFY" in caplog.text


def test_a_role_with_fewer_privileges_makes_the_calls_that_it_may(url, caplog):
    job_id = producer(url).enqueue_sync()
    role = f"role_{secrets.token_hex(4)}"
    sql(url, f"CREATE ROLE {role} LOGIN PASSWORD 'test'; GRANT SELECT ON ALL TABLES IN SCHEMA public TO {role}")
    work = producer(f"{url}?user={role}&password=test")
    assert work.get_sync(job_id).state == "waiting"
    assert not caplog.records
    with pytest.raises(EnqueueFailed, match=r"tenure_jobs.*was not stored"):
        work.enqueue_sync()


def test_a_role_that_may_only_use_the_job_tables_recovers_from_an_unknown_outcome(url):
    producer(url).enqueue_sync()
    role = f"role_{secrets.token_hex(4)}"
    sql(url, f"CREATE ROLE {role} LOGIN PASSWORD 'test'; GRANT ALL ON ALL TABLES IN SCHEMA public TO {role}")
    sql(url, f"REVOKE UPDATE ON tenure_store FROM {role}; CREATE SEQUENCE tries; GRANT ALL ON tries TO {role}")
    before_each_insert(url, "PERFORM pg_terminate_backend(pg_backend_pid()), pg_sleep(1) WHERE nextval('tries') = 1")
    work = producer(f"{url}?user={role}&password=test")
    assert work.get_sync(work.enqueue_sync()).state == "waiting"
    assert sql(url, "SELECT last_value FROM tries") == [(2,)]


async def test_another_program_on_the_port_is_reported_at_once():
    async def answer_http_only(stream):
        if (await stream.receive_some()).startswith(b"OPTIONS"):
            await stream.send_all(b"HTTP/1.0 200 OK\r\n\r\n")

    async with trio.open_nursery() as nursery:
        listeners = await trio.open_tcp_listeners(0, host="127.0.0.1")
        await nursery.start(trio.serve_listeners, answer_http_only, listeners)
        with pytest.raises(EnqueueFailed, match="is not PostgreSQL"):
            await producer(f"postgresql://127.0.0.1:{listeners[0].socket.getsockname()[1]}/shop").enqueue()
        nursery.cancel_scope.cancel()


def test_unused_connections_are_closed_by_the_next_call(url, monkeypatch):
    (work := producer(f"{url}?timeout=60")).enqueue_sync()
    with ThreadPoolExecutor(8) as threads, psycopg.connect(url) as other:
        other.execute("LOCK tenure_jobs")
        calls = [threads.submit(work.enqueue_sync) for _ in range(8)]
        trio.run(until, url, f"SELECT 1 {OTHERS} AND wait_event_type = 'Lock' HAVING count(*) = 4")
    assert len({call.result() for call in calls}) == 8
    assert sql(url, f"SELECT count(*) {OTHERS}") == [(4,)]
    monkeypatch.setattr("leases._sql.postgres._pool._MAX_IDLE", 0)
    work.enqueue_sync()
    trio.run(until, url, f"SELECT 1 {OTHERS} HAVING count(*) = 1")


def test_forked_children_draw_their_own_numbers_to_decide_who_counts_a_queue(url):
    producer(url).enqueue_sync()
    body = """
        from actors._jobs.table._postgres import _store

        def plain_insert(app, jobs, luck, *rest, original=_store.plain_insert):
            print(luck, flush=True)
            return original(app, jobs, luck, *rest)

        work.enqueue_sync(0)
        _store.plain_insert, _store._values.COUNT_EVERY = plain_insert, 0
        for _ in range(2):
            if (pid := os.fork()) == 0:
                work.enqueue_sync(1)
                os._exit(0)
            os.waitpid(pid, 0)
    """
    status, numbers, errors = run_script(body, url)
    assert (status, len(set(numbers.split())), errors) == (0, 2, "")


def test_a_child_that_is_forked_during_a_call_does_not_cancel_the_statement_of_its_parent(url):
    body = """
        import psycopg, signal

        def fork(*_):
            if (pid := os.fork()) == 0:
                sys.exit()
            os.waitpid(pid, 0)
            other.commit()

        def interrupt():
            blocked = "SELECT FROM pg_locks WHERE NOT granted AND relation = 'tenure_jobs'::regclass"
            while not other.execute(blocked).rowcount:
                pass
            signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)

        job_id = work.enqueue_sync(0)
        signal.signal(signal.SIGUSR1, fork)
        with psycopg.connect(sys.argv[1].partition("?")[0]) as other:
            other.execute("LOCK tenure_jobs")
            threading.Thread(target=interrupt).start()
            try:
                print(work.get_sync(job_id).state)
            except SystemExit:
                os._exit(0)
    """
    assert run_script(body, f"{url}?timeout=60") == (0, "waiting\n", "")


@pytest.mark.system
def test_threads_can_switch_at_any_line_while_they_wait_for_a_connection(url):
    body = """
        import time

        def trace(frame, event, argument):
            if frame.f_code.co_filename.endswith("leases/_sql/postgres/_blocking.py"):
                time.sleep(0.0001)
                return trace

        threading.settrace(trace)
        for _ in range(12):
            threading.Thread(target=lambda: [work.enqueue_sync(number) for number in range(20)]).start()
    """
    assert run_script(body, f"{url}?timeout=60") == (0, "", "")
    assert sql(url, "SELECT count(*) FROM tenure_jobs") == [(240,)]
