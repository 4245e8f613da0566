"""The same logging in a thread and in a child process. This module configures a part of it, and the tests the rest."""

from __future__ import annotations

import logging
import queue
import threading
from contextvars import ContextVar
from dataclasses import dataclass
from datetime import UTC, datetime
from decimal import Decimal
from logging.handlers import QueueHandler
from pathlib import Path

from actors.app import App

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
