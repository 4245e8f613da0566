"""A view and its queue: bounded, no wake-up lost, nothing lost by cancellation."""

import logging

import attrs
import pytest
import trio
import trio.testing

from leases import Batch, Changed, KeyValue, LeaseContractViolation, PrefixView, Removed, Resynced
from leases._watch._prefix_cache import PrefixCache


@attrs.define
class Source:
    """A stub for the listing and watch behind a view."""

    prefix: str = "p/"
    cache: PrefixCache = attrs.field(factory=lambda: PrefixCache(cluster="one", filled=True, revision=1))
    stale_since: float | None = None


class ViewDriver:
    """A view and a driver that feeds it changes."""

    def __init__(self, size: int = 4) -> None:
        self.source = Source()
        self.view = PrefixView(self.source, size)
        self.view.enter()

    def put(self, key: str, resynced: bool | None = None) -> Changed:
        revision = self.source.cache.revision + 1
        change = Changed(KeyValue(f"p/{key}", b"", revision, revision, 1))
        changes = self.source.cache.apply(Batch((change,), revision))
        self.fitted = self.view.tell(changes, resynced)
        return change

    def delete(self, key: str) -> Removed:
        revision = self.source.cache.revision + 1
        change = Removed(f"p/{key}", revision)
        self.view.tell(self.source.cache.apply(Batch((change,), revision)), None)
        return change


async def taken(view: PrefixView) -> list[Changed | Removed | Resynced]:
    """Return the events that are available without waiting."""
    found: list[Changed | Removed | Resynced] = []
    with trio.move_on_after(0.1):
        async for change in view:
            found.append(change)  # noqa: PERF401
    return found


async def test_changes_come_in_order_and_the_reader_waits_for_more(autojump_clock: trio.testing.MockClock) -> None:
    told = ViewDriver()
    first, second = told.put("a"), told.delete("a")
    assert await taken(told.view) == [first, second]
    async with trio.open_nursery() as nursery:
        found: list[object] = []

        async def read() -> None:
            found.append(await anext(told.view))

        nursery.start_soon(read)
        await trio.testing.wait_all_tasks_blocked()
        assert found == []
        third = told.put("b")
    assert found == [third]


async def test_changes_before_entry_are_not_queued(autojump_clock: trio.testing.MockClock) -> None:
    source = Source()
    view = PrefixView(source, 4)
    assert view.tell((Removed("p/a", 2),), True)
    view.enter()
    assert await taken(view) == []


async def test_slow_reader_gets_one_resynced_event(
    autojump_clock: trio.testing.MockClock,
) -> None:
    told = ViewDriver(size=2)
    told.put("a")
    told.put("b")
    assert told.fitted
    told.put("c")
    assert not told.fitted
    told.put("d")
    assert told.fitted  # the resync marker covers it
    mark = await anext(told.view)
    assert mark == Resynced(told.view.revision, "one", False)
    assert set(told.view.items) == {"p/a", "p/b", "p/c", "p/d"}
    later = told.put("e")
    assert await taken(told.view) == [later]


async def test_resynced_follows_queued_changes(autojump_clock: trio.testing.MockClock) -> None:
    told = ViewDriver()
    first = told.put("a", resynced=False)
    told.put("b")  # after the marker, so the reader sees it in `items`
    assert await taken(told.view) == [first, Resynced(3, "one", False)]
    told.put("c", resynced=True)
    told.put("d", resynced=False)
    marks = [change for change in await taken(told.view) if isinstance(change, Resynced)]
    assert marks == [Resynced(5, "one", True)]
    told.put("e", resynced=False)
    assert (await taken(told.view))[-1] == Resynced(6, "one", False)


async def test_a_change_that_fills_the_queue_exactly_fits(autojump_clock: trio.testing.MockClock) -> None:
    told = ViewDriver(size=3)
    changes = tuple(Changed(KeyValue(f"p/{n}", b"", n, n, 1)) for n in (2, 3, 4))
    assert told.view.tell(changes, None)
    assert await taken(told.view) == list(changes)


async def test_cancelling_a_reader_takes_nothing() -> None:
    told = ViewDriver()
    change = told.put("a")
    with trio.CancelScope() as scope:
        scope.cancel()
        await anext(told.view)
    assert scope.cancelled_caught
    assert await anext(told.view) == change


