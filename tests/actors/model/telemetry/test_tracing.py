"""Request tracing."""

import subprocess
import sys
from collections.abc import Awaitable, Generator
from contextlib import contextmanager
from functools import partial
from itertools import pairwise
from typing import Any, TypeVar

import attrs
import pytest
import trio

from actors import ActorCrashed, Child, Inbox, Mailbox, TracedMessage, one_for_one
from lifecycle import Budget
from tests.actors._systems import Ask, Crash, Do, Doer, Note, Recorder, outcome_of, supervised
from tests.actors._trees import calls, raises, settled, sleeps, small_system, spawns, virtual
from tools.conformance import ROOT

R = TypeVar("R")


@attrs.define
class Notes:
    """A tracer that records its calls."""

    log: list[str] = attrs.field(factory=list[str])
    told: bool = False
    """Whether tells are traced too."""

    async def traced(self, ask: TracedMessage, answer: Awaitable[R], /) -> R:
        ask.note = len(self.log)
        self.log.append(f"{ask.asker} asks {ask.target} {type(ask.message).__qualname__}")
        return await answer

    def telling(self, told: TracedMessage, /) -> bool:
        if not self.told:
            return False
        told.note = len(self.log)
        self.log.append(f"{told.asker} tells {told.target} {type(told.message).__qualname__}")
        return True

    @contextmanager
    def handling(self, ask: TracedMessage, /) -> Generator[None]:
        self.log.append(f"{ask.target} begins {ask.note}")
        try:
            yield
        except BaseException as exc:
            self.log.append(f"{ask.target} raises {type(exc).__qualname__}")
            raise
        self.log.append(f"{ask.target} ends {ask.note}")


@attrs.frozen
class More(Ask):
    """A subclass that is dispatched to its base class's handler."""


async def echo(inbox: Inbox[Ask | Note]) -> None:
    async for msg in inbox:
        if isinstance(msg, Ask):
            if msg.n < 0:
                raise Crash
            inbox.reply(msg, msg.n)


@virtual
async def test_tracer_sees_sender_and_recipient() -> None:
    tracer = Notes()
    async with small_system(tracer=tracer) as system:
        one = await system.spawn(echo, name="one")
        two = await system.spawn(Recorder, [], name="two")

        async def asks(_: Doer) -> list[int]:
            return [await one.ask(Ask(1)), await two.ask(More(2))]

        doer = await system.spawn(Doer, name="doer")
        assert await doer.ask(Do(asks)) == [1, 2]
        one.tell(Note(1))  # a tell, not an ask
        assert await one.ask(Ask(3)) == 3
    asked = [line for line in tracer.log if "asks" in line]
    assert asked == ["None asks /doer Do", "/doer asks /one Ask", "/doer asks /two More", "None asks /one Ask"]
    begun = [line for line in tracer.log if "begins" in line]
    assert [line.split()[0] for line in begun] == ["/doer", "/one", "/two", "/one"]
    for line in begun:  # each has the trace context of its ask and ends later
        assert tracer.log.index(line.replace("begins", "ends")) > tracer.log.index(line)
    assert len(tracer.log) == 12


@pytest.mark.parametrize("mailbox", [None, Mailbox(budget=Budget.root("all", count=10)), Mailbox(policy="drop_oldest")])
@virtual
async def test_tracer_can_trace_tells(mailbox: Mailbox | None) -> None:
    tracer = Notes(told=True)
    async with small_system(tracer=tracer) as system:
        for body, args in ((Recorder, ([],)), (echo, ())):
            ref: Any = await system.spawn(body, *args, name="one", mailbox=mailbox)  # type: ignore[arg-type]
            ref.tell(Note(1))
            await ref.send(Note(2))
            await system.spawn(Doer, name="doer")
            system.find("/doer", Doer).tell(Do(partial(_told, ref)))
            await settled()
            assert await ref.ask(Ask(1)) == 1
            await ref.drain()
            await system.find("/doer", Doer).drain()
            sent = [number for number, line in enumerate(tracer.log) if "/one Note" in line]
            assert [tracer.log[number].split()[0] for number in sent] == ["None", "None", "/doer"]
            for number in sent:  # each is handled with its own trace context
                assert {f"/one begins {number}", f"/one ends {number}"} <= set(tracer.log)
            tracer.log.clear()


