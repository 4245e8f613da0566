"""Watch recovery and staleness reporting under store failures."""

from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager

import pytest
import trio
import trio.testing

from leases import (
    Batch,
    Change,
    Changed,
    Compacted,
    HubSettings,
    PrefixView,
    Removed,
    Resynced,
    RevisionNotReached,
    WatchStream,
)
from leases._watch._snapshot import HubCounts
from leases.memory import MemoryStore
from tests.leases._simulated_processes import SimulatedProcess, running_hub, simulated_process

pytestmark = pytest.mark.usefixtures("virtual_time")


def counts(process: SimulatedProcess) -> HubCounts:
    return process.hub.snapshot().counts


async def read_events(view: PrefixView) -> list[Change | Resynced]:
    """Collect the events of the next ten seconds."""
    found: list[Change | Resynced] = []
    with trio.move_on_after(10):
        async for change in view:
            found.append(change)  # noqa: PERF401
    return found


def summarize(changes: list[Change | Resynced]) -> list[tuple[str, int] | str]:
    return [
        ("anew" if change.anew else "resynced")
        if isinstance(change, Resynced)
        else (("+" if isinstance(change, Changed) else "-") + change.key, change.revision)
        for change in changes
    ]


# -- lost streams


async def test_lost_watch_resumes_after_the_last_change() -> None:
    async with simulated_process() as process, process.hub.view("p/") as view:
        await process.put("p/a")
        await anext(view)
        process.client.lose_watches()
        await process.put("p/b")
        await process.store.delete("p/a")
        assert summarize(await read_events(view)) == [("+p/b", 3), ("-p/a", 4)]
        assert (counts(process).lists, counts(process).resumes, counts(process).lost) == (
            1,
            1 + counts(process).quiet,
            1,
        )


async def test_a_watch_lost_as_it_opens_skips_nothing() -> None:
    """The watch resumes from the last delivered revision, not the revision in the creation response."""
    async with simulated_process() as process, process.hub.view("p/") as view:
        process.client.lose_watches()
        await process.put("p/a")
        await process.put("p/b")
        process.client.faults.next("watch", "lost_watch", times=3)
        assert summarize(await read_events(view)) == [("+p/a", 2), ("+p/b", 3)]
        assert counts(process).lists == 1


async def test_a_view_is_stale_from_the_break_on_until_the_store_confirms_it() -> None:
    async with simulated_process() as process, process.hub.view("p/") as view:
        await trio.sleep(2.5)
        assert view.stale_since is None
        process.client.partition(lasting=60)
        await trio.sleep(30)
        since = view.stale_since
        assert since is not None
        assert since <= 2.5
        assert not view.synced
        (line,) = process.hub.snapshot().prefixes
        assert line.stale_for == pytest.approx(trio.current_time() - since)
        assert line.failure == "StoreUnavailable"
        await trio.sleep(35)
        assert view.synced
        assert process.hub.snapshot().prefixes[0].stale_for is None


async def test_outage_is_retried_with_backoff(caplog: pytest.LogCaptureFixture) -> None:
    async with simulated_process(HubSettings(relist_every=10_000)) as process, process.hub.view("p/") as view:
        await process.put("p/a")
        await anext(view)
        process.store.stop()
        await trio.sleep(600)
        attempts = counts(process).lost
        assert 600 / 3 <= attempts <= 600 / 1 + 10  # the pauses are 1 to 3 seconds after the first few
        assert set(view.items) == {"p/a"}  # stale but still available
        process.store.start()
        await process.put("p/b")
        assert summarize(await read_events(view)) == [("+p/b", 3)]
        assert counts(process).lists == 1
    assert 600 / 30 - 2 <= len(caplog.records) <= 600 / 30 + 1  # one per 30 seconds
    assert caplog.records[1].__dict__["suppressed"] > 5


async def test_received_change_resets_the_backoff() -> None:
    async with simulated_process() as process, process.hub.view("p/") as view:
        for number in range(20):
            process.client.lose_watches()
            revision = await process.put(f"p/{number}")
            lost = trio.current_time()
            while view.revision < revision:
                await anext(view)
            assert trio.current_time() - lost <= 0.075


async def test_failing_streams_do_not_busy_loop() -> None:
    async with simulated_process() as process, process.hub.view("p/") as view:
        process.client.faults.rate("receive", "lost_watch", 1.0)
        process.client.lose_watches()
        await trio.sleep(60)
        assert counts(process).opens <= 60 / 1 + 10
        assert counts(process).opens >= 60 / 3
        process.client.faults.clear()
        await process.put("p/a")
        await view.until(lambda view: "p/a" in view.items)


# -- silence


