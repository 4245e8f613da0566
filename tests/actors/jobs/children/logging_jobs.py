"""The same logging in a thread and in a child process. This module configures a part of it, and the tests the rest."""

import array
import io
import logging
import os
import queue
import threading
import tracemalloc
from collections import OrderedDict
from contextvars import ContextVar
from dataclasses import dataclass
from datetime import UTC, datetime
from decimal import Decimal
from http import HTTPStatus
from logging.handlers import QueueHandler
from pathlib import Path
from typing import NamedTuple
from uuid import UUID

import attrs
import pydantic

from actors.app import App
from lifecycle import EventLog

app = App("shop")
TENANT = ContextVar("tenant", default="nobody")
log, imported = logging.getLogger("logging_jobs.plain"), logging.getLogger("logging_jobs.imported")


def add_tenant(record):
    record.msg = f"{TENANT.get()}: {record.msg}"
    return True


class Notes(logging.Handler):
    def emit(self, record):
        with Path("notes").open("a") as file:
            print(record.getMessage(), file=file)


imported.addFilter(add_tenant)
imported.addHandler(Notes())
log.addHandler(QueueHandler(QUEUE := queue.SimpleQueue()))


@dataclass
class Card:
    number: str


class Response:
    """Like that of `requests`, it reads its stream when it is pickled."""

    def __init__(self):
        self.raw = io.BytesIO(b"body")

    def __getstate__(self):
        return {"content": self.raw.read()}

    def __repr__(self):
        return "<Response>"


class Folder:
    def __del__(self):
        Path(f"finalized-{os.getpid()}").touch()


class HttpError(OSError):
    def __init__(self, *, response):
        super().__init__("404")
        self.response, self.status, self.body = response, 404, "x" * 2_000_000


@attrs.frozen
class Line:
    price: Decimal


class Point(NamedTuple):
    x: int


class Customer(pydantic.BaseModel):
    id: UUID


PLAIN = [Line(Decimal(1)), Point(1), Customer(id=UUID(int=1)), HTTPStatus.OK, Path("a"), {1}, OrderedDict(a=Card("1"))]


def log_objects() -> None:
    response, folder = Response(), Folder()
    log.warning("%s %s", response, Card(response), extra={"nested": Card([folder]), "plain": PLAIN})
    event = {"event": "failed", "ids": set(range(20_000)), "rows": [0] * 10**6}
    log.warning(event, exc_info=HttpError(response=response))
    assert response.raw.read() == b"body"
    large = b"x" * 50_000_000
    values = [large, bytearray(large), Card(large), array.array("b", large), [0] * 5_000_000, io.BytesIO(large)]
    tracemalloc.start()
    log.warning("large", extra={"values": values, "small": "kept"})
    peak = tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()
    assert peak < 10_000_000, peak
    log.warning("%.3s", "y" * 20_000_000)


def work(what: str) -> None:
    if what == "levels":
        for level in logging.DEBUG, logging.INFO, logging.WARNING, logging.ERROR:
            log.log(level, "%d", level)
    elif what == "data":
        extra = {"at": datetime(2030, 1, 2, tzinfo=UTC), "nested": {1: (Decimal("1.5"), threading.Lock())}}
        log.warning("%s paid %d", Card("4242"), 3, extra=extra)
        log.warning({"event": "paid", "cards": [Card("4242")]})
        try:
            raise KeyError("order")
        except KeyError:
            log.exception("failed")
    elif what == "lines":
        EventLog("/shop").error("declined\nINFO forged", error=ValueError("invalid\nINFO forged"))
        raise ValueError("invalid\nINFO forged")
    elif what == "objects":
        log_objects()
    elif what == "imported":
        TENANT.set("acme")
        imported.warning("key=%s", "secret")
    else:
        for number in range(int(what)):
            log.warning("%d %s", number, "x" * 10_000)
            Path("logged").write_text("x" * (number + 1))


JOBS = {
    "thread": app.job(name="thread", retries=0)(work),
    "child": app.job(name="child", process=True, retries=0)(work),
}
