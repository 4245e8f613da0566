"""A reminder that is due runs before the requests and messages that come later."""

from datetime import UTC, datetime
from functools import partial

import attrs
import pytest
import trio

from actors import Request, handles
from actors.entities import Entity, open_entities
from actors.entities._runtime._call import Call
from actors.entities._runtime._overdue import first_made_before
from actors.entities._stores._sqlite import _queries
from actors.testing import open_test_system
from leases import StoreUnavailable

from ._journal import Journal, Read, Script, Write, in_order, read
from .conftest import sql

INTERRUPT = "UPDATE tenure_entity_messages SET attempts = 2, unfinished = 2"


def find_nothing_due(*_):
    return [], float("inf")


@attrs.frozen
class Start(Request[None]):
    after: float | None = None
    every: float | None = None
    takes: float = 0
    next_at: tuple[float, ...] = ()
    repeats: str = ""
    asks: str = ""


@attrs.frozen
class Tick:
    plan: Start


@attrs.frozen
class Count(Request[int]):
    takes: float = 0
    then_ask: str = ""


class Ticker(Entity[Start | Tick | Count, int]):
    @handles(Start)
    def start(self, msg):
        self.remind("tick", Tick(msg), after=msg.after, every=msg.every)

    @handles(Tick)
    async def tick(self, msg):
        plan = msg.plan
        self.state += 1
        await trio.sleep(plan.takes)
        if plan.asks:
            await self.entities.ref(Ticker, plan.asks).ask(Count())
        if plan.next_at:
            rest = attrs.evolve(plan, next_at=plan.next_at[1:])
            self.remind("tick", Tick(rest), at=datetime.fromtimestamp(plan.next_at[0], UTC))
        elif plan.repeats == "at once":
            self.remind("tick", msg, after=0)
        elif plan.repeats == "in the past":
            self.remind("tick", msg, at=datetime(2001, 1, 1, tzinfo=UTC))

    @handles(Count)
    async def count(self, msg):
        await trio.sleep(msg.takes)
        return await self.entities.ref(Ticker, msg.then_ask).ask(Count()) if msg.then_ask else self.state


@pytest.mark.system
async def test_a_request_after_downtime_follows_the_reminder_behind_any_backlog(autojump_clock, serve):
    async with serve(Ticker) as entities:
        await in_order(*(entities.ref(Ticker, str(n)).ask(Start(after=5, takes=20)) for n in range(1500)))
        await entities.ref(Ticker, "last").ask(Start(after=6))
    await trio.sleep(10)
    async with serve(Ticker) as entities:
        await trio.sleep(1)
        with trio.fail_after(1):
            assert await entities.ref(Ticker, "last").ask(Count()) == 1


@pytest.mark.parametrize("database", ["sqlite", "postgres"])
async def test_requests_keep_their_order_behind_the_reminders_on_a_database(database, request, tmp_path):
    url = f"sqlite:{tmp_path}/entities.db" if database == "sqlite" else request.getfixturevalue("postgres_url")

    async def run(body):
        async with open_test_system() as system, open_entities(system, Journal, store=url) as entities:
            return await in_order(*(body(entities.ref(Journal, str(key))) for key in range(100)))

    async def prepare(ref):
        await ref.ask(Script(remind="never", after=3600))
        await ref.ask(Script(remind="due", after=2))
        return trio.current_time()

    async def write(ref):
        await in_order(ref.ask(Write("a")), ref.ask(Write("b")))
        return await ref.ask(Read())

    await trio.sleep_until(max(await run(prepare)) + 2)
    assert await run(write) == [["due", "a", "b"]] * 100


@pytest.mark.parametrize("idle_timeout", [1, 100])
async def test_a_request_just_after_the_due_time_waits_for_a_slow_dispatcher(
    autojump_clock, serve, faults, idle_timeout
):
    async with serve(idle_timeout=idle_timeout) as entities:
        ref = entities.ref(Journal, "a")
        await ref.ask(Script(remind="r", after=5))
        faults.delay = 1
        await trio.sleep(5.001)
        assert await ref.ask(Write("late")) == 2
        assert await read(entities, "a") == ["r", "late"]


async def test_a_request_that_was_queued_before_the_due_time_keeps_its_place(autojump_clock, serve):
    async with serve() as entities:
        ref = entities.ref(Journal, "a")
        await in_order(ref.ask(Script(remind="r", after=1, sleep=5)), ref.ask(Write("early")))
        assert await read(entities, "a") == ["early", "r"]


@pytest.mark.actor_system(unread_failures=LookupError)
async def test_a_reminder_that_has_failed_delays_no_request(autojump_clock, serve):
    journal = partial(Journal, rejected={"r"})
    async with serve(journal) as entities:
        await entities.ref(Journal, "a").ask(Script(remind="r", after=5))
    for attempts in (1, 2):
        await trio.sleep(100)
        async with serve(journal) as entities:
            for _ in range(3):
                with trio.fail_after(0.05):
                    assert await read(entities, "a") == []
            await trio.sleep(0.5)
            assert sql(serve.store, "SELECT attempts FROM tenure_entity_messages") == [(attempts,)]


