"""Mailbox policies that drop messages."""

from typing import Any

import attrs
import pytest
import trio
from trio.testing import wait_all_tasks_blocked

import lifecycle
from actors import (
    Actor,
    DeadLetter,
    InvalidSetting,
    Mailbox,
    MailboxFull,
    MessageDropped,
    System,
    coalesce,
    drop_stale,
    handles,
)
from tests.actors._policies import LOSSLESS, policies
from tests.actors._systems import Ask, Note, Recorder, Urgent, busy, cell_of, outcome_of

DROPPING = policies(lambda msg: msg.n, without=LOSSLESS)


async def test_drop_newest_drops_the_new_message(system: System) -> None:
    log: list[int] = []
    target = await system.spawn(Recorder, log, mailbox=Mailbox(limit=2, policy="drop_newest"))
    release = await busy(target)
    for n in range(5):
        target.tell(Note(n))
    release.set()
    await wait_all_tasks_blocked()
    assert log == [0, 1]
    assert cell_of(target).mailbox.dropped == 3


async def test_drop_oldest_drops_the_message_that_waits_longest(system: System) -> None:
    log: list[int] = []
    target = await system.spawn(Recorder, log, mailbox=Mailbox(limit=2, policy="drop_oldest"))
    release = await busy(target)
    for n in range(5):
        target.tell(Note(n))
    release.set()
    await wait_all_tasks_blocked()
    assert log == [3, 4]
    assert cell_of(target).mailbox.dropped == 3


@attrs.frozen
class Price:
    symbol: str
    value: int


@attrs.frozen
class Flush:
    pass


class PriceRecorder(Actor[Price | Note | Urgent | Flush]):
    """An actor that stashes negative prices until that is turned off."""

    def __init__(self, log: list[object], until: trio.Event) -> None:
        self.log = log
        self.until = until

    @handles(Price)
    def price(self, msg: Price) -> None:
        if msg.value < 0:
            self.context.stash()
        else:
            self.log.append((msg.symbol, msg.value))

    @handles(Note)
    def note(self, msg: Note) -> None:
        self.log.append(msg.n)

    @handles(Urgent)
    async def wait(self, msg: Urgent) -> None:
        await self.until.wait()

    @handles(Flush)
    def flush(self, msg: Flush) -> None:
        self.context.unstash_all()


BY_SYMBOL = Mailbox(limit=3, policy=coalesce(lambda msg: msg.symbol))


async def test_coalesce_keeps_the_newest_of_each_key_in_the_place_of_the_oldest(system: System) -> None:
    log: list[object] = []
    until = trio.Event()
    board = await system.spawn(PriceRecorder, log, until, name="board", mailbox=BY_SYMBOL)
    for _ in range(3):  # dequeued messages must not affect the key index
        board.tell(Price("x", 0))
        await wait_all_tasks_blocked()
    log.clear()
    board.tell(Urgent(0))
    await wait_all_tasks_blocked()
    for value in range(1, 4):
        for symbol in "abc":
            board.tell(Price(symbol, value))
    with pytest.raises(MailboxFull):
        board.tell(Price("d", 1))
    until.set()
    await wait_all_tasks_blocked()
    assert log == [("a", 3), ("b", 3), ("c", 3)]
    assert system.dead_letters.by_reason == {"displaced": 6}


async def test_coalesce_holds_after_unstash(system: System) -> None:
    log: list[object] = []
    until = trio.Event()
    board = await system.spawn(
        PriceRecorder, log, until, mailbox=Mailbox(limit=10, policy=coalesce(lambda msg: msg.symbol))
    )
    for symbol in "axbcy":
        board.tell(Price(symbol, -1 if symbol in "abc" else 0))
        await wait_all_tasks_blocked()
    assert log == [("x", 0), ("y", 0)]
    board.tell(Flush())
    board.tell(Urgent(0))
    await wait_all_tasks_blocked()
    # The negative prices of a, b and c are stashed again, and the following ones are queued.
    board.tell(Price("b", 5))
    board.tell(Price("x", 6))
    cell_of(board).deferred.unstash_all()
    board.tell(Price("b", 7))
    board.tell(Price("y", 8))
    board.tell(Price("a", 9))
    until.set()
    await wait_all_tasks_blocked()
    assert log[2:] == [("a", 9), ("b", 7), ("x", 6), ("y", 8)]
    await board.stop()  # one price is still stashed


