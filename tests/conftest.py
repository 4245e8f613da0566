"""Shared fixtures, Hypothesis profiles and the `row` mark. `_selection.py` chooses the tests of each run."""

import gc
import logging
import os
import random
import secrets
import signal
import zlib
from collections.abc import Generator
from contextlib import suppress
from importlib import import_module

import hypothesis
import pytest
from _pytest.terminal import TerminalReporter
from trio.testing import MockClock

from actors.testing._scheduler import seeded_scheduler
from tests._clocks import SLOW_RATE
from tests._scale import scaled
from tools.conformance import COMPLETE, ROOT, MalformedRow, row_of, rows_of

# Hypothesis's deadlines and its speed health check fail spuriously on loaded machines. Its examples are the same in
# every run; `--hypothesis-profile=random` searches for new ones.
_UNTIMED = hypothesis.settings(deadline=None, suppress_health_check=[hypothesis.HealthCheck.too_slow], print_blob=True)
hypothesis.settings.register_profile("random", _UNTIMED, derandomize=False)
hypothesis.settings.register_profile("fixed", _UNTIMED, derandomize=True, database=None, max_examples=scaled(20, 100))
hypothesis.settings.load_profile("fixed")

# Servers that `make test` unpacked are also found when pytest is run directly.
os.environ["PATH"] += f"{os.pathsep}{ROOT / '.servers' / 'bin'}"

pytest_plugins = ["tests._repeats", "tests._selection"]


def pytest_configure(config: pytest.Config) -> None:
    if signal.getsignal(signal.SIGINT) == signal.SIG_IGN:  # A shell ignores it in background jobs.
        signal.signal(signal.SIGINT, signal.default_int_handler)
    config.addinivalue_line("markers", 'row("suite:ID"): the row of a conformance suite that the test proves')


@pytest.hookimpl(wrapper=True)
def pytest_collection(session: pytest.Session) -> Generator[None, object, object]:
    """Make the collection of the whole suite cheaper. Every xdist worker repeats it."""
    gc.disable()
    try:
        if (worker := getattr(session.config, "workerinput", None)) and session.config.args == ["tests"]:
            # Rewriting assertions is most of a first run's collection. Each worker caches a share for the others.
            paths = sorted(ROOT.glob("tests/**/test_*.py"))
            for path in paths[int(worker["workerid"].removeprefix("gw")) :: worker["workercount"]]:
                with suppress(Exception, pytest.skip.Exception):  # collection imports it again, and reports this
                    import_module(".".join(path.relative_to(ROOT).with_suffix("").parts))
        return (yield)
    finally:
        # Tests that call `gc.collect()` must not rescan the collected items.
        gc.freeze()
        gc.enable()
        gc.set_threshold(20_000)


@pytest.fixture(scope="session")
def chromium() -> Generator[str]:
    """The DevTools address of the one browser that all tests share."""
    from benchmarks.page._browser import NoBrowser, browser
    from tests._missing import skip_or_fail
    from tests._temp_dirs import quick_place

    try:
        with browser(quick_place()) as address:
            yield address
    except NoBrowser as missing:
        skip_or_fail(str(missing))


@pytest.fixture(autouse=True, scope="module")
def _freeze_survivors() -> None:
    """Exempt what earlier modules have imported or cached from this module's garbage collections."""
    gc.collect()
    gc.freeze()


@pytest.fixture(autouse=True)
def _restore_log_levels() -> Generator[None]:
    """Undo the changes of a `tenure` command that ran in this process, which would hide records from later tests."""
    levels = {logger: logger.level for logger in map(logging.getLogger, ("tenure", "tenure.mq"))}
    yield
    for logger, level in levels.items():
        if logger.level != level:
            logger.setLevel(level)


@pytest.fixture
def slow_clock() -> MockClock:
    """A clock on which set-up and healthy calls cannot miss a short timeout. See `tests._clocks.real_time`."""
    return MockClock(rate=SLOW_RATE)


