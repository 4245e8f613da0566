"""In an incident, the dashboard hides nothing, and shows no old value as current."""

import pytest
import trio

from actors import Actor, Backoff, Child, Mailbox, StartFailed, Supervisor, one_for_one
from actors.keepalive import as_leader
from actors.page._rates import MAX_MARKS
from actors.scheduled import ScheduledTask
from leases import open_leases
from lifecycle import FixedRate, Schedule

from .._systems import Do, Doer, Note, Recorder, busy
from .._trees import settled
from ._incident import Pricer, crash_loop, failing_task
from ._sample_tree import Screen
from ._served import served
from .test_panels import rows

pytestmark = pytest.mark.actor_system(unread_failures=(KeyError, OSError, StartFailed))


@pytest.mark.parametrize("name", ["pricer", None])
async def test_an_actor_in_a_crash_loop_stays_listed_with_all_its_restarts(actor_system, name):
    await crash_loop(actor_system, 10, Child(Pricer, name=name))
    screen = Screen(actor_system)
    for rounds in 1, 2, 3:
        await trio.sleep(5)
        await screen.sample(sort="restarts")
        line = screen.lines[0]
        assert (line["body"], line["state"], line["error"]) == ("Pricer", "restarting", "KeyError: 'price'")
        assert (line["restarts"], screen.total) == (4 * rounds - 1, 4)
        actor = (await screen.update(actor=line["path"]))["actor"]
        assert (actor["error_handling"], actor["error_location"].split()[-1]) == ("Quote", "quote")
        await trio.sleep(5)


async def test_the_count_survives_the_replacement_of_its_supervisor(actor_system):
    inner = Child(Supervisor, one_for_one(0), Child(Pricer, name="pricer"), name="inner")
    await crash_loop(actor_system, 10, inner)
    screen = Screen(actor_system)
    await trio.sleep(15)
    await screen.sample(filter="pricer")
    assert [(line["path"], line["restarts"]) for line in screen.lines] == [("/shop/inner/pricer", 7)]


async def test_a_replacement_that_cannot_start_is_listed_until_one_does(actor_system):
    class Flaky(Actor):
        async def started(self):
            starts.append(None)
            if 1 < len(starts) < 8:
                raise OSError("no database")

    starts = []
    await crash_loop(actor_system, 10, Child(Flaky, name="flaky"))
    actor_system._core.root.find("/shop/flaky").child_failed([OSError("lost")])
    screen = Screen(actor_system)
    for seconds, state, restarts in (15, "restarting", 4), (60, "idle", 7):
        await trio.sleep(seconds)
        await screen.sample(filter="flaky")
        (line,) = screen.lines
        assert (line["state"], line["restarts"], line["error"]) == (state, restarts, "OSError: no database")


async def test_a_collapsed_actor_has_the_sums_of_its_subtree(actor_system):
    await crash_loop(actor_system, 100)
    notes = await actor_system.supervise(one_for_one(), Child(Recorder, [], name="a"), name="notes")
    free = await busy(notes.child("a", Recorder))
    notes.child("a", Recorder).tell(Note(1))
    await trio.sleep(5)
    screen = Screen(actor_system)
    await screen.sample(folded=frozenset({"/shop", "/notes"}))
    shop, notes = screen.lines
    assert (shop["state"], shop["restarts"], shop["errors"]) == ("restarting", 3, 5)
    assert "KeyError: 'price'" in shop["error"]
    assert (notes["state"], notes["queued"], notes["message"], notes["age"]) == ("running", 1, "Hold", 5)
    await screen.update(folded=frozenset())
    assert (screen.lines[0]["state"], screen.lines[0]["errors"]) == ("idle", None)
    free.set()


@pytest.mark.parametrize(
    ("count", "shown"), [(356, {"Note": 356}), (20_007, {"Note": 20_000, "(not counted)": 7})], ids=["all", "too many"]
)
async def test_the_classes_in_a_mailbox_add_up_to_its_length(actor_system, count, shown):
    ref = await actor_system.spawn(Recorder, [], name="a", mailbox=Mailbox(limit=count))
    free = await busy(ref)
    for number in range(count):
        ref.tell(Note(number))
    assert (await Screen(actor_system).sample(actor="/a"))["actor"]["mailbox"] == shown
    free.set()


