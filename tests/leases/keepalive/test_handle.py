"""Lease handles: check, blocks, callbacks, release; on the virtual clock."""

import logging

import pytest
import trio
from trio.testing import MockClock

from leases import ArgumentRefused, LeaseLost, LeaseReleased
from leases.memory import MemoryStore

from ._fake_backends import FakeBackend, hang, running

TTL = 90
AT_DEADLINE = TTL - 9


async def test_handle_properties(autojump_clock: MockClock) -> None:
    backend = FakeBackend()
    async with running() as manager:
        handle = await manager.register(backend.make(7, TTL), TTL, backend, label="scan")
        assert (handle.lease_id, handle.ttl, handle.backend, handle.label) == (7, TTL, "fake:1", "scan")
        assert (handle.reason, handle.lost.is_set(), handle.deadline) == (None, False, AT_DEADLINE)
        assert repr(handle) == "<LeaseHandle 7 'scan' of fake:1, held>"
        handle.check()
        await trio.sleep(1)
        assert handle.remaining() == pytest.approx(AT_DEADLINE - 1)
        handle.release()
        assert repr(handle) == "<LeaseHandle 7 'scan' of fake:1, released>"
        assert handle.remaining() == 0
        with pytest.raises(LeaseReleased) as caught:
            handle.check()
        assert (caught.value.backend, caught.value.lease_id, caught.value.label) == ("fake:1", 7, "scan")


async def test_a_block_releases_the_handle_whatever_happens(autojump_clock: MockClock) -> None:
    backend = FakeBackend()
    backend.make(1, TTL)
    async with running() as manager:
        async with await manager.register(1, TTL, backend) as handle:
            await trio.sleep(2 * TTL)
            handle.check()
            assert len(manager.snapshot().leases) == 1
        assert manager.snapshot().leases == ()
        with pytest.raises(KeyError, match="planted"):
            async with await manager.register(1, TTL, backend):
                raise KeyError("planted")
        assert manager.snapshot().leases == ()
        with trio.move_on_after(1) as scope:
            async with await manager.register(1, TTL, backend) as handle:
                await trio.sleep_forever()
        assert scope.cancelled_caught
        assert handle.reason is None
        assert manager.snapshot().leases == ()
        with pytest.raises(LeaseReleased):
            async with handle:
                raise AssertionError("it is not entered")


async def test_a_loss_cancels_the_body_and_leaves_the_block(autojump_clock: MockClock) -> None:
    backend = FakeBackend(behaves=hang)
    async with running() as manager:
        handle = await manager.register(backend.make(1, TTL), TTL, backend, probe=False, label="scan")
        cancelled = False
        with pytest.raises(LeaseLost) as caught:
            async with handle:
                try:
                    await trio.sleep_forever()
                except trio.Cancelled:
                    cancelled = True
                    raise
        assert cancelled
        assert trio.current_time() == pytest.approx(AT_DEADLINE)
        error = caught.value
        assert (error.backend, error.lease_id, error.label, error.reason) == ("fake:1", 1, "scan", "expired")
        assert (handle.reason, handle.lost.is_set(), handle.remaining()) == ("expired", True, 0)
        for use in (handle.check, handle.holding().__enter__):
            with pytest.raises(LeaseLost):
                use()
        handle.release()
        with pytest.raises(LeaseLost):  # the first terminal state is kept
            handle.check()


async def test_normal_exit_after_a_loss_raises(autojump_clock: MockClock) -> None:
    backend = FakeBackend(behaves=hang)
    async with running() as manager:
        handle = await manager.register(backend.make(1, TTL), TTL, backend, probe=False)
        ended = False
        with pytest.raises(LeaseLost):
            async with handle:
                with trio.CancelScope(shield=True):
                    await trio.sleep(TTL)
                ended = True
        assert ended


async def test_exit_after_the_deadline_raises_without_a_notification(
    autojump_clock: MockClock,
) -> None:
    suspended = 0.0
    backend = FakeBackend()
    async with running(suspended=lambda: suspended) as manager:
        with pytest.raises(LeaseLost):
            async with await manager.register(backend.make(1, TTL), TTL, backend):
                suspended = 100.0