async def test_idle_timeout_detects_a_dead_connection() -> None:
    async with simulated_process() as process:
        process.client.faults.next("receive", "slow", delay=100_000.0)
        async with process.hub.view("p/") as view:
            await process.put("p/a")
            await view.until(lambda view: "p/a" in view.items)
            assert 4.5 <= trio.current_time() <= 5.6
            assert (counts(process).lists, counts(process).quiet, counts(process).lost) == (1, 1, 0)


async def test_idle_streams_reopen_and_stay_fresh() -> None:
    async with simulated_process(HubSettings(relist_every=100_000)) as process, process.hub.view("p/") as view:
        for _ in range(600):
            await trio.sleep(1)
            assert view.synced
        assert 600 / 5.5 <= counts(process).quiet <= 600 / 4.5
        assert counts(process).lists == 1
        assert counts(process).lost == 0
        assert await read_events(view) == []


async def test_a_store_that_hangs_makes_the_view_stale() -> None:
    async with simulated_process() as process, process.hub.view("p/") as view:
        process.client.faults.next("receive", "slow", delay=100_000.0)
        await process.put("p/a")  # all further receives hang
        await anext(view)
        process.client.faults.next("watch", "slow", delay=100_000.0, times=3)
        confirmed = trio.current_time()
        await trio.sleep(7.4)
        assert view.synced
        await trio.sleep(0.2)
        assert not view.synced
        assert view.stale_since == pytest.approx(confirmed, abs=0.1)
        await process.put("p/b")
        await view.until(lambda view: "p/b" in view.items)
        assert 20 <= trio.current_time() <= 25


@pytest.mark.parametrize("operation", ["status", "range", "watch"])
async def test_hung_call_times_out_and_is_retried(operation: str) -> None:
    async with simulated_process(HubSettings(call_limit=3)) as process:
        process.client.faults.next(operation, "slow", delay=100_000.0)  # type: ignore[arg-type]
        async with process.hub.view("p/") as view:
            assert view.synced
            assert 3 <= trio.current_time() <= 3.2
        assert counts(process).lost == 1


# -- compaction


async def test_compaction_relists_and_reports_the_difference() -> None:
    async with simulated_process() as process, process.hub.view("p/") as view:
        for key in ("p/gone", "p/old", "p/again"):
            await process.put(key)
            await anext(view)
        process.client.partition()
        await process.store.delete("p/gone")
        await process.put("p/old", b"new")
        await process.store.delete("p/again")
        await process.put("p/again")
        await process.put("p/new")
        await process.put("p/brief")
        await process.store.compact(await process.put("q/other"))
        await process.store.delete("p/brief")
        process.client.heal()
        assert summarize(await read_events(view)) == [
            ("+p/old", 6),
            ("-p/again", 7),
            ("+p/again", 8),
            ("+p/new", 9),
            ("-p/gone", 12),
            "resynced",
        ]
        assert set(view.items) == {"p/old", "p/again", "p/new"}
        assert view.revision == 12
        assert (counts(process).compactions, counts(process).lists, counts(process).anew) == (1, 2, 0)
        await process.put("p/later")
        assert summarize(await read_events(view)) == [("+p/later", 13)]


async def test_compaction_without_changes_emits_resynced() -> None:
    """A key may have been created and deleted in the gap, so readers must learn that changes may be missing."""
    async with simulated_process() as process, process.hub.view("p/") as view:
        process.client.partition()
        await process.put("p/a")
        await process.store.compact(await process.put("q"))
        await process.store.delete("p/a")
        process.client.heal()
        assert summarize(await read_events(view)) == ["resynced"]


async def test_constant_compaction_does_not_busy_loop() -> None:
    async with simulated_process() as process, process.hub.view("p/") as view:
        error = Compacted("memory", 2, 3)
        process.client.faults.next("watch", "error", error=error, times=40)
        process.client.lose_watches()
        await trio.sleep(30)
        assert 10 <= counts(process).compactions <= 35
        await process.put("p/a")
        await view.until(lambda view: "p/a" in view.items)


# -- store replacement


async def test_a_restart_with_its_data_changes_nothing() -> None:
    async with simulated_process() as process, process.hub.view("p/") as view:
        await process.put("p/a")
        await anext(view)
        process.store.restart(down=8)
        await trio.sleep(4)
        assert not view.synced
        await trio.sleep(8)
        assert view.synced
        await process.put("p/b")
        assert summarize(await read_events(view)) == [("+p/b", 3)]
        assert (counts(process).lists, counts(process).anew) == (1, 0)


