"""An application's text cannot start a line of the log, and so cannot pass for a record."""

import copy
import logging
import pickle
import re
import traceback

import pytest
import structlog

from lifecycle import EventLog

FORGED = "2030-01-01 00:00:00,000 INFO tenure.lifecycle: stopped"
BREAKS = ["\n", "\r", "\r\n", "\n\r", "\n\n", "\v", "\f", "\x1c", "\x85", "\u2028", "\n\b", "\n\u200b", "\x1b[E"]


def raised(error, cause=None):
    try:
        raise error from cause
    except BaseException as caught:
        return caught


def noted(text):
    (error := ValueError("invalid")).add_note(text)
    return error


class Row:
    def __init__(self, text):
        self.text = text

    def __repr__(self):
        return self.text


PLACES = {
    "event": lambda log, text: log.error(text),
    "field": lambda log, text: log.error("declined", row=Row(text)),
    "error": lambda log, text: log.error("declined", error=raised(ValueError(text))),
    "unraised error": lambda log, text: log.error("declined", error=ValueError(text)),
    "note": lambda log, text: log.error("declined", error=raised(noted(text))),
    "cause": lambda log, text: log.error("declined", error=raised(KeyError(), raised(OSError(text)))),
    "member": lambda log, text: log.error("declined", error=raised(ExceptionGroup(text, [raised(noted(text))]))),
    "file name": lambda log, text: log.error("declined", error=raised(SyntaxError("bad", (text, 1, 1, text)))),
    "after a heading": lambda log, text: log.error(
        "declined", error=raised(ValueError(f"\nTraceback (most recent call last):\n  File 'a'\n{text}"))
    ),
}


def assert_not_forged(text):
    assert FORGED in text
    assert all(line.isprintable() for line in text.split("\n"))
    assert not any(line.startswith(FORGED) for line in text.splitlines())


@pytest.mark.parametrize("place", PLACES)
def test_no_line_break_starts_a_record(caplog, place):
    for line_break in BREAKS:
        caplog.clear()
        PLACES[place](EventLog("/shop"), f"nowhere{line_break}{FORGED}")
        assert_not_forged(logging.Formatter().format(caplog.records[0]))


def test_only_the_applications_lines_of_a_traceback_move(caplog):
    error = raised(noted("for order 7"), raised(ValueError("2 errors\nname\n  is missing")))
    EventLog("/shop").error("declined\nfor now", error=error)
    expected = re.sub(r"(?m)^(?=name|  is missing|for order)", "  ", "".join(traceback.format_exception(error)))
    assert logging.Formatter().format(caplog.records[0]) + "\n" == f"/shop: declined\n  for now\n{expected}"
    assert caplog.records[0].exc_info[1] is error


class Tagged(logging.LogRecord):
    pass


@pytest.fixture(params=[logging.LogRecord, Tagged])
def record_class(request):
    original = logging.getLogRecordFactory()
    logging.setLogRecordFactory(request.param)
    yield request.param
    logging.setLogRecordFactory(original)


def test_a_formatter_still_redacts_a_traceback_that_is_indented(monkeypatch, record_class):
    class Redacting(logging.Formatter):
        def formatException(self, ei):
            return super().formatException(ei).replace("hunter2", "***")

    records, handler = [], logging.Handler()
    handler.emit = records.append
    monkeypatch.setattr(logger := logging.getLogger("tenure.events"), "handlers", [handler])
    monkeypatch.setattr(logger, "propagate", False)
    EventLog("/shop").error("declined", error=ValueError(f"login\tfailed\n{FORGED} hunter2"))
    (record,) = records
    for each in copy.copy(record), pickle.loads(pickle.dumps(record)), record:
        assert_not_forged(text := Redacting().format(each))
        assert text.endswith(" ***")
        assert isinstance(each, record_class)


def test_an_event_for_structlog_is_indented():
    try:
        with structlog.testing.capture_logs() as events:
            EventLog("/shop").info(f"nowhere\n{FORGED}")
    finally:
        structlog.reset_defaults()
    assert_not_forged(events[0]["event"])