async def test_a_message_without_a_key_coalesces_with_nothing(system: System) -> None:
    log: list[object] = []
    until = trio.Event()
    board = await system.spawn(PriceRecorder, log, until, mailbox=BY_SYMBOL)
    board.tell(Urgent(0))
    await wait_all_tasks_blocked()
    board.tell(Note(1))  # the key function raises
    board.tell(Note(1))
    board.tell(Price([], 1))  # type: ignore[arg-type]  # a key that cannot be hashed
    until.set()
    await wait_all_tasks_blocked()
    assert log == [1, 1, ([], 1)]


@pytest.mark.parametrize("policy", [drop_stale(5), lifecycle.drop_stale(5)], ids=["actors", "lifecycle"])
async def test_drop_stale_drops_expired_messages(system: System, policy) -> None:
    log: list[int] = []
    target = await system.spawn(Recorder, log, name="target", mailbox=Mailbox(limit=3, policy=policy))
    release = await busy(target)
    async with trio.open_nursery() as nursery:

        async def ask() -> None:
            error = await outcome_of(target.ask, Ask(0))
            assert isinstance(error, MessageDropped)
            assert (error.path, error.policy) == ("/target", "drop_stale")

        nursery.start_soon(ask)
        await trio.sleep(1)
        target.tell(Note(1))
        await trio.sleep(4)
        target.tell(Note(2))  # the ask is exactly 5 seconds old, so it has not expired
        with pytest.raises(MailboxFull):
            target.tell(Note(3))
        await trio.sleep(0.5)
        target.tell(Note(4))
        await trio.sleep(1)
        release.set()
    await wait_all_tasks_blocked()
    assert log == [2, 4]
    assert system.dead_letters.recent == (DeadLetter(Note(1), None, "/target", "stale"),)


@pytest.mark.parametrize("policy", DROPPING.values())
async def test_a_displaced_ask_raises_and_a_displaced_tell_is_a_dead_letter(system: System, policy: Any) -> None:
    target = await system.spawn(Recorder, [], name="target", mailbox=Mailbox(limit=1, policy=policy))
    release = await busy(target)
    outcomes: list[Any] = []

    async def ask() -> None:
        outcomes.append(await outcome_of(target.ask, Ask(1)))

    async with trio.open_nursery() as nursery:
        if policy == "drop_newest":
            target.tell(Note(1))
        nursery.start_soon(ask)
        await wait_all_tasks_blocked()
        if policy == DROPPING["drop_stale"]:
            await trio.sleep(1001)
        if policy != "drop_newest":
            target.tell(Note(1))
        if policy == DROPPING["drop_stale"]:
            await trio.sleep(1001)
        target.tell(Note(1))
        release.set()
    (error,) = outcomes
    assert isinstance(error, MessageDropped)
    assert error.path == "/target"
    reason = "stale" if policy == DROPPING["drop_stale"] else "displaced"
    assert system.dead_letters.recent == (DeadLetter(Note(1), None, "/target", reason),)


@pytest.mark.parametrize("policy", DROPPING.values())
async def test_the_dropping_policies_never_wait(system: System, policy: Any) -> None:
    target = await system.spawn(Recorder, [], mailbox=Mailbox(limit=1, policy=policy))
    release = await busy(target)
    with trio.fail_after(0.5):
        for n in range(5):
            outcome = await outcome_of(target.send, Note(n))
            assert outcome is None or isinstance(outcome, MailboxFull)
    release.set()


async def test_lifecycle_coalesce_replaces_messages_by_key(system):
    log = []
    target = await system.spawn(Recorder, log, mailbox=Mailbox(policy=lifecycle.coalesce(lambda note: note.n % 2)))
    release = await busy(target)
    for number in (1, 2, 3):
        target.tell(Note(number))
    release.set()
    await wait_all_tasks_blocked()
    assert log == [3, 2]


def test_lifecycle_drop_stale_defaults_to_the_inherited_budget_max_age():
    budget = lifecycle.Budget.root("root", max_age=7).child("mailbox")
    assert Mailbox(policy=lifecycle.drop_stale(), budget=budget).policy == drop_stale(7)
    assert Mailbox(policy=lifecycle.drop_stale(2), budget=budget).policy == drop_stale(2)


@pytest.mark.parametrize(
    ("policy", "message"),
    [
        (lifecycle.drop_stale(), "requires an age"),
        (lifecycle.drop_stale(0), "above 0"),
        (lifecycle.coalesce(None), "requires a function"),
        (lifecycle.coalesce_latest(), "must be one of"),
    ],
)
def test_invalid_or_unsupported_lifecycle_policy_is_rejected(policy, message):
    for budget in (None, lifecycle.Budget.root("root")):
        with pytest.raises(InvalidSetting, match=message):
            Mailbox(policy=policy, budget=budget)