@pytest.mark.parametrize("writes", [1, 4, 9], ids=["behind", "as far", "ahead"])
async def test_recreated_store_is_detected_at_any_revision(writes: int) -> None:
    async with simulated_process() as process, process.hub.view("p/") as view:
        for number in range(4):
            await process.put(f"p/{number}", b"old")
        await view.until(lambda view: len(view.items) == 4)
        cluster, _ = view.cluster, [await anext(view) for _ in range(4)]
        process.client.partition()
        process.store.restart(empty=True)
        for number in range(writes):
            await process.put(f"p/{number}", b"new")
        process.client.heal()
        assert summarize(await read_events(view)) == ["anew"]
        assert {key: item.value for key, item in view.items.items()} == {f"p/{n}": b"new" for n in range(writes)}
        assert view.revision == writes + 1
        assert view.cluster != cluster
        assert counts(process).anew == 1
        await process.put("p/x")
        assert summarize(await read_events(view)) == [("+p/x", writes + 2)]


@pytest.mark.parametrize("call", ["watch", "range"])
async def test_revision_rollback_is_treated_as_data_loss(call: str) -> None:
    async with simulated_process(HubSettings(relist_every=30)) as process, process.hub.view("p/") as view:
        await process.put("p/a")
        await anext(view)
        error = RevisionNotReached(process.store.uid, view.revision)
        process.client.faults.next(call, "error", error=error)  # type: ignore[arg-type]
        await trio.sleep(60)
        assert summarize(await read_events(view)) == ["anew"]
        assert set(view.items) == {"p/a"}


@pytest.mark.parametrize("call", ["watch", "status"])
async def test_a_store_that_is_swapped_between_the_list_and_the_watch_is_noticed(call: str) -> None:
    """The old store's listing is never presented as the new store's content."""
    async with simulated_process() as process:
        for number in range(4):
            await process.put(f"p/{number}", b"old")
        await process.hub.store.status()
        async with process.hub.view("q/"):  # the hub now knows the cluster ID

            async def swap() -> None:
                await trio.sleep(1)
                process.store.restart(empty=True)
                for number in range(9):
                    await process.put(f"p/{number}", b"new")

            process.client.faults.next(call, "slow", delay=2.0)  # type: ignore[arg-type]
            async with trio.open_nursery() as nursery:
                nursery.start_soon(swap)
                async with process.hub.view("p/") as view:
                    assert {item.value for item in view.items.values()} == {b"new"}
                    assert len(view.items) == 9
                    assert view.cluster == (await process.store.status()).cluster


# -- missing events


class EventDroppingStore(MemoryStore):
    """A store that omits some delete events, as etcd does around a compaction (etcd #18089)."""

    forgotten: frozenset[str] = frozenset()

    @asynccontextmanager
    async def watch(self, prefix: str, *, after: int) -> AsyncGenerator[WatchStream]:  # type: ignore[override]
        store = self
        async with super().watch(prefix, after=after) as stream:

            class Filtered:
                async def receive(self) -> Batch:
                    batch = await stream.receive()
                    kept = [
                        change
                        for change in batch.changes
                        if not (isinstance(change, Removed) and change.key in store.forgotten)
                    ]
                    return Batch(tuple(kept), batch.revision)

            yield Filtered()


@pytest.mark.parametrize("compact", [False, True])
async def test_audit_finds_a_missed_deletion(compact: bool) -> None:
    store = EventDroppingStore()
    async with running_hub(store) as hub:
        await store.put("p/a", b"", lease=0)
        await store.put("p/b", b"", lease=0)
        async with hub.view("p/") as view:
            store.forgotten = frozenset({"p/a"})
            await store.delete("p/a")
            last = await store.put("p/b", b"x", lease=0)
            await view.until(lambda view: view.revision == last)
            assert set(view.items) == {"p/a", "p/b"}
            if compact:
                await store.compact(await store.put("q", b"", lease=0))
            await view.until(lambda view: "p/a" not in view.items)
            assert trio.current_time() <= 700
            now = hub.snapshot().counts
            assert (now.audits, now.corrections) == (1, 0 if compact else 1)
            changes = await read_events(view)
            revision = last + 1 if compact else last
            assert summarize(changes) == [("+p/b", last), ("-p/a", revision), "resynced"]


async def test_clean_audit_emits_nothing() -> None:
    async with simulated_process(HubSettings(relist_every=30)) as process, process.hub.view("p/") as view:
        process.client.faults.rate("range", "slow", 1.0, delay=(1.5, 1.5))  # something changes meanwhile
        for number in range(300):  # never quiet
            await process.put(f"p/{number % 7}")
            await trio.sleep(1)
        now = counts(process)
        assert 9 <= now.audits <= 12
        assert (now.corrections, now.quiet, now.lost, now.anew) == (0, 0, 0, 0)
        changes = await read_events(view)
        assert len(changes) == 300
        assert not any(isinstance(change, Resynced) for change in changes)