async def _told(ref: Any, _: Doer) -> None:
    ref.tell(Note(3))


@virtual
async def test_tracer_receives_handler_exceptions() -> None:
    tracer = Notes()
    async with small_system(tracer=tracer) as system:
        for body, message in ((Doer, raises()), (echo, Ask(-1))):
            supervision = await system.supervise(one_for_one(), Child(body, name="child"))  # type: ignore[arg-type]
            ref: Any = system.find("/child", body)  # type: ignore[arg-type]
            assert isinstance(await outcome_of(ref.ask, message), ActorCrashed)
            assert "/child raises Crash" in tracer.log
            tracer.log.clear()
            await supervision.stop()


@virtual
async def test_a_tracer_that_fails_fails_the_ask_alone() -> None:
    class Broken(Notes):
        async def traced(self, ask: TracedMessage, answer: Awaitable[R], /) -> R:
            raise KeyError("tracer")

    async with small_system(tracer=Broken()) as system:
        ref = await system.spawn(Recorder, [])
        assert isinstance(await outcome_of(ref.ask, Ask(1)), KeyError)
        assert ref.alive


@virtual
async def test_cycles_are_found_under_a_tracer_too() -> None:
    async with small_system(tracer=Notes()) as system:
        ref = await system.spawn(Doer)
        failure = await ref.ask(Do(lambda actor: outcome_of(ref.ask, calls(lambda _: None))))
        assert type(failure).__name__ == "AskCycle"


# -- OpenTelemetry


@pytest.fixture
def spans() -> Any:
    """Return a tracer, and a function that returns the last finished span of each name."""
    pytest.importorskip("opentelemetry.sdk", reason="opentelemetry-sdk comes with the extra `test`")
    from opentelemetry.sdk.trace import TracerProvider
    from opentelemetry.sdk.trace.export import SimpleSpanProcessor
    from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

    from actors.tracing import OpenTelemetryTracer

    exporter = InMemorySpanExporter()
    provider = TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(exporter))

    def ended() -> dict[str, Any]:
        return {f"{span.name} {span.attributes['tenure.target']}": span for span in exporter.get_finished_spans()}

    return OpenTelemetryTracer(provider), ended


@pytest.mark.parametrize("body", [Recorder, echo])
@virtual
async def test_a_span_for_each_ask_and_one_for_its_handler(spans: Any, body: Any) -> None:
    tracer, ended = spans
    async with small_system(tracer=tracer) as system:
        target = await system.spawn(body, *([[]] if body is Recorder else []), name="target")

        async def asks(_: Doer) -> int:
            return await target.ask(Ask(1))

        doer = await system.spawn(Doer, name="doer")
        await doer.ask(Do(asks))
        await target.ask(Ask(2))  # the span ends at the next inbox read
    found = ended()
    outer, handler = found["ask Do /doer"], found["handle Do /doer"]
    assert outer.parent is None
    assert handler.parent.span_id == outer.context.span_id
    assert dict(outer.attributes) == dict(handler.attributes) == {"tenure.target": "/doer", "tenure.message": "Do"}
    assert (outer.kind.name, handler.kind.name, outer.status.status_code.name) == ("CLIENT", "SERVER", "UNSET")
    assert found["handle Ask /target"].parent.span_id == found["ask Ask /target"].context.span_id


@virtual
async def test_nested_asks_are_child_spans_of_the_handler(spans: Any) -> None:
    tracer, ended = spans
    async with small_system(tracer=tracer) as system:
        leaf = await system.spawn(Recorder, [], name="leaf")
        middle = await system.spawn(Doer, name="middle")
        top = await system.spawn(Doer, name="top")
        await top.ask(Do(lambda _: middle.ask(Do(lambda _: leaf.ask(Ask(1))))))
    found = ended()
    chain = [f"{verb} {ask}" for ask in ("Do /top", "Do /middle", "Ask /leaf") for verb in ("ask", "handle")]
    for above, below in pairwise(chain):
        assert found[below].parent.span_id == found[above].context.span_id
    assert len({span.context.trace_id for span in found.values()}) == 1
    assert found["ask Ask /leaf"].attributes["tenure.asker"] == "/middle"


