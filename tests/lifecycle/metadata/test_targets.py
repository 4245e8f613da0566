"""Binding metadata resources to files and retiring them."""

from pathlib import Path

import pytest

from lifecycle import (
    Durable,
    FailedBeforeCommit,
    FileStore,
    LoadedMetadata,
    LocalFiles,
    MetadataClosed,
    MetadataFenced,
    MetadataReceipt,
    MetadataTargets,
    MetadataWrite,
    MetadataWriter,
    OperationalError,
    RuntimeConfig,
    TargetConflict,
    open_runtime,
    read_envelope,
)
from tests.lifecycle._metadata import (
    Store,
    accepted,
    commit_unknown,
    disk_full,
    outcome_of,
    run_inline,
    running,
    target,
    write,
    writer,
)


@pytest.mark.row("runtime:R114")
async def test_target_conflict_error_returns_the_rejected_request(tmp_path: Path) -> None:
    store = Store()
    store.hold("a")
    one = writer(store)
    async with running(one):
        accepted(one.submit(write("a", 1)))
        await store.until_begun("a", 1)
        request = write("a", 2, at=target("elsewhere"))
        answer = one.submit(request)
        assert isinstance(answer, TargetConflict)
        assert answer.request is request
        assert (answer.resource, answer.why) == ("a", "the resource has another target")
        request = write("b", 1, at=target("a"))
        answer = one.submit(request)
        assert isinstance(answer, TargetConflict)
        assert answer.request is request
        assert answer.why == "the target belongs to another resource"
        answer = one.submit_next("b", target("a"), b"data")
        assert isinstance(answer, TargetConflict)
        assert (answer.request.resource, answer.request.data) == ("b", b"data")
        assert one.snapshot().pending_operations == 1
        store.let_go()
        # The conflict remains once the resource is durable and idle.
        await accepted(one.submit(write("a", 1))).durable()
        assert isinstance(one.submit(write("a", 2, at=target("elsewhere"))), TargetConflict)


@pytest.mark.row("runtime:R114")
async def test_targets_are_bound_across_the_writers_of_a_registry() -> None:
    store = Store()
    store.hold("a")
    targets = MetadataTargets()
    one, other = writer(store, targets, name="one"), writer(store, targets, name="other")
    async with running(one, other):
        accepted(one.submit(write("a", 1)))
        await store.until_begun("a", 1)
        for request, why in (
            (write("a", 2), "another writer holds it"),
            (write("b", 1, at=target("a")), "the target belongs to another resource"),
            (write("a", 2, at=target("elsewhere")), "the resource has another target"),
        ):
            answer = other.submit(request)
            assert isinstance(answer, TargetConflict)
            assert answer.request is request
            assert answer.why == why
        assert other.snapshot().pending_operations == 0
        # A closed writer keeps its target while writes are pending. Its successor continues from its state.
        one.stop_admission()
        assert isinstance(other.submit(write("a", 2)), TargetConflict)
        store.let_go()
        await one.shutdown()
        assert accepted(other.submit(write("a", 1))).outcome == Durable(1)
        assert await accepted(other.submit(write("a", 2))).durable() == 2
        assert store.begun == [("a", 1), ("a", 2)]


@pytest.mark.row("runtime:R114")
async def test_target_conflicts_are_scoped_to_one_runtime() -> None:
    store = Store()
    async with (
        open_runtime(RuntimeConfig(signals=False)) as context,
        open_runtime(RuntimeConfig(signals=False)) as stranger,
    ):
        one = MetadataWriter.of(context.component("one"), "one", store=store)
        other = MetadataWriter.of(context.component("other"), "other", store=store)
        foreign = MetadataWriter.of(stranger, "foreign", store=store)
        accepted(one.submit(write("a", 1)))
        for request in (write("a", 2), write("b", 1, at=target("a"))):
            answer = other.submit(request)
            assert isinstance(answer, TargetConflict)
            assert answer.request is request
        accepted(foreign.submit(write("a", 2)))
        one.give_up()
        foreign.give_up()


async def test_path_aliases_resolve_to_one_target(tmp_path: Path) -> None:
    (tmp_path / "link").symlink_to(tmp_path / "real")
    one = writer(FileStore())
    async with running(one):
        await accepted(one.submit(MetadataWrite("a", 1, tmp_path / "link", b"one"))).durable()
        answer = one.submit(MetadataWrite("b", 1, tmp_path / "real", b"two"))
        assert isinstance(answer, TargetConflict)
        # A single resource may use either path.
        assert await accepted(one.submit(MetadataWrite("a", 2, tmp_path / "real", b"two"))).durable() == 2
        assert await accepted(one.submit(MetadataWrite("a", 3, tmp_path / "x" / ".." / "real", b"3"))).durable() == 3
    assert (tmp_path / "link").is_symlink()
    assert read_envelope(LocalFiles(), tmp_path / "real").generation == 3


# -- retirement


