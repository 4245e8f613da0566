"""One-shot and periodic timers."""

from typing import Any, ClassVar

import attrs
import pytest
import trio
import trio.testing

from actors import Actor, ActorError, ActorStopped, InvalidSetting, Ref, System, Timer, handles
from tests.actors._systems import Crash, Do, Doer, DoNow, Hold, Note, Recorder, cell_of, outcome_of, supervised
from tests.actors._trees import calls, crash, settled, small_system, virtual


@attrs.frozen
class Tick:
    """A tick that specifies the duration of its handler."""

    takes: float = 0.0


@attrs.frozen
class Beat(Tick):
    """A control-priority tick."""

    control: ClassVar[bool] = True


class Clock(Actor[Tick | Do | DoNow]):
    """An actor that records the time of each message."""

    def __init__(self, times: list[float]) -> None:
        self.times = times

    @handles(Tick)
    async def tick(self, msg: Tick) -> None:
        self.times.append(trio.current_time())
        await trio.sleep(msg.takes)

    @handles(DoNow)
    def do_now(self, msg: DoNow) -> Any:
        return msg.fn(self)

    @handles(Do)
    async def do(self, msg: Do) -> Any:
        return await msg.fn(self)


async def ticking(ref: Ref[Any], *args: Any, **options: Any) -> Timer:
    timer: Timer = await ref.ask(calls(lambda actor: actor.context.send_every(*args, **options)))
    return timer


async def test_send_after_sends_once(actor_system: System) -> None:
    times: list[float] = []
    ref = await actor_system.spawn(Clock, times)
    timer: Timer = await ref.ask(calls(lambda actor: actor.context.send_after(2.5, Tick())))
    assert timer.active
    await settled(10)
    assert times == [2.5]
    assert not timer.active
    assert not timer.cancel()


async def test_timers_fire_in_the_order_of_their_times(actor_system: System) -> None:
    log: list[int] = []
    ref = await actor_system.spawn(Recorder, log)
    doer = await actor_system.spawn(Doer)
    for n, delay in ((3, 2), (1, 1), (4, 2), (2, 1), (0, 0)):
        await doer.ask(calls(lambda actor, n=n, delay=delay: actor.context.send_after(delay, Note(n), to=ref) and None))
    await settled(3)
    assert log == [0, 1, 2, 3, 4]


async def test_fixed_delay_counts_from_the_last_tick(actor_system: System) -> None:
    times: list[float] = []
    ref = await actor_system.spawn(Clock, times)
    await ticking(ref, 2, Tick(), first=0.5)
    await settled(9)
    assert times == [0.5, 2.5, 4.5, 6.5, 8.5]


@pytest.mark.parametrize(
    ("mode", "expected"),
    [("fixed_delay", [1, 5.25, 6.25, 7.25]), ("fixed_rate", [1, 5.25, 6, 7])],
)
@virtual
async def test_fixed_rate_does_not_drift(mode: Any, expected: list[float]) -> None:
    """If the thread blocks, missed ticks are skipped and counted, and later ticks keep their times."""
    times: list[float] = []
    clock = trio.lowlevel.current_clock()
    assert isinstance(clock, trio.testing.MockClock)
    async with small_system() as system:
        ref = await system.spawn(Clock, times)
        timer = await ticking(ref, 1, Tick(), mode=mode)
        await settled(1)
        clock.jump(4.25)  # nothing ran meanwhile
        await settled(2)
    assert times == expected
    assert timer.missed == (3 if mode == "fixed_rate" else 0)


@pytest.mark.parametrize("tick", [Tick(takes=2.5), Beat(takes=2.5)])
async def test_at_most_one_tick_is_unread(actor_system: System, tick: Tick) -> None:
    times: list[float] = []
    ref = await actor_system.spawn(Clock, times)
    timer = await ticking(ref, 1, tick)
    await settled(8.75)
    assert times == [1, 3.5, 6, 8.5]
    assert ref.depth == 0
    assert timer.missed == 4
    await ref.kill()


async def test_a_cancelled_timer_sends_nothing(actor_system: System) -> None:
    times: list[float] = []
    ref = await actor_system.spawn(Clock, times)
    timer = await ticking(ref, 1, Tick())
    await settled(2.5)
    assert timer.cancel()
    assert not timer.cancel()
    await settled(10)
    assert times == [1, 2]
    assert len(actor_system._core.timers) == 0