async def test_each_change_goes_to_one_of_several_readers() -> None:
    told = ViewDriver()
    found: list[object] = []

    async def read() -> None:
        found.append(await anext(told.view))

    async with trio.open_nursery() as nursery:
        for _ in range(3):
            nursery.start_soon(read)
        await trio.testing.wait_all_tasks_blocked()
        changes = [told.put("a"), told.put("b"), told.put("c")]
    assert found == changes


# -- until


async def test_until_checks_immediately_and_is_a_checkpoint() -> None:
    told = ViewDriver()
    told.put("a")
    with trio.testing.assert_checkpoints():
        await told.view.until(lambda view: "p/a" in view.items)


async def test_until_has_no_lost_wakeup() -> None:
    told = ViewDriver()
    asked: list[int] = []

    def predicate(view: PrefixView) -> bool:
        asked.append(view.revision)
        return "p/a" in view.items

    async with trio.open_nursery() as nursery:
        nursery.start_soon(told.view.until, predicate)
        nursery.start_soon(told.view.until, predicate)
        await trio.testing.wait_all_tasks_blocked()
        told.put("b")
        told.put("a")
    assert asked == [1, 1, 3, 3]


async def test_until_sees_removals_and_resyncs() -> None:
    told = ViewDriver()
    told.put("a")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(told.view.until, lambda view: "p/a" not in view.items)
        await trio.testing.wait_all_tasks_blocked()
        told.delete("a")
    told.source.cache.items.clear()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(told.view.until, lambda view: view.cluster == "two")
        await trio.testing.wait_all_tasks_blocked()
        told.source.cache.cluster = "two"
        told.view.tell((), True)


async def test_predicate_error_affects_only_its_until_call() -> None:
    told = ViewDriver()
    with pytest.raises(ZeroDivisionError):
        await told.view.until(lambda _: 1 / 0)
    told.put("a")
    assert "p/a" in told.view.items


# -- listeners and closing


@pytest.mark.actor_system(unread_failures=ZeroDivisionError)
async def test_listeners_run_until_unregistered(caplog: pytest.LogCaptureFixture) -> None:
    told = ViewDriver(size=1)
    heard: list[tuple[tuple[Changed | Removed, ...], bool | None]] = []

    def fail(*_: object) -> None:
        raise ZeroDivisionError

    told.view.on_change(fail)
    unsubscribe = told.view.on_change(lambda changes, resynced: heard.append((changes, resynced)))
    with caplog.at_level(logging.ERROR, "tenure.leases.hub"):
        first, second = told.put("a"), told.put("b", resynced=False)
    assert heard == [((first,), None), ((second,), False)]  # includes changes that overflowed the queue
    assert [record.getMessage() for record in caplog.records] == [
        "A listener on the view of 'p/' raised an exception"
    ] * 2
    unsubscribe()
    unsubscribe()
    told.put("c")
    assert len(heard) == 2


async def test_closed_view_raises_for_current_and_new_readers() -> None:
    told = ViewDriver()
    told.put("a")
    raised: list[LeaseContractViolation] = []

    async def wait(until: bool) -> None:
        with pytest.raises(LeaseContractViolation, match="outside its `async with` block") as caught:
            if until:
                await told.view.until(lambda _: False)
            else:
                await anext(told.view)
                await anext(told.view)
        raised.append(caught.value)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(wait, True)
        nursery.start_soon(wait, False)
        await trio.testing.wait_all_tasks_blocked()
        told.view.close()
    assert [str(error) for error in raised] == ["Cannot use the view of 'p/' outside its `async with` block."] * 2
    with pytest.raises(LeaseContractViolation, match="outside its `async with` block"):
        await told.view.until(lambda _: True)


async def test_items_are_read_only() -> None:
    told = ViewDriver()
    items = told.view.items
    with pytest.raises(TypeError):
        items["p/a"] = KeyValue("p/a", b"", 1, 1, 1)  # type: ignore[index]
    told.put("a")
    assert set(items) == {"p/a"}
    assert repr(told.view) == "<PrefixView of 'p/' at revision 2: 1 keys>"
