"""Actor metrics, aggregated by class, stay accurate as actors start and stop."""

from collections import Counter
from collections.abc import Callable
from typing import Any

import pytest
import trio
from hypothesis import given, strategies as st
from prometheus_client import CollectorRegistry, generate_latest
from prometheus_client.registry import Collector

from actors import ActorMetrics, Child, Inbox, InvalidSetting, SystemStopped, one_for_one
from actors._model.core._inspection import SAMPLE_BATCH
from actors._model.telemetry._metrics import METRICS
from lifecycle import metrics_page
from lifecycle._metrics._label_limit import MAX_NAMES, REST
from tests._prometheus import Numbers, numbers_of
from tests.actors._systems import Ask, Do, Doer, Note, Recorder, outcome_of
from tests.actors._trees import raises, settled, sleeps, small_system, virtual


def parsed(metrics: ActorMetrics | Callable[[], tuple[int, str, bytes]]) -> Numbers:
    page = metrics.page if isinstance(metrics, ActorMetrics) else metrics
    return numbers_of(page()[2], "tenure_actors_")


def of(found: Numbers, actor: str, *names: str) -> list[float]:
    return [found[name, actor, "system"] for name in names]


def messages(found: Numbers, actor: str) -> tuple[float, ...]:
    """Return the counts of handled, abandoned and dead messages."""
    return tuple(found["messages_total", actor, "system", event] for event in ("handled", "abandoned", "dead"))


async def quiet(inbox: Inbox[Note]) -> None:
    async for _ in inbox:
        pass


@virtual
async def test_metrics_match_a_direct_count() -> None:
    async with small_system() as system:
        metrics = ActorMetrics(system)
        log: list[Any] = []
        refs = [await system.spawn(Recorder, log) for _ in range(3)]
        for ref in refs:
            for n in range(5):
                ref.tell(Note(n))
            await ref.ask(Ask(1))
        found = parsed(metrics)
        assert of(found, "Recorder", "started_total", "restarts_total", "crashes_total", "alive") == [3, 0, 0, 3]
        assert messages(found, "Recorder") == (18, 0, 0)
        doer = await system.spawn(Doer, name="doer")
        doer.tell(sleeps(10))
        await settled()
        doer.tell(sleeps(1))
        with trio.move_on_after(1):
            await doer.ask(sleeps(1))
        found = parsed(metrics)
        assert of(found, "Doer", "busy", "queued_messages") == [1, 2]
        assert of(found, "Recorder", "busy", "queued_messages") == [0, 0]
        await trio.sleep(20)
        assert messages(parsed(metrics), "Doer") == (2, 1, 0)
        for ref in refs:
            await ref.stop()
            ref.tell(Note(1))
        found = parsed(metrics)
        assert of(found, "Recorder", "started_total", "alive") == [3, 0]
        assert messages(found, "Recorder") == (18, 0, 3)
        assert found["dead_letters_total", "system", "stopped"] == 3


@virtual
async def test_crashes_and_restarts_are_counted() -> None:
    async with small_system() as system:
        metrics = ActorMetrics(system)
        await system.supervise(one_for_one(max_restarts=9), Child(Doer, name="doer"))
        for _ in range(3):
            await outcome_of(system.find("/doer", Doer).ask, raises())
            await settled()
        found = parsed(metrics)
        assert of(found, "Doer", "started_total", "restarts_total", "crashes_total", "alive") == [1, 3, 3, 1]
        assert of(found, "Supervisor", "alive") == [1]


@virtual
async def test_actor_metrics_use_the_class_returned_by_the_factory() -> None:
    async with small_system() as system:
        metrics = ActorMetrics(system)
        ref = await system.spawn(lambda: Recorder([]))
        await system.supervise(one_for_one(), Child(lambda: Recorder([])))
        assert of(parsed(metrics), "Recorder", "alive") == [2]
        await ref.stop()
        ref.tell(Note(1))
        found = parsed(metrics)
        assert of(found, "Recorder", "alive") == [1]
        assert messages(found, "Recorder") == (0, 0, 1)
        assert {actor for name, actor, *_ in found if name == "alive"} == {"Recorder", "Supervisor"}


@virtual
async def test_pending_asks_are_counted() -> None:
    async with small_system() as system:
        metrics = ActorMetrics(system)
        slow = await system.spawn(Doer, name="slow")

        async def asks(_: Doer) -> None:
            await slow.ask(sleeps(5))

        doer = await system.spawn(Doer, name="doer")
        doer.tell(Do(asks))
        await trio.sleep(1)
        assert of(parsed(metrics), "Doer", "busy", "waiting_asks") == [2, 1]
        await trio.sleep(10)
        assert of(parsed(metrics), "Doer", "busy", "waiting_asks") == [0, 0]


