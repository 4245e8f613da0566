"""Actor log events include the path, generation and trace ID."""

import logging
from collections.abc import Iterator
from typing import Any

import pytest
import structlog
import trio
from opentelemetry.sdk.trace import TracerProvider

from actors import Child, Inbox, log_fields, one_for_one
from actors.tracing import OpenTelemetryTracer
from tests.actors._systems import Ask, Do, Doer, DoNow, outcome_of
from tests.actors._trees import raises, settled, small_system, virtual
from tests.lifecycle.test_logs import configured


@pytest.fixture
def seen() -> Iterator[list[dict[str, object]]]:
    """Capture structlog events."""
    with configured() as events:
        yield events


def says(event: str) -> DoNow:
    return DoNow(lambda actor: actor.context.log.info(event, files=3))


@virtual
async def test_event_has_path_and_generation(seen: list[dict[str, Any]]) -> None:
    async with small_system() as system:
        await system.supervise(one_for_one(), Child(Doer, name="doer"), name="family")
        doer = system.find("/family/doer", Doer)
        await doer.ask(says("first"))
        await outcome_of(doer.ask, raises())
        await settled()
        await doer.ask(says("second"))
    assert [event for event in seen if "files" in event] == [
        {
            "event": event,
            "files": 3,
            "component": "/",
            "path": "/family/doer",
            "generation": generation,
            "trace_id": None,
            "level": "info",
        }
        for event, generation in (("first", 1), ("second", 2))
    ]


@pytest.mark.parametrize("caught", ["asked", "told"])
@virtual
async def test_event_has_the_trace_id(seen: list[dict[str, Any]], caught: str) -> None:
    provider = TracerProvider()
    async with small_system(tracer=OpenTelemetryTracer(provider)) as system:
        doer = await system.spawn(Doer, name="doer")
        with provider.get_tracer("test").start_as_current_span("request") as span:
            if caught == "asked":
                await doer.ask(says("done"))
            else:
                doer.tell(says("done"))
        await settled()
    (event,) = seen
    assert event["trace_id"] == f"{span.get_span_context().trace_id:032x}"


@virtual
async def test_fields_are_record_attributes_without_structlog(caplog: pytest.LogCaptureFixture) -> None:
    async def clerk(inbox: Inbox[Ask]) -> None:
        async for msg in inbox:
            inbox.context.log.warning("asked", n=msg.n)
            inbox.reply(msg, msg.n)

    assert not structlog.is_configured()
    async with small_system() as system:
        await (await system.spawn(clerk, name="clerk")).ask(Ask(5))
    (record,) = [record for record in caplog.records if record.name == "tenure.events"]
    assert record.getMessage() == "/clerk: asked n=5"
    found = vars(record)
    assert (found["component"], found["path"], found["generation"], found["trace_id"]) == ("/", "/clerk", 1, None)
    assert (found["event"], found["fields"], record.filename) == ("asked", {"n": 5}, "test_logs.py")


@virtual
async def test_log_fields_work_with_application_loggers(caplog: pytest.LogCaptureFixture) -> None:
    class Where(logging.Filter):
        def filter(self, record: logging.LogRecord) -> bool:
            vars(record).update(log_fields())
            return True

    log = logging.getLogger("program")
    log.addFilter(where := Where())
    try:
        async with small_system() as system:
            doer = await system.spawn(Doer, name="doer")

            async def helps(actor: Doer) -> None:
                async def helper() -> None:
                    log.warning("helper")

                await actor.context.start_soon(helper).wait()
                await trio.to_thread.run_sync(log.warning, "thread")

            log.warning("outside")
            await doer.ask(DoNow(lambda _: log.warning("inside")))
            await doer.ask(Do(helps))
    finally:
        log.removeFilter(where)
    found = {record.getMessage(): vars(record).get("path") for record in caplog.records if record.name == "program"}
    assert found == {"outside": None, "inside": "/doer", "helper": "/doer", "thread": "/doer"}
