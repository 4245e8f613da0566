"""Schedule exploration, shrinking and replay."""

import gc
import inspect
import itertools
import re
import threading
from collections.abc import Callable
from typing import Any

import pytest
import trio
import trio._core._run as trio_run

from actors import System
from actors.testing import Deadlocked, explore, explored
from lifecycle import leaves
from tests._scale import scaled

from ._known_races import PLANTED, CarefulDirectory, be_busy, lost_update, old_end


def failure_of(run: Callable[[], object]) -> tuple[BaseException, dict[str, Any], str]:
    """Return the exception, the replay options in its note, and the explanation."""
    with pytest.raises((Exception, BaseExceptionGroup)) as caught:
        run()
    first, explanation = caught.value.__notes__
    options = re.fullmatch(r".*; to reproduce: @explored\((.*)\)", first)
    assert options is not None, first
    return caught.value, eval(f"dict({options[1]})"), explanation


# -- injected bugs


@pytest.mark.actor_system(unread_failures=RuntimeError)
@pytest.mark.parametrize("name", PLANTED)
def test_planted_bug_is_found_shrunk_and_replayed(name: str) -> None:
    program = PLANTED[name]
    error, again, explanation = failure_of(lambda: explore(program, schedules=1000, unhealthy=True))
    assert 1 <= len(again["replay"]) <= 3, explanation
    assert all(f"{task} is delayed from step {step}" in explanation for task, step, _ in again["replay"])
    with pytest.raises(type(error)) as caught:
        explore(program, unhealthy=True, **again)
    assert [repr(leaf) for leaf in leaves(caught.value)] == [repr(leaf) for leaf in leaves(error)]


RELEASED_REPLAYS = {
    "lost_update": {"seed": 8, "inline": True, "replay": [("/one", 5, -1)]},
    "sold_twice": {"seed": 47, "inline": False, "replay": [("/till-0", 4, -1)]},
    "stale_cache": {"seed": 6, "inline": True, "patience": 5, "replay": [("/store", 1, -1), ("reader", 2, -2)]},
    "torn_read": {"seed": 148, "inline": True, "replay": [("/left", 1, -2), ("writer", 1, -1), ("reader", 10, -3)]},
    "old_end": {"seed": 4, "inline": True, "replay": [("/old", 1, -1)]},
    "restart_between": {"seed": 9, "inline": False, "replay": [("client", 2, -1)]},
    "stopped_too_soon": {"seed": 2, "inline": True, "replay": [("client", 6, -1)]},
    "overtaken": {"seed": 10, "inline": True, "patience": 1, "replay": [("/short", 2, -1)]},
}
"""From the reports of release 0.3.0."""


@pytest.mark.parametrize("name", RELEASED_REPLAYS)
def test_a_replay_from_an_earlier_release_finds_the_same_race(name: str) -> None:
    with pytest.raises((AssertionError, ExceptionGroup)) as caught:
        explore(PLANTED[name], unhealthy=True, **RELEASED_REPLAYS[name])
    assert "The replay is out of date" not in str(caught.value)


def test_failure_reports_the_task_location() -> None:
    _, _, explanation = failure_of(lambda: explore(lost_update))
    assert re.search(r"at Adder\.add \(.*_known_races\.py:\d+\), until ", explanation)


def test_correct_program_passes_every_schedule() -> None:
    async def test(system: System) -> None:
        await old_end(system, CarefulDirectory)

    assert explore(test, schedules=scaled(40, 200)) > scaled(30, 150)


# -- reproducibility


def orders(seed: int) -> list[tuple[str, ...]]:
    found: list[tuple[str, ...]] = []

    @explored(schedules=6, seed=seed)
    async def test(system: System) -> None:
        log: list[str] = []

        async def note(name: str) -> None:
            for _ in range(3):
                await trio.lowlevel.checkpoint()
                log.append(name)

        async with trio.open_nursery() as nursery:
            for name in "abcd":
                nursery.start_soon(note, name)
        found.append((*log, str(system.random.random())))

    test()
    return found


def test_schedules_follow_from_the_seed() -> None:
    assert orders(1) == orders(1)
    assert orders(1)[0][:4] == ("a", "b", "c", "d")
    assert len({order[:-1] for order in orders(1)}) == 5  # two are first come, first served
    assert not set(orders(1)) & set(orders(7))


def test_nondeterministic_test_is_reported() -> None:
    calls = itertools.count()

    @explored()
    async def test(_: System) -> None:
        if next(calls) == 3:
            raise ZeroDivisionError

    with pytest.raises(ZeroDivisionError) as caught:
        test()
    (note,) = caught.value.__notes__
    assert "in schedule 3 of" in note
    assert "is nondeterministic" in note