async def test_an_exception_of_the_body_wins_and_has_the_loss_as_context(autojump_clock: MockClock) -> None:
    backend = FakeBackend(behaves=hang)
    async with running() as manager:
        handle = await manager.register(backend.make(1, TTL), TTL, backend, probe=False)
        with pytest.raises(KeyError) as caught:
            async with handle:
                try:
                    await trio.sleep_forever()
                finally:
                    raise KeyError("planted")
        contexts: list[BaseException] = []
        error: BaseException | None = caught.value
        while error is not None:
            contexts.append(error)
            error = error.__context__
        assert [type(error) for error in contexts] == [KeyError, trio.Cancelled, LeaseLost]


async def test_exception_group_has_the_loss_as_context(autojump_clock: MockClock) -> None:
    backend = FakeBackend(behaves=hang)

    async def fail_at_the_end() -> None:
        try:
            await trio.sleep_forever()
        finally:
            raise KeyError("planted")

    async with running() as manager:
        handle = await manager.register(backend.make(1, TTL), TTL, backend, probe=False)
        with pytest.raises(ExceptionGroup) as caught:
            async with handle, trio.open_nursery() as nursery:
                nursery.start_soon(fail_at_the_end)
                nursery.start_soon(trio.sleep_forever)
        assert [type(error) for error in caught.value.exceptions] == [KeyError]  # no Cancelled is left in it
        assert isinstance(caught.value.__context__, LeaseLost)


async def test_exception_before_a_loss_has_no_loss_context(autojump_clock: MockClock) -> None:
    backend = FakeBackend()
    async with running() as manager:
        with pytest.raises(KeyError) as caught:
            async with await manager.register(backend.make(1, TTL), TTL, backend):
                raise KeyError("planted")
        assert caught.value.__context__ is None


@pytest.mark.parametrize("after_the_loss", [False, True])
async def test_a_cancellation_from_outside_passes_untouched(autojump_clock: MockClock, after_the_loss: bool) -> None:
    backend = FakeBackend(behaves=hang)
    passed: list[BaseException] = []
    async with running() as manager:
        handle = await manager.register(backend.make(1, TTL), TTL, backend, probe=False)
        with trio.CancelScope() as outer:
            try:
                async with handle:
                    with trio.CancelScope(shield=True):
                        await trio.sleep(AT_DEADLINE + 1 if after_the_loss else 1)
                    outer.cancel()
                    await trio.sleep_forever()
            except BaseException as error:
                passed.append(error)
                raise
        assert outer.cancelled_caught
        assert handle.lost.is_set() == after_the_loss
        (error,) = passed
        assert type(error) is trio.Cancelled
        assert error.__context__ is None


async def test_multiple_holding_blocks_share_a_handle(autojump_clock: MockClock) -> None:
    backend = FakeBackend(behaves=hang)
    ends: list[tuple[str, float]] = []

    async with running() as manager:
        handle = await manager.register(backend.make(1, TTL), TTL, backend, probe=False)

        async def holder(name: str, seconds: float) -> None:
            try:
                with handle.holding():
                    await trio.sleep(seconds)
                ends.append((f"{name} done", trio.current_time()))
            except LeaseLost:
                ends.append((f"{name} lost", trio.current_time()))

        async with trio.open_nursery() as nursery:
            nursery.start_soon(holder, "short", 5.0)
            nursery.start_soon(holder, "one", 500.0)
            nursery.start_soon(holder, "two", 500.0)
            await trio.sleep(10)
            assert len(manager.snapshot().leases) == 1  # exiting `holding()` does not release
            handle.check()
        assert ends[0] == ("short done", 5)
        assert sorted(name for name, _ in ends[1:]) == ["one lost", "two lost"]
        assert [time for _, time in ends[1:]] == [pytest.approx(AT_DEADLINE)] * 2


async def test_a_handle_has_one_async_block(autojump_clock: MockClock) -> None:
    backend = FakeBackend()
    async with running() as manager:
        async with await manager.register(backend.make(1, TTL), TTL, backend) as handle:
            with pytest.raises(ArgumentRefused, match="holding"):
                async with handle:
                    raise AssertionError("it is not entered")
            with handle.holding(), handle.holding():
                handle.check()
        assert manager.snapshot().leases == ()