@virtual
async def test_late_collector_counts_existing_actors() -> None:
    async with small_system() as system:
        ref = await system.spawn(quiet)
        (await system.spawn(quiet)).tell(Note(1))
        await ref.stop()
        await settled()
        metrics = ActorMetrics(system)
        found = parsed(metrics)
        assert of(found, "quiet", "started_total", "alive") == [1, 1]
        assert messages(found, "quiet") == (1, 0, 0)
        assert parsed(ActorMetrics(system)) == found  # a second collector reports the same values


@virtual
async def test_many_actors_are_sampled_in_batches() -> None:
    async with small_system() as system:
        metrics = ActorMetrics(system, every=5)
        refs = [await system.spawn(quiet) for _ in range(2 * SAMPLE_BATCH + 1)]
        for ref in refs:
            ref.tell(Note(1))
        await settled()
        found = parsed(metrics)
        assert of(found, "quiet", "alive") == [len(refs)]
        assert messages(found, "quiet") == (0, 0, 0)  # not sampled yet
        await trio.sleep(5.1)
        assert messages(parsed(metrics), "quiet") == (len(refs), 0, 0)
        for ref in refs[: SAMPLE_BATCH + 1]:
            ref.tell(Note(2))
            await ref.drain()
        assert messages(parsed(metrics), "quiet") == (
            len(refs) + SAMPLE_BATCH + 1,
            0,
            0,
        )  # terminations are counted immediately


@virtual
async def test_class_labels_are_limited() -> None:
    async with small_system() as system:
        metrics = ActorMetrics(system)
        for number in range(MAX_NAMES + 5):

            async def body(inbox: Inbox[Note]) -> None:
                await quiet(inbox)

            body.__name__ = f"body_{number}"
            await system.spawn(body)
        found = parsed(metrics)
        alive = {actor: count for (name, actor, *_), count in found.items() if name == "alive"}
        assert len(alive) == MAX_NAMES + 1
        assert alive[REST] == 5
        assert alive["body_7"] == 1


@given(steps=st.lists(st.sampled_from(["spawn", "tell", "crash", "stop", "look", "wait"]), max_size=40))
def test_counters_never_go_down_and_nothing_is_counted_twice(steps: list[str]) -> None:
    @virtual
    async def main() -> None:
        told: Counter[str] = Counter()
        last: Numbers = {}
        async with small_system() as system:
            metrics = ActorMetrics(system, every=1)
            family = await system.supervise(one_for_one(max_restarts=1000))
            refs: list[Any] = []
            for step in steps:
                if step == "spawn":
                    refs.append(await family.start(Child(Doer, name=None)))
                elif step == "wait":
                    await trio.sleep(1.5)
                elif refs and step == "tell":
                    await refs[0].ask(sleeps(0))
                elif refs and step == "crash":
                    await outcome_of(refs[-1].ask, raises())
                    await settled()
                elif refs and step == "stop":
                    await refs.pop(0).stop()
                else:
                    continue
                told[step] += 1
                found = parsed(metrics)
                assert all(found[key] >= value for key, value in last.items() if key[0].endswith("_total"))
                last = found
        if told["spawn"]:
            numbers = of(last, "Doer", "started_total", "restarts_total", "crashes_total", "alive")
            crashes = told["crash"]
            assert numbers == [told["spawn"], crashes, crashes, told["spawn"] - told["stop"]]
            assert messages(last, "Doer") == (told["tell"], 0, 0)

    main()


async def test_a_registry_reads_the_same_as_the_page() -> None:
    registry = CollectorRegistry(auto_describe=True)
    async with small_system() as system:
        metrics = ActorMetrics(system)
        registry.register(metrics)
        await (await system.spawn(Recorder, [])).ask(Ask(1))
        text = await trio.to_thread.run_sync(generate_latest, registry)
        assert metrics.page()[2] == text
        assert {family.name for family in metrics.describe()} == {metric.name for metric in METRICS}


@virtual
async def test_one_page_has_the_metrics_of_several_systems_and_of_others() -> None:
    class Others:
        def collect(self) -> list[Any]:
            from prometheus_client.core import GaugeMetricFamily

            return [GaugeMetricFamily("of_the_program", "Its own.", value=7)]

    async with small_system(name="one") as one, small_system(name="two") as two:
        await one.spawn(quiet)
        await two.spawn(quiet)
        other: Collector = Others()  # type: ignore[assignment]
        found = parsed(metrics_page(ActorMetrics(one), ActorMetrics(two), other))
        assert (found["alive", "quiet", "one"], found["alive", "quiet", "two"], found["of_the_program",]) == (1, 1, 7)


@virtual
async def test_invalid_metrics_settings_are_rejected() -> None:
    async with small_system() as system:
        for every in (0, -1, float("inf"), float("nan")):
            with pytest.raises(InvalidSetting, match="every"):
                ActorMetrics(system, every=every)
    with pytest.raises(SystemStopped):
        ActorMetrics(system)