def test_the_first_step_that_differs_is_named() -> None:
    calls = itertools.count()

    @explored(schedules=1)
    async def test(system: System) -> None:
        await be_busy(system, next(calls))
        raise ZeroDivisionError

    with pytest.raises(ZeroDivisionError) as caught:
        test()
    assert re.search(r"at step \d+, \S+ ran the first time and \S+ the second", caught.value.__notes__[0])


def test_outdated_replay_fails() -> None:
    with pytest.raises(AssertionError, match="replay is out of date: the test never reached step 900 of /one"):
        explore(lost_update, replay=[("/one", 900, -1)])
    explore(lost_update, replay=[])  # first come, first served


# -- deadlocks and livelocks


def test_a_wake_up_that_is_lost_is_a_deadlock() -> None:
    async def test(_: System) -> None:
        lot = trio.lowlevel.ParkingLot()

        async def wake() -> None:
            lot.unpark()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(wake)
            nursery.start_soon(lot.park)

    error, again, _ = failure_of(lambda: explore(test))
    assert isinstance(error, Deadlocked)
    assert again["replay"] == []


def test_endless_schedule_is_aborted() -> None:
    async def test(_: System) -> None:
        while True:  # noqa: ASYNC110 (nothing will ever come)
            await trio.sleep(1)

    error, again, _ = failure_of(lambda: explore(test, longest=500))
    assert isinstance(error, AssertionError)
    assert str(error).startswith("The test is still running after")
    assert again["longest"] == 500
    assert "after 500 steps" in str(error)
    assert "test_explorer.py" in str(error)


def test_endless_report_shows_the_line_that_called_the_framework() -> None:
    async def test(system: System) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(tick)
            await system.wait_stopped()

    async def tick() -> None:
        while True:  # noqa: ASYNC110 (nothing will ever come)
            await trio.sleep(1)

    error, _, _ = failure_of(lambda: explore(test, longest=500))
    assert isinstance(error, AssertionError)
    assert str(error).startswith("The test is still running after")
    assert re.search(r"<locals>\.test \(.*test_explorer\.py:\d+\)", str(error))


def test_spinning_task_does_not_starve_others() -> None:
    async def test(_: System) -> None:
        done = False

        async def finish() -> None:
            nonlocal done
            await trio.lowlevel.checkpoint()
            done = True

        async with trio.open_nursery() as nursery:
            nursery.start_soon(finish)
            while not done:  # noqa: ASYNC110 (that is the point)
                await trio.lowlevel.checkpoint()

    assert explore(test, schedules=50) > 1


# -- arguments and decorators


@pytest.mark.parametrize("amount", [1, 2])
@explored(schedules=2)
async def test_other_parameters_are_passed_on(system: System, amount: int, tmp_path: object) -> None:
    assert trio.current_time() == 0
    assert amount in (1, 2)
    assert tmp_path is not None


def test_signature_hides_the_system_parameter() -> None:
    @explored()
    async def test(system: System, one: int) -> None:
        """Says what it does."""

    assert list(inspect.signature(test).parameters) == ["one"]
    assert test.__doc__ == "Says what it does."
    assert not inspect.iscoroutinefunction(test)


def test_schedules_alternate_inline_and_queued_dispatch() -> None:
    ways: list[bool] = []

    async def test(system: System) -> None:
        ways.append(system._core.inline)

    explore(test, schedules=3)
    explore(test, schedules=2, inline=False)
    assert ways == [True, False, True, False, False]


def test_invalid_explore_arguments_are_rejected() -> None:
    def test(system: System) -> None: ...

    with pytest.raises(TypeError, match="requires an `async def"):
        explored()(test)  # type: ignore[arg-type]
    for options in ({"schedules": 0}, {"patience": 0}, {"longest": 0}):
        with pytest.raises(ValueError, match="at least 1"):
            explore(old_end, **options)


def test_trio_random_generator_is_restored() -> None:
    before = trio_run._r
    failure_of(lambda: explore(lost_update))
    assert trio_run._r is before
    assert gc.isenabled()


def test_unsupported_trio_version_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(trio_run, "_r")
    with pytest.raises(RuntimeError, match="does not support Trio"):
        explore(old_end)


def test_another_thread_may_run_trio_meanwhile() -> None:
    async def elsewhere() -> int:
        async with trio.open_nursery() as nursery:
            for _ in range(5):
                nursery.start_soon(trio.lowlevel.checkpoint)
        return 5

    async def test(_: System) -> None:
        results: list[int] = []
        thread = threading.Thread(target=lambda: results.append(trio.run(elsewhere)))
        thread.start()
        thread.join()
        assert results == [5]

    explore(test, schedules=3)
