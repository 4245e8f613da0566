"""Structured logging through the standard library and structlog."""

import logging
from collections.abc import Generator
from contextlib import contextmanager

import pytest
import structlog
from opentelemetry.sdk.trace import TracerProvider

from lifecycle import EventLog, RuntimeConfig, open_runtime
from lifecycle._util._logs import current_trace_id


@contextmanager
def configured() -> Generator[list[dict[str, object]]]:
    seen: list[dict[str, object]] = []

    def keep(_: object, level: str, event: dict[str, object]) -> str:
        seen.append({**event, "level": level})
        raise structlog.DropEvent

    structlog.configure(processors=[keep])
    try:
        yield seen
    finally:
        structlog.reset_defaults()


async def test_events_use_standard_log_records_without_structlog(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO, "tenure.events")
    async with open_runtime() as context:
        log = context.component("store").log
        log.debug("not shown")
        log.info("compacted", files=3, name="a field may be called anything")
    (record,) = [record for record in caplog.records if record.name == "tenure.events"]
    assert record.getMessage() == "/store: compacted files=3 name='a field may be called anything'"
    assert (record.levelname, vars(record)["component"], vars(record)["event"]) == ("INFO", "/store", "compacted")
    assert vars(record)["fields"] == {"files": 3, "name": "a field may be called anything"}
    assert vars(record)["trace_id"] is None
    assert record.filename == "test_logs.py"  # the call site, not the logging helper


def test_an_error_is_logged_with_its_traceback(caplog: pytest.LogCaptureFixture) -> None:
    EventLog("/store").error("lost", error=ValueError("planted"))
    (record,) = caplog.records
    assert record.exc_info is not None
    assert isinstance(record.exc_info[1], ValueError)


@pytest.mark.parametrize("level", ["debug", "info", "warning", "error", "critical"])
def test_events_use_structlog_when_it_is_configured(level: str, caplog: pytest.LogCaptureFixture) -> None:
    with configured() as seen:
        getattr(EventLog("/store"), level)("compacted", files=3)
    assert seen == [{"event": "compacted", "files": 3, "component": "/store", "trace_id": None, "level": level}]
    assert caplog.records == []


def test_event_includes_its_trace_context() -> None:
    tracer = TracerProvider().get_tracer("test")
    assert current_trace_id() is None
    with configured() as seen, tracer.start_as_current_span("request") as span:
        EventLog("/store").info("read")
        assert current_trace_id() == f"{span.get_span_context().trace_id:032x}"
    assert seen[0]["trace_id"] == f"{span.get_span_context().trace_id:032x}"


async def test_task_failure_log_names_the_component(caplog: pytest.LogCaptureFixture) -> None:
    async def fail() -> None:
        raise ValueError("planted")

    with pytest.raises(ExceptionGroup):
        async with open_runtime(RuntimeConfig(signals=False)) as context:
            await context.component("store").group.spawn(fail).wait()
    (record,) = [record for record in caplog.records if record.getMessage().startswith("task ")]
    assert (vars(record)["component"], vars(record)["trace_id"]) == ("/store", None)