def pytest_runtest_setup(item: pytest.Item) -> None:
    for mark in item.iter_markers("usefixtures"):
        for name in {"mock_clock", "autojump_clock", "slow_clock"}.intersection(mark.args):
            pytest.fail(f"pytest-trio ignores a clock in `usefixtures`. Make `{name}` a parameter of the test.")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None]:
    """Seed Trio's scheduler and `random`, so that a test sees the same task order and delays in every run."""
    seed = zlib.crc32(f"{os.environ.get('TENURE_TEST_SEED', '')}{item.nodeid}".encode())
    random.seed(seed)
    with seeded_scheduler(seed):
        return (yield)


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    for item in items:
        for mark in item.iter_markers("row"):
            try:
                row_of(mark)
            except MalformedRow as error:
                raise pytest.UsageError(f"{item.nodeid}: {error}") from None


# A conformance test that skips at run time fails the run if its suite is in COMPLETE or CI is set.
SKIPPED = pytest.StashKey[list[str]]()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.skipped and not hasattr(report, "wasxfail"):
        rows = [(suite, row) for suite, row in rows_of(item) if suite in COMPLETE or os.environ.get("CI")]
        unproven = item.config.stash.setdefault(SKIPPED, [])
        unproven += [f"{item.nodeid}: proves {suite}:{row} and was skipped" for suite, row in rows]
    return report


def pytest_sessionfinish(session: pytest.Session) -> None:
    if session.config.stash.get(SKIPPED, []) and session.exitstatus == pytest.ExitCode.OK:
        session.exitstatus = pytest.ExitCode.TESTS_FAILED


def pytest_terminal_summary(terminalreporter: TerminalReporter, config: pytest.Config) -> None:
    for line in config.stash.get(SKIPPED, []):
        terminalreporter.write_line(line, red=True)


@pytest.fixture(scope="session")
def postgres():
    """A shared server. A test that stops its server needs its own `PostgresServer`."""
    from tests._postgres import PostgresServer

    with PostgresServer(max_wal_size="64MB", min_wal_size="32MB") as server:
        yield server


@pytest.fixture
def postgres_url(postgres):
    """The URL of an empty database, with a timeout that suits a loaded machine."""
    from tests._postgres import sql

    url = postgres.create_database()
    yield f"{url}?timeout=60"
    sql(postgres.url(), f"DROP DATABASE {url.rpartition('/')[2]} WITH (FORCE)")


@pytest.fixture
def postgres_schema(postgres):
    """The URL of an empty schema, which is much cheaper to create than a database."""
    from tests._postgres import sql

    name = f"test_{secrets.token_hex(4)}"
    sql(postgres.url(), f"CREATE SCHEMA {name}")
    yield f"{postgres.url()}?options=-csearch_path={name}&timeout=60"
    # A lookup of a routine reads those of that name in all schemas, so each remaining schema would slow later tests.
    others = "datname = current_database() AND backend_type = 'client backend' AND pid <> pg_backend_pid()"
    release_locks = f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE {others}"
    sql(postgres.url(), f"{release_locks}; DROP SCHEMA IF EXISTS {name} CASCADE")


@pytest.fixture
def sqlite_steps(monkeypatch):
    """Return a function that counts the steps of SQLite's virtual machine in the connections that the test opens."""
    import sqlite3

    ticks, connect, steps_per_tick = [], sqlite3.connect, 100

    def counting_connect(*args, **options):
        connection = connect(*args, **options)
        connection.set_progress_handler(lambda: ticks.append(None), steps_per_tick)
        return connection

    monkeypatch.setattr(sqlite3, "connect", counting_connect)
    return lambda: steps_per_tick * len(ticks)


@pytest.fixture
def umask():
    """Set the usual umask, under which every user can read new files. Yields the function that changes it."""
    previous = os.umask(0o022)
    yield os.umask
    os.umask(previous)