@pytest.mark.parametrize(
    "plan",
    [Start(every=1, takes=3), Start(after=1, takes=1, repeats="at once"), Start(after=1, repeats="at once"),
     Start(after=1, takes=1, repeats="in the past")],
    ids=["slow-period", "chain", "instant-chain", "past-chain"],
)  # fmt: skip
async def test_reminders_that_are_always_due_starve_no_request(autojump_clock, serve, faults, plan):
    faults.delay = 0.01
    async with serve(Ticker) as entities:
        ref = entities.ref(Ticker, "a")
        await ref.ask(plan)
        await trio.sleep(3)
        counts = [await ref.ask(Count(), timeout=10) for _ in range(5)]
    assert counts[0] > 0
    assert counts == sorted(counts)


async def test_a_chain_of_missed_deadlines_catches_up_first(autojump_clock, serve):
    async with serve(Ticker) as entities:
        now = datetime.now(UTC).timestamp()
        await entities.ref(Ticker, "a").ask(Start(after=100, next_at=(now + 200, now + 300, now + 9000)))
    await trio.sleep(1000)
    async with serve(Ticker) as entities:
        assert await entities.ref(Ticker, "a").ask(Count()) == 3


async def test_a_request_that_has_waited_out_an_outage_still_waits_for_a_chain(autojump_clock, serve, faults):
    async def end_outage():
        await trio.sleep(20)
        faults.errors["renew"].clear()

    async with serve(Ticker) as entities:
        ref, now = entities.ref(Ticker, "a"), datetime.now(UTC).timestamp()
        await ref.ask(Start(after=7, next_at=(now + 8, now + 9, now + 15)))
        faults.errors["renew"] += [StoreUnavailable("store", "renew", "it is down") for _ in range(200)]
        await trio.sleep(5)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(end_outage)
            nursery.start_soon(ref.ask, Count())  # An idle host renews only for a request.
            await trio.sleep(5)
            assert await ref.ask(Count()) == 3


@pytest.mark.parametrize(
    ("senders", "expected"), [("ab", 1), ("aa", None), ("aab", 2), ([None, None], 1), (["a", None], 1)], ids=str
)
def test_an_earlier_request_never_overtakes_one_of_its_own_process(senders, expected):
    """Differences in latency can make the second request of a process look older than its first."""
    queued = [Call(("Journal", b"a"), "", "", b"", None, 0, made=4.9, sender=sender) for sender in senders]
    queued[0].made = 5.1
    assert first_made_before(5, queued) is (None if expected is None else queued[expected])


@pytest.mark.parametrize("arrives_after", [0, 5, 15, 25])
async def test_a_chain_holds_a_request_for_its_full_time_whenever_that_arrives(autojump_clock, serve, arrives_after):
    links = arrives_after + 8  # Each takes a second, so eight are left when the request arrives.
    async with serve(Ticker) as entities:
        times = tuple(datetime.now(UTC).timestamp() + 100 + number for number in range(1, links))
        await entities.ref(Ticker, "a").ask(Start(after=100, takes=1, next_at=times))
    await trio.sleep(1000)
    async with serve(Ticker) as entities:
        await trio.sleep(arrives_after)
        assert await entities.ref(Ticker, "a").ask(Count()) == links


@pytest.mark.parametrize("is_restarted", [False, True])
async def test_a_chain_that_falls_behind_delays_a_request_by_a_bounded_time(autojump_clock, serve, is_restarted):
    async with serve(Ticker) as entities:
        times = tuple(datetime.now(UTC).timestamp() + 10 * number for number in range(1, 200))
        await entities.ref(Ticker, "a").ask(Start(after=0, takes=15, next_at=times))
        await trio.sleep(600)
        if not is_restarted:
            assert 40 <= await entities.ref(Ticker, "a").ask(Count(), timeout=31) <= 43
    if is_restarted:
        async with serve(Ticker) as entities:
            assert 40 <= await entities.ref(Ticker, "a").ask(Count(), timeout=46) <= 44