async def test_timers_end_with_their_actor(actor_system: System) -> None:
    times: list[float] = []
    owner = await actor_system.spawn(Doer)
    clock = await actor_system.spawn(Clock, times)
    timer = await ticking(owner, 1, Tick(), to=clock)
    await settled(2.5)
    await owner.stop()
    await settled(10)
    assert (times, timer.active, len(actor_system._core.timers)) == ([1, 2], False, 0)
    context = cell_of(owner).context
    with pytest.raises(ActorStopped):
        context.send_after(1, Tick(), to=clock)


@pytest.mark.actor_system(unread_failures=Crash)
async def test_restart_cancels_timers(actor_system: System) -> None:
    times: list[float] = []
    ref = await supervised(actor_system, Clock, times)
    await ticking(ref, 1, Tick())
    await settled(1.5)
    await crash(ref)
    await settled(10)
    assert (ref.generation, times, len(actor_system._core.timers)) == (2, [1], 0)


async def test_a_tick_that_is_queued_outlives_its_timer(actor_system: System) -> None:
    log: list[int] = []
    ref = await actor_system.spawn(Recorder, log)
    doer = await actor_system.spawn(Doer)
    free = trio.Event()
    ref.tell(Hold(free))
    timer = await ticking(doer, 1, Note(1), to=ref)
    await settled(1.5)
    timer.cancel()
    free.set()
    await settled()
    assert log == [1]


async def test_timer_stops_when_its_recipient_terminates(actor_system: System) -> None:
    ref = await actor_system.spawn(Recorder, [], name="gone")
    doer = await actor_system.spawn(Doer)
    timer = await ticking(doer, 1, Note(1), to=ref)
    await ref.stop()
    await settled(5)
    assert not timer.active
    assert [letter.recipient for letter in actor_system.dead_letters.recent] == ["/gone"]


async def test_invalid_timer_is_rejected(actor_system: System) -> None:
    ref = await actor_system.spawn(Doer)

    async def tries(actor: Doer) -> list[object]:
        context: Any = actor.context

        async def call(fn: Any, *args: Any, **options: Any) -> None:
            fn(*args, **options)

        return [
            await outcome_of(call, context.send_after, -1, Note(1)),
            await outcome_of(call, context.send_after, float("nan"), Note(1)),
            await outcome_of(call, context.send_every, 0, Note(1)),
            await outcome_of(lambda: call(context.send_every, 1, Note(1), mode="sometimes")),
            await outcome_of(lambda: call(context.send_every, 1, Note(1), first=-1)),
            await outcome_of(lambda: call(context.send_every, None, Note(1), first=1)),
        ]

    assert [(type(error), str(error)[:5]) for error in await ref.ask(Do(tries))] == [(InvalidSetting, "Timer")] * 6

    def floods(actor: Doer) -> int:
        for n in range(20_000):
            try:
                actor.context.send_after(60, calls(lambda _: None))
            except ActorError as error:
                if "reached its limit of 10000 timers" not in str(error):
                    raise
                return n
        return -1

    assert await ref.ask(calls(floods)) == 10_000


@pytest.mark.parametrize("spread", [0, 0.001])
@pytest.mark.parametrize("is_busy", [False, True])
async def test_many_timers_rarely_search_the_mailbox(actor_system: System, monkeypatch, is_busy, spread) -> None:
    ref, owner = await actor_system.spawn(Recorder, log := []), await actor_system.spawn(Doer)
    searched, search = [], type(cell_of(ref)).undelivered
    monkeypatch.setattr(type(cell_of(ref)), "undelivered", lambda cell: searched.append(cell) or search(cell))
    ref.tell(Hold(release := trio.Event()))
    if not is_busy:
        release.set()

    def start(me):  # more than the mailbox holds
        return [me.context.send_every(10 + n % 50 * spread, Note(n), to=ref) for n in range(1200)]

    timers = await owner.ask(calls(start))
    await settled(25)
    release.set()
    await settled()
    assert len(searched) <= 1
    assert sorted(log) == sorted([*range(1200)] * (1 if is_busy else 2))
    assert {timer.missed for timer in timers} == {int(is_busy)}


async def test_timer_continues_while_something_still_refers_to_its_handled_tick(system: System) -> None:
    kept = []

    def keep(actor):
        kept.append(cell_of(actor.context.ref).current)  # as the frames of a stored exception do

    ref = await system.spawn(Doer)
    timer = await ref.ask(calls(lambda me: me.context.send_every(1, DoNow(keep))))
    await settled(5.5)
    assert (len(kept), timer.missed) == (5, 0)
