"""Property test: the replayed log matches the store after any changes and restarts."""

import pytest
import trio
import trio.testing
from hypothesis import given, settings, strategies as st

from actors.testing import PowerCut
from actors.tubes._job_store._saved_job import in_order, save
from actors.tubes._wal._settings import LogSettings
from tests._scale import scaled

from ._logs import LogHarness, all_kept, open_at, playing

STEPS = st.lists(
    st.tuples(
        st.sampled_from(["put", "put", "reserve", "take", "release", "bury", "delete", "kick", "wait", "settle"]),
        st.integers(0, 2**32 - 1),
        st.binary(max_size=600),
    ),
    max_size=80,
)


async def step(harness: LogHarness, action: str, number: int, data: bytes) -> None:
    store, guest = harness.store, harness.guest
    held = sorted(guest.reserved)
    one = sorted(store.jobs)[number % len(store.jobs)] if store.jobs else 0
    mine = held[number % len(held)] if held else 0
    match action:
        case "put":
            delay = number if number % 3 == 0 else 0
            await harness.offer(data * (1 + number % 17), tube=b"ab"[number % 2 :][:1], priority=number, delay=delay)
        case "reserve":
            store.reserve(guest)
        case "take":
            store.reserve_job(guest, one)
        case "release" if mine:
            store.release(guest, mine, number, number % 5)
        case "bury" if mine:
            store.bury(guest, mine, number)
        case "delete" if one:
            store.delete(guest, one)
        case "kick":
            store.kick(store.get_or_create(b"ab"[number % 2 :][:1]), number % 4)
        case "wait":
            await trio.sleep(number % 7)
            store.advance(trio.current_time())
        case _:
            await harness.settled()


@pytest.mark.row("tubes:H13")
@given(
    lives=st.lists(st.tuples(STEPS, st.booleans()), min_size=1, max_size=4),
    policy=st.sampled_from(["always", "never", 0.5]),
    size=st.sampled_from([4096, 9000]),
)
@settings(max_examples=scaled(12, 60), deadline=None)
def test_replayed_log_matches_the_store(
    lives: list[tuple[list[tuple[str, int, bytes]], bool]], policy: float, size: int
) -> None:
    options = LogSettings(policy, size)

    async def main() -> None:
        cut = PowerCut()
        for steps, is_closed in lives:
            async with playing(cut.layer(), options) as harness:
                for one in steps:
                    await step(harness, *one)
                    assert harness.log.live == sum(
                        71 + len(job.tube.name) + len(job.body) for job in harness.jobs.values()
                    )
                await harness.settled()
                if not is_closed:
                    await harness.log.abort()
                    cut.kill()
            log, saved = open_at(cut.layer(), options, now=trio.current_time())
            log._close_files()
            assert all_kept(saved) == harness.recorder.history[-1]
            assert [job.id for job in saved if job.state == "buried"] == [
                job.id for job in in_order(map(save, harness.jobs.values())) if job.state == "buried"
            ]
            assert log.highest == harness.log.highest

    trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))