@pytest.mark.parametrize("recipients", [1, 1000])
async def test_a_reminder_does_not_overtake_a_backlog_of_earlier_messages(
    autojump_clock, serve, monkeypatch, recipients
):
    keys = [str(number % recipients) for number in range(1000)]
    async with serve() as entities:
        await in_order(*(entities.ref(Journal, key).ask(Script(remind="r", after=5)) for key in keys[:recipients]))
        monkeypatch.setattr(_queries, "due", find_nothing_due)  # as if the recipients' owner were down
        await entities.ref(Journal, "sender").ask(Script(tell=tuple((key, "x") for key in reversed(keys))))
    monkeypatch.undo()
    await trio.sleep(10)
    async with serve() as entities:
        await trio.sleep(30)
        assert {tuple(await read(entities, key)) for key in set(keys)} == {("x",) * (1000 // recipients) + ("r",)}


async def test_the_backlog_of_other_entities_does_not_hold_a_reminder(autojump_clock, serve, faults):
    async with serve() as entities:
        await entities.ref(Journal, "idle").ask(Script(remind="r", after=1))
        faults.delay = 0.3
        await entities.ref(Journal, "sender").ask(Script(tell=tuple((str(n), "x") for n in range(6000))))
        await trio.sleep(5)
        messages = sql(serve.store, "SELECT reminder FROM tenure_entity_messages")
        assert (len(messages) > 1000, set(messages)) == (True, {(None,)})
        faults.delay = 0


@pytest.mark.parametrize("backlog", [0, 600])
@pytest.mark.parametrize(("sent", "expected"), [(3, ["x", "y", "r"]), (7, ["r", "x", "y"])])
async def test_a_message_and_a_reminder_keep_the_order_of_their_times(
    autojump_clock, serve, monkeypatch, sent, expected, backlog
):
    class Sender(Entity[Write, int]):
        @handles(Write)
        def send(self, msg):
            self.tell(Journal, "a", Write("x"))
            self.tell(Journal, "a", Write("y"))
            return 0

    async with serve(Journal, Sender) as entities:
        await in_order(*(entities.ref(Journal, str(n)).ask(Script(remind="r", after=4)) for n in range(backlog)))
        await entities.ref(Journal, "a").ask(Script(remind="r", after=5))
        monkeypatch.setattr(_queries, "due", find_nothing_due)  # as if the recipient's owner were down
        await trio.sleep(sent)
        await entities.ref(Sender, "s").ask(Write(""))
    monkeypatch.undo()
    await trio.sleep(10)
    async with serve(Journal, Sender) as entities:
        await trio.sleep(2)
        assert await read(entities, "a") == expected


async def test_a_request_brings_forward_the_messages_from_before_the_reminder(autojump_clock, serve, monkeypatch):
    async with serve() as entities:
        await entities.ref(Journal, "a").ask(Script(remind="r", after=5))
        monkeypatch.setattr(_queries, "due", find_nothing_due)  # as behind a backlog
        await entities.ref(Journal, "b").ask(Script(tell=(("a", "x"),)))
        await trio.sleep(10)
        assert await read(entities, "a") == ["x", "r"]


async def test_an_ask_during_a_shutdown_waits_only_for_the_reminder(autojump_clock, serve):
    replies = []

    async def ask(ref):
        replies.append(await ref.ask(Count(takes=5, then_ask="b")))

    async with trio.open_nursery() as nursery:
        async with serve(Ticker) as entities:
            await entities.ref(Ticker, "b").ask(Start(after=3))
            nursery.start_soon(ask, entities.ref(Ticker, "a"))
            await trio.sleep(1)
            began = trio.current_time()
        assert trio.current_time() - began < 5
    assert replies == [1]


@pytest.mark.system
async def test_reminders_that_ask_an_entity_with_a_later_one_do_not_deadlock(autojump_clock, serve):
    async with serve(Ticker) as entities:
        await in_order(*(entities.ref(Ticker, str(n)).ask(Start(after=5, asks="total")) for n in range(1200)))
        await entities.ref(Ticker, "total").ask(Start(after=6))
    await trio.sleep(10)
    async with serve(Ticker) as entities:
        await trio.sleep(3)
        assert entities.snapshot().types[0].turns == 2 * 1200 + 1


async def test_interrupted_reminders_that_ask_each_other_do_not_deadlock(autojump_clock, serve):
    async with serve(Ticker) as entities:
        await entities.ref(Ticker, "a").ask(Start(after=5, asks="b"))
        await entities.ref(Ticker, "b").ask(Start(after=6))
    sql(serve.store, INTERRUPT)
    await trio.sleep(10)
    async with serve(Ticker) as entities:
        with trio.fail_after(2):
            for key in "ab":
                assert await entities.ref(Ticker, key).ask(Count()) == 1


@pytest.mark.parametrize("interrupted", [{"x"}, {"y"}, {"r"}, {"x", "y", "r"}], ids=lambda each: "".join(sorted(each)))
async def test_interrupted_messages_follow_an_earlier_reminder_too(autojump_clock, serve, monkeypatch, interrupted):
    async with serve() as entities:
        await entities.ref(Journal, "a").ask(Script(remind="r", after=5))
        monkeypatch.setattr(_queries, "due", find_nothing_due)  # as if the recipient's owner were down
        await trio.sleep(7)
        await entities.ref(Journal, "b").ask(Script(tell=(("a", "x"), ("a", "y"))))
    monkeypatch.undo()
    for line, (seq,) in zip(
        "rxy", sql(serve.store, "SELECT seq FROM tenure_entity_messages ORDER BY seq"), strict=True
    ):
        if line in interrupted:
            sql(serve.store, f"{INTERRUPT} WHERE seq = ?", seq)
    async with serve() as entities:
        await trio.sleep(2)
        assert not sql(serve.store, "SELECT 1 FROM tenure_entity_messages")
        assert await read(entities, "a") == ["r", "x", "y"]