@virtual
async def test_a_span_has_the_type_of_the_error_as_its_status(spans: Any) -> None:
    tracer, ended = spans
    async with small_system(tracer=tracer) as system:
        ref = await supervised(system, Doer)
        await outcome_of(ref.ask, raises(KeyError("private")))
        with trio.move_on_after(1):
            await ref.ask(sleeps(10))
        await settled()
    statuses = {
        name.split()[0] + " " + name.split()[1]: (span.status.status_code.name, span.attributes["error.type"])
        for name, span in ended().items()
    }
    assert statuses == {
        "ask DoNow": ("ERROR", "ActorCrashed"),
        "handle DoNow": ("ERROR", "KeyError"),
        "ask Do": ("ERROR", "Cancelled"),
        "handle Do": ("ERROR", "Cancelled"),
    }
    assert not any("private" in str(span.to_json()) for span in ended().values())


@virtual
async def test_tell_joins_the_trace_of_its_sender(spans: Any) -> None:
    tracer, ended = spans
    async with small_system(tracer=tracer) as system:
        leaf = await system.spawn(Recorder, [], name="leaf")
        middle = await system.spawn(Doer, name="middle")
        leaf.tell(Note(1))  # outside a trace, and does not start one

        async def tells(_: Doer) -> None:
            leaf.tell(Note(2))

        async def goes_on(_: Doer) -> None:
            middle.tell(Do(tells))

        top = await system.spawn(Doer, name="top")
        await top.ask(Do(goes_on))
        await settled()
    found = ended()
    chain = [f"{verb} {message}" for verb, message in (
        ("ask", "Do /top"), ("handle", "Do /top"), ("tell", "Do /middle"), ("handle", "Do /middle"),
        ("tell", "Note /leaf"), ("handle", "Note /leaf"),
    )]  # fmt: skip
    assert set(found) == set(chain)
    for above, below in pairwise(chain):
        assert found[below].parent.span_id == found[above].context.span_id
    assert [found[name].kind.name for name in chain[1:4]] == ["SERVER", "PRODUCER", "CONSUMER"]
    assert len({span.context.trace_id for span in found.values()}) == 1


@virtual
async def test_actor_does_not_inherit_the_trace_of_its_spawner(spans: Any) -> None:
    tracer, ended = spans
    async with small_system(tracer=tracer) as system:
        leaf = await system.spawn(Recorder, [], name="leaf")

        async def ticks(inbox: Inbox[Note]) -> None:
            while True:
                await trio.sleep(1)
                leaf.tell(Note(1))

        doer = await system.spawn(Doer, name="doer")
        await doer.ask(spawns(ticks_ready(ticks)))
        await trio.sleep(5)
    assert not any("Note" in name for name in ended())


def ticks_ready(body: Any) -> Any:
    async def ready(inbox: Inbox[Note]) -> None:
        inbox.ready()
        await body(inbox)

    return ready


PROGRAM = """
import sys
sys.modules["opentelemetry"] = None  # as if it were not installed
from actors import ActorError
from actors.tracing import OpenTelemetryTracer
try:
    OpenTelemetryTracer()
except ActorError as error:
    print(error)
"""


def test_missing_tracing_dependency_error_has_an_install_hint() -> None:
    done = subprocess.run([sys.executable, "-c", PROGRAM], cwd=ROOT, capture_output=True, text=True, check=True)
    assert "pip install opentelemetry-api" in done.stdout


def test_actors_do_not_load_opentelemetry() -> None:
    program = "import sys, actors, actors.tracing; sys.exit('opentelemetry' in sys.modules)"
    subprocess.run([sys.executable, "-c", program], cwd=ROOT, check=True)
