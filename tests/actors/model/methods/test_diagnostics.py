"""Logs, traces, dumps and the dashboard name a method with its class, and never show its arguments."""

import pytest
import trio
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from trio.testing import wait_all_tasks_blocked

from actors import Actor, ActorCrashed, Call, Child, method, one_for_one, open_system
from actors.entities import Entity, open_entities
from actors.tracing import OpenTelemetryTracer
from tests.actors.page._served import served

SECRET = "swordfish"


class Vault(Actor[Call["Vault"]]):
    @method
    async def unlock(self, password: str, seconds: float) -> float:
        await trio.sleep(seconds)
        return 1 / seconds


class Safe(Entity[Call["Safe"], int]):
    @method
    async def unlock(self, password: str, seconds: float) -> float:
        await trio.sleep(seconds)
        return 1 / seconds


@pytest.mark.parametrize("cls", [Vault, Safe])
async def test_errors_logs_and_spans(cls, caplog):
    (provider := TracerProvider()).add_span_processor(SimpleSpanProcessor(spans := InMemorySpanExporter()))
    async with (
        open_system(tracer=OpenTelemetryTracer(provider)) as system,
        open_entities(system, Safe, store="embedded:") as entities,
    ):
        vault = await (await system.supervise(one_for_one())).start(Child(Vault))
        ref = vault if cls is Vault else entities.ref(Safe, "a")
        with pytest.raises(ActorCrashed) as crash:
            await ref.ask(cls.unlock(SECRET, 0))
    traces = [span.to_json() for span in spans.get_finished_spans() if "unlock" in span.name]
    assert len(traces) >= 2
    for text in [str(crash.value), caplog.text, *traces]:
        assert f"{cls.__name__}.unlock" in text
        assert SECRET not in text


async def test_dumps_and_the_dashboard():
    async with served() as page:
        vault = await page.system.spawn(Vault, name="vault")
        vault.tell(Vault.unlock(SECRET, 1000))
        await wait_all_tasks_blocked()
        for text in map(str, [page.system.dump(), await page.json("/tree.json?under=/vault")]):
            assert "Vault.unlock" in text
            assert SECRET not in text
        await vault.kill()