@pytest.mark.parametrize("on_failure", ["continue", "raise"])
async def test_a_failing_schedule_shows_its_error_in_both_tabs(actor_system, on_failure):
    await actor_system.supervise(one_for_one(backoff=Backoff(20)), failing_task(10, on_failure=on_failure))
    await trio.sleep(5)
    screen = Screen(actor_system)
    await screen.sample(filter="backup")
    (row,) = rows((await screen.update(tab="schedules"))["part"])
    assert (row["State"], row["Last error"], screen.lines[0]["error"]) == (
        "failing",
        *["OSError: the disk is full"] * 2,
    )
    assert screen.last["part"][0]["note"] == "1 schedule"


async def test_a_schedule_stops_failing_with_its_next_completed_run(actor_system):
    async def sync():
        await trio.sleep(durations.pop(0))

    durations = [5, 0]
    schedule = Schedule("sync", sync, FixedRate(10), max_run_time=1)
    await actor_system.supervise(one_for_one(), Child(ScheduledTask, schedule))
    screen = Screen(actor_system)
    for state in "failing", "running":
        await trio.sleep(6)
        (row,) = rows((await screen.sample(tab="schedules"))["part"])
        assert (row["State"], row["Last error"]) == (state, "The run timed out after 1 s")


async def test_a_standby_names_the_holder_of_its_lock(actor_system):
    leases = await actor_system.enter(open_leases("embedded:"))
    screen, claim = Screen(actor_system), leases.claim("poller")

    async def shown():
        await screen.sample(tab="leases")
        await settled(3)
        (row,), own_leases = (rows([table]) for table in (await screen.update())["part"])
        assert row["Holder's lease"] in [each["Lease"] for each in own_leases]
        return row["State"], row["Lock"], row["Holder"]

    async with leases.claim("poller", value=b"web-2:4711"):
        await actor_system.supervise(one_for_one(), as_leader(claim, Child(Doer)))
        assert await shown() == ("standby", "poller", "web-2:4711")
    await settled(1)
    assert await shown() == ("leader", "poller", claim.value.decode())
    assert claim.value


async def test_a_deep_stack_says_that_it_lacks_its_outer_frames(actor_system):
    async def descend(levels):
        if levels:
            await descend(levels - 1)
        else:
            await trio.sleep(2)

    (await actor_system.spawn(Doer, name="a")).tell(Do(lambda _: descend(100)))
    await settled(1)
    stack = (await Screen(actor_system).sample(actor="/a"))["actor"]["stack"]
    assert (stack[0], "descend" in stack[1]) == ("(outer frames omitted)", True)


async def test_rates_count_new_and_ended_actors_since_a_mark(slow_clock):
    async def handle(ref, count):
        for number in range(count):
            ref.tell(Note(number))
        await page.system.wait_idle()

    async with served() as page:
        old, gone = [await page.system.spawn(Recorder, [], name=name) for name in ("old", "gone")]
        await handle(old, 900), await handle(gone, 900)
        first = await page.json("/tree.json?sort=rate&since=")
        assert "rate" not in first
        slow_clock.jump(1)  # A new actor's interval begins with the listing, shortly before the mark.
        await handle(old, 100), await handle(gone, 300)
        await handle(await page.system.spawn(Recorder, [], name="new"), 200)
        await gone.stop()
        second = await page.json(f"/tree.json?sort=rate&limit=1&since={first['mark']}")
        (busiest,) = second["actors"]
        assert (busiest["path"], second["rate"]) == ("/new", pytest.approx(3 * busiest["rate"], rel=0.05))
        for _ in range(MAX_MARKS):
            await page.json("/tree.json?since=")
        assert "rate" not in await page.json(f"/tree.json?since={second['mark']}")
        assert (await page.get("/tree.json?sort=rate")).status == 400