async def test_a_release_ends_the_blocks_that_the_handle_covers(autojump_clock: MockClock) -> None:
    backend = FakeBackend()
    async with running() as manager:
        handle = await manager.register(backend.make(1, TTL), TTL, backend)

        async def release() -> None:
            await trio.sleep(1)
            handle.release()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(release)
            with pytest.raises(LeaseReleased), handle.holding():
                await trio.sleep_forever()
        assert trio.current_time() == 1
        assert not handle.lost.is_set()


# -- loss notifications


@pytest.mark.actor_system(unread_failures=RuntimeError)
async def test_callbacks_run_once_and_can_be_unregistered(
    autojump_clock: MockClock, caplog: pytest.LogCaptureFixture
) -> None:
    backend = FakeBackend()
    told: list[str] = []

    def fails() -> None:
        told.append("fails")
        raise RuntimeError("planted")

    async with running() as manager:
        handle = await manager.register(backend.make(1, TTL), TTL, backend)
        other = await manager.register(1, TTL, backend)
        handle.on_lost(lambda: told.append("first"))
        handle.on_lost(fails)
        unsubscribe = handle.on_lost(lambda: told.append("taken back"))
        other.on_lost(lambda: told.append("other"))
        unsubscribe()
        unsubscribe()
        backend.ends[1] = 0.0
        await handle.lost.wait()
        assert told == ["first", "fails", "other"]
        assert other.lost.is_set()
        late = handle.on_lost(lambda: told.append("late"))
        assert told[3:] == ["late"]
        late()
        await handle.lost.wait()
        assert manager.running
    (record,) = [record for record in caplog.records if record.levelno == logging.ERROR]
    assert record.name == "tenure.leases.registry"


async def test_a_callback_sees_all_handles_lost_and_may_use_the_manager(autojump_clock: MockClock) -> None:
    backend = FakeBackend()
    seen: list[object] = []
    async with running() as manager:
        handles = [await manager.register(backend.make(n, 10), 10, backend, probe=False) for n in (1, 1, 2, 3)]

        def look() -> None:
            seen.append((handles[1].reason, len(manager.snapshot().leases)))
            handles[2].release()
            with pytest.raises(LeaseLost):
                handles[3].check()

        handles[0].on_lost(look)
        backend.behaves = hang
        await handles[0].lost.wait()
        await trio.sleep(1)
        assert seen == [("expired", 2)]
        assert [handle.reason for handle in handles] == ["expired", "expired", None, "expired"]
        assert manager.snapshot().leases == ()


async def test_released_handle_is_not_notified(autojump_clock: MockClock) -> None:
    backend = FakeBackend()
    told: list[str] = []
    async with running() as manager:
        handle = await manager.register(backend.make(1, TTL), TTL, backend)
        kept = await manager.register(1, TTL, backend)
        handle.on_lost(lambda: told.append("lost"))
        handle.release()
        handle.on_lost(lambda: told.append("lost"))
        backend.ends[1] = 0.0
        await kept.lost.wait()
        assert told == []
        assert handle.reason is None


async def test_waiting_for_the_loss_can_be_cancelled(autojump_clock: MockClock) -> None:
    backend = FakeBackend()
    async with running() as manager:
        handle = await manager.register(backend.make(1, TTL), TTL, backend)
        for _ in range(3):
            with trio.move_on_after(1):
                await handle.lost.wait()
        assert handle._state.loss_callbacks == {}
        backend.ends[1] = 0.0
        async with trio.open_nursery() as nursery:
            for _ in range(3):
                nursery.start_soon(handle.lost.wait)


async def test_an_owner_whose_lease_the_store_revoked_is_cancelled(autojump_clock: MockClock) -> None:
    store = MemoryStore()
    async with running() as manager:
        with pytest.raises(LeaseLost) as caught:
            async with await manager.grant(store, TTL) as handle:
                await store.revoke(handle.lease_id)
                await trio.sleep_forever()
        assert caught.value.reason == "gone"
        assert trio.current_time() <= 33