@pytest.mark.row("runtime:R121")
async def test_a_resource_is_retired_only_when_closed_idle_unfenced_and_unchanged() -> None:
    store = Store()
    store.hold("a")
    targets = MetadataTargets()
    one, other = writer(store, targets, name="one"), writer(store, targets, name="other")
    async with running(one, other):
        assert one.retire("a") == "not_found"
        receipt = accepted(one.submit(write("a", 1)))
        assert one.retire("a") == "admission_open"
        await store.until_begun("a", 1)
        one.stop_admission()
        assert one.retire("a") == "work_in_progress"
        store.failures[("a", 1)] = commit_unknown
        store.let_go()
        await outcome_of(receipt)
        assert one.retire("a") == "reconciliation_required"
        del store.failures[("a", 1)]
        store.files[target("a")] = LoadedMetadata(1, b"a 1")
        assert await one.clear_fence("a") == 1
        # A successor has taken over, so the first writer's state is stale.
        await accepted(other.submit(write("a", 2))).durable()
        assert one.retire("a") == "history_changed"
        assert other.retire("a") == "admission_open"
        other.stop_admission()
        assert (other.retire("a"), other.retire("a")) == ("retired", "not_found")
        assert one.retire("a") == "not_found"
        assert targets.confirmed("a") is None


@pytest.mark.row("runtime:R121")
async def test_retiring_frees_registry_capacity_and_keeps_old_receipts_valid() -> None:
    store = Store()
    targets = MetadataTargets(capacity=1)
    receipts: list[MetadataReceipt] = []
    for n in range(1024):
        one = writer(store, targets, run_blocking=run_inline)
        async with running(one):
            receipt = accepted(one.submit(write(f"r{n}", n + 1)))
            if n % 7 == 0:
                store.failures[(f"r{n}", n + 2)] = disk_full
                await receipt.durable()
                receipts.append(accepted(one.submit(write(f"r{n}", n + 2))))
                await outcome_of(receipts[-1])
            receipts.append(receipt)
            with pytest.raises(OperationalError, match="Cannot register metadata resource") as full:
                one.submit(write("one more", 1))
            assert "the limit is 1 resources" in str(full.value)
            one.stop_admission()
            await one.shutdown()
            assert one.retire(f"r{n}") == "retired"
            assert targets.stats().retained == 0
    for receipt in receipts:
        failed = (receipt.resource, receipt.generation) in store.failures
        observed = await outcome_of(receipt)
        if failed:
            assert observed == FailedBeforeCommit(receipt.generation, "write_temporary")
        else:
            assert observed == Durable(receipt.generation)
            assert await receipt.durable() == receipt.generation


async def test_running_writer_can_close_and_retire_individual_resources() -> None:
    store = Store()
    targets = MetadataTargets(capacity=1)
    one = writer(store, targets)
    async with running(one):
        assert not one.close_resource("a")
        for n in range(1, 6):
            await accepted(one.submit(write(f"r{n}", 1))).durable()
            assert one.close_resource(f"r{n}")
            with pytest.raises(MetadataClosed):
                one.submit(write(f"r{n}", 2))
            assert one.retire(f"r{n}") == "retired"
        assert one.snapshot().resources == ()
        # The name and file can be reused, with generations starting over.
        assert await accepted(one.submit(write("another", 1, at=target("r1")))).durable() == 1


async def test_a_resource_that_is_closed_for_one_writer_can_be_taken_over_by_another() -> None:
    store = Store()
    targets = MetadataTargets()
    one, other = writer(store, targets, name="one"), writer(store, targets, name="other")
    async with running(one, other):
        await accepted(one.submit(write("a", 1))).durable()
        assert isinstance(other.submit(write("a", 2)), TargetConflict)
        one.close_resource("a")
        assert await accepted(other.submit(write("a", 2))).durable() == 2
        with pytest.raises(MetadataClosed):
            one.submit(write("a", 3))
        assert one.snapshot().resources == ()
        assert one.retire("a") == "history_changed"
        # The first writer released the resource permanently and now conflicts with the second.
        assert isinstance(one.submit(write("a", 3)), TargetConflict)


async def test_new_writer_inherits_a_fence_and_can_clear_it() -> None:
    store = Store()
    targets = MetadataTargets()
    store.failures[("a", 1)] = commit_unknown
    one, other = writer(store, targets, name="one"), writer(store, targets, name="other")
    async with running(one, other):
        await outcome_of(accepted(one.submit(write("a", 1))))
        with pytest.raises(OperationalError, match="Cannot load metadata resource"):
            await other.clear_fence("a")
        one.stop_admission()
        with pytest.raises(MetadataFenced):
            other.submit(write("a", 2))
        assert await other.clear_fence("a") is None
        assert await accepted(other.submit(write("a", 2))).durable() == 2
        assert one.retire("a") == "history_changed"


async def test_resources_that_never_become_durable_do_not_leak() -> None:
    class Broken:
        def write(self, path: Path, generation: int, data: bytes) -> None:
            raise disk_full(path)

    targets = MetadataTargets(capacity=2)
    one = writer(Broken(), targets, run_blocking=run_inline)
    async with running(one):
        for n in range(100):
            assert isinstance(await outcome_of(accepted(one.submit(write(f"r{n}", 1)))), FailedBeforeCommit)
        assert targets.stats().retained == 0
        assert one.snapshot().resources == ()
        assert one._queue.known == {}


async def test_registry_statistics_distinguish_live_and_idle_resources() -> None:
    store = Store()
    targets = MetadataTargets(capacity=5)
    one, other = writer(store, targets, name="one"), writer(store, targets, name="other")
    store.failures[("d", 1)] = commit_unknown
    async with running(one, other):
        for each, name in ((one, "a"), (one, "b"), (other, "c"), (other, "d")):
            await outcome_of(accepted(each.submit(write(name, 1))))
        one.stop_admission()
        stats = targets.stats()
    assert (stats.capacity, stats.retained, stats.live, stats.idle) == (5, 4, 2, 2)
    assert (stats.fenced, stats.remaining) == (1, 1)
