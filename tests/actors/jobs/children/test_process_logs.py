"""A log record of a child process is treated like that of a thread."""

import gc
import logging
import os
import threading
from datetime import UTC, datetime
from decimal import Decimal

import pytest
import trio

from actors.app import JobFailed, current_job
from tests._subprocess import TIMEOUT
from tests.actors.app._support import notes, until

from .logging_jobs import JOBS, PLAIN, QUEUE, Card, HttpError, app, imported, log

pytestmark = pytest.mark.system
URL = "sqlite:app.db"


class Keeper(logging.Handler):
    def __init__(self):
        super().__init__()
        self.records, self.threads, self.is_open = [], set(), threading.Event()
        self.is_open.set()

    def emit(self, record):
        self.threads.add(threading.current_thread())
        self.is_open.wait(TIMEOUT)
        self.records.append(record)

    def take(self):
        records, self.records = self.records, []
        return [each.getMessage() for each in records]


@pytest.fixture
def kept(tmp_path, monkeypatch):
    """A handler that only the worker has, on a logger that does not propagate."""
    monkeypatch.chdir(tmp_path)
    parent = logging.getLogger("logging_jobs")
    monkeypatch.setattr(parent, "handlers", [handler := Keeper()])
    monkeypatch.setattr(parent, "propagate", False)
    yield handler
    handler.is_open.set()
    log.setLevel(logging.NOTSET)
    logging.disable(logging.NOTSET)


@pytest.fixture(params=JOBS)
def run(request):
    async def run(what):
        await JOBS[request.param].result(await JOBS[request.param].enqueue(what))

    return run


async def test_the_workers_current_levels_and_filters_apply(kept, run, monkeypatch, capfd):
    async with app.open(store=URL):
        await run("levels")
        assert kept.take() == ["30", "40"]
        log.setLevel(logging.DEBUG)
        await run("levels")
        assert kept.take() == ["10", "20", "30", "40"]
        logging.disable(logging.INFO)
        monkeypatch.setattr(log, "filters", [lambda record: record.levelno != 40 and current_job().attempt == 1])
        await run("levels")
        assert kept.take() == ["30"]
        monkeypatch.setattr(log, "disabled", True)
        await run("levels")
        assert kept.take() == []
    assert capfd.readouterr().err == ""


async def test_a_record_keeps_its_data(kept, run):
    async with app.open(store=URL):
        await run("data")
    plain, structured, failed = kept.records
    assert (plain.msg, plain.args, plain.at) == ("%s paid %d", (Card("4242"), 3), datetime(2030, 1, 2, tzinfo=UTC))
    assert (plain.nested[1][0], plain.attempt) == (Decimal("1.5"), 1)
    assert "lock" in repr(plain.nested[1][1])
    assert structured.msg == {"event": "paid", "cards": [Card("4242")]}
    assert (failed.exc_info[0], failed.exc_info[1].args) == (KeyError, ("order",))
    assert 'raise KeyError("order")' in logging.Formatter().format(failed)
    assert 'raise KeyError("order")' in logging.Formatter().formatException(failed.exc_info)


@pytest.mark.actor_system(unread_failures=ValueError)
async def test_a_jobs_text_starts_no_line_of_tenures_log(kept, run, caplog):
    async with app.open(store=URL):
        with pytest.raises(JobFailed):
            await run("lines")
    assert caplog.text.count("\n  INFO forged") == 3
    assert "\nINFO forged" not in caplog.text


async def test_logging_neither_changes_nor_copies_an_object(kept, tmp_path):
    async with app.open(store=URL):
        await JOBS["child"].result(await JOBS["child"].enqueue("objects"))
    first, failed, large, _ = kept.records
    error = kept.records.pop(1).exc_info[1]
    assert (type(error), error.status, error.response, len(failed.msg["ids"])) == (HttpError, 404, "<Response>", 20_000)
    assert kept.take() == ["<Response> Card(number=<Response>)", "large", "yyy"]
    assert (first.plain, large.small, len(large.values)) == (PLAIN, "kept", 6)
    del first
    gc.collect()
    assert not (tmp_path / f"finalized-{os.getpid()}").exists()


async def test_failure_of_a_filter_in_the_worker_is_logged_once(kept, monkeypatch, caplog):
    monkeypatch.setattr(log, "filters", [lambda record: record.missing])
    async with app.open(store=URL):
        await JOBS["child"].result(await JOBS["child"].enqueue("levels"))
    assert caplog.text.count("a filter or handler of the logger 'logging_jobs.plain' has failed") == 1


async def test_what_the_import_configures_runs_once_in_the_jobs_context(kept, run):
    async with app.open(store=URL):
        await run("imported")
    assert (notes(), kept.take()) == ([["acme:", "key=secret"]], ["acme: key=secret"])


@pytest.mark.parametrize("owner", [imported, imported.handlers[0]], ids=["logger", "handler"])
async def test_a_filter_of_the_worker_also_protects_a_handler_from_the_import(kept, run, owner, monkeypatch):
    def redact(record):
        record.args = ("***",)
        return True

    monkeypatch.setattr(owner, "filters", [*owner.filters, redact])
    async with app.open(store=URL):
        await run("imported")
    assert (notes(), kept.take()) == ([["acme:", "key=***"]], ["acme: key=***"])


async def test_a_queue_from_the_import_that_only_the_worker_reads_gets_the_records(kept, run):
    while not QUEUE.empty():
        QUEUE.get()
    async with app.open(store=URL):
        await run("levels")
    assert [QUEUE.get_nowait().getMessage() for _ in range(QUEUE.qsize())] == ["30", "40"]


async def test_a_slow_handler_holds_up_only_its_job_and_loses_nothing(kept, run):
    kept.is_open.clear()
    async with app.open(store=URL), trio.open_nursery() as nursery:
        nursery.start_soon(run, "1000")
        await until(lambda: kept.threads)
        await trio.sleep(1)
        assert not await (logged := trio.Path("logged")).exists() or len(await logged.read_text()) < 200
        kept.is_open.set()
    assert [int(each.split()[0]) for each in kept.take()] == [*range(1000)]
    assert threading.current_thread() not in kept.threads
