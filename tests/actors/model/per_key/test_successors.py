"""Which messages reach the next actor of a key."""

from contextlib import suppress

import pytest
import trio

from actors import (
    Actor,
    ActorStopped,
    Call,
    Group,
    Mailbox,
    MailboxFull,
    Topic,
    drop_stale,
    handles,
    keep_restarting,
    method,
    open_system,
)
from lifecycle import Budget

from ._keys import Ledger, Unreachable, Writer


class Cart(Actor[Call["Cart"]]):
    def __init__(self, user, carts):
        self.items = []
        carts.append(self.items)

    @method
    def add(self, item):
        self.items.append(item)

    @method
    async def check_out(self):
        await trio.sleep(1)
        self.context.stop()

    @method
    def show(self):
        return list(self.items)


@pytest.fixture(params=["plain", "budget"])
def mailbox(request):
    return Mailbox(budget=Budget.root("carts", count=100)) if request.param == "budget" else Mailbox()


async def test_messages_behind_each_stop_reach_the_next_actor_in_order(system, mailbox):
    carts = []
    keys = await system.per_key(Cart, carts, mailbox=mailbox)
    for word in ["a", ".", "b", "c", ".", "d", ".", "e"]:
        keys.tell("ada", Cart.check_out() if word == "." else Cart.add(word))
    assert await keys.ask("ada", Cart.show()) == ["e"]
    assert (carts, system.dead_letters.count) == ([["a"], ["b", "c"], ["d"], ["e"]], 0)


async def test_passed_messages_precede_those_that_came_during_a_drain(system):
    carts = []
    keys = await system.per_key(Cart, carts)
    keys.tell("ada", Cart.check_out())
    keys.tell("ada", Cart.add("first"))
    with trio.move_on_after(0.5):
        await keys.drain("ada")
    keys.tell("ada", Cart.add("second"))
    await system.wait_idle()
    assert carts == [[], ["first", "second"]]


async def test_a_stop_from_outside_still_discards_the_queue(system):
    carts = []
    keys = await system.per_key(Cart, carts)
    keys.tell("ada", Cart.check_out())
    keys.tell("ada", Cart.add("tea"))
    await trio.sleep(0.5)
    await keys.stop("ada")
    assert (carts, keys.keys) == ([[]], ())


async def test_a_shutdown_handles_the_messages_behind_a_stop(autojump_clock):
    carts = []
    async with open_system() as system:
        keys = await system.per_key(Cart, carts)
        keys.tell("ada", Cart.check_out())
        keys.tell("ada", Cart.add("tea"))
    assert (carts, system.report.is_healthy()) == ([[], ["tea"]], True)


@pytest.mark.parametrize("kind", ["topic", "group"])
async def test_a_broadcast_is_not_passed_on(system, kind, mailbox):
    carts, topic, group = [], Topic("news"), Group("all")
    keys = await system.per_key(Cart, carts, mailbox=mailbox)
    join, broadcast = (topic.subscribe, topic.publish) if kind == "topic" else (group.join, group.broadcast)
    join(keys.start_soon("ada"))
    keys.tell("ada", Cart.check_out())
    broadcast(Cart.add("advertisement"))
    keys.tell("ada", Cart.add("tea"))
    await system.wait_idle()
    assert carts == [[], ["tea"]]


@pytest.mark.parametrize("is_asked", [False, True])
@pytest.mark.parametrize(("behavior", "starts"), [("stops at once", 2), ("stashes", 1), ("tells itself", 1)])
async def test_a_key_that_always_stops_does_not_start_forever(system, behavior, starts, is_asked):
    class Missing(Writer):
        async def started(self):
            await super().started()
            if behavior == "stops at once":
                self.context.stop()
            else:
                self.context.send_after(1, Missing.give_up())

        @method
        def find(self):
            if behavior == "stashes":
                self.context.stash()

        @method
        def give_up(self):
            self.context.ref.tell(Missing.find())
            self.context.unstash_all()
            self.context.stop()

    ledger = Ledger()
    keys = await system.per_key(Missing, ledger)
    if is_asked:
        with suppress(ActorStopped):
            await keys.ask("a", Missing.find())
    else:
        keys.tell("a", Missing.find())
    await trio.sleep(60)
    assert (ledger.starts, keys.keys) == (starts, ())


async def test_a_tell_to_an_expired_ref_reaches_the_key(system):
    ledger = Ledger()
    keys = await system.per_key(Writer, ledger, idle_timeout=1, max_keys=1)
    ref = keys.start_soon("a")
    for number in range(3):
        await trio.sleep(5)
        ref.tell(Writer.add(0, number))
    await trio.sleep(5)
    assert (ledger.seen, ledger.overlaps) == ([("a", 0, number) for number in range(3)], 0)
    keys.start_soon("b")
    with pytest.raises(MailboxFull, match=r"max_keys=1.*expire sooner"):
        ref.tell(Writer.add(0, 3))
    await keys.ref.stop()
    ref.tell(Writer.add(0, 4))
    assert system.dead_letters.count == 1


async def test_a_hook_that_tells_its_own_ref_does_not_revive_the_key(system):
    class Echo(Writer):
        async def stopping(self, reason):
            self.context.ref.tell(Writer.add(0, 0))

    ledger = Ledger()
    keys = await system.per_key(Echo, ledger, idle_timeout=1)
    keys.start_soon("a")
    await trio.sleep(60)
    assert (ledger.starts, keys.keys) == (1, ())


@pytest.mark.actor_system(unread_failures=ZeroDivisionError)
async def test_a_send_outlasts_a_crash_in_the_actors_own_drain(system):
    class Uploader(Actor[int]):
        def __init__(self, key):
            pass

        @handles(int)
        async def upload(self, part):
            await trio.sleep(1)
            self.context.drain()
            uploaded.append(1 / part)

    uploaded = []
    keys = await system.per_key(Uploader, mailbox=Mailbox(1))
    for part in range(5):
        await keys.send("photos", part)
    await system.wait_idle()
    assert uploaded == [1 / part for part in range(1, 5)]


@pytest.mark.parametrize("action", ["send", "ask"])
async def test_a_refusal_by_the_shutdown_is_not_retried(autojump_clock, action):
    async with open_system() as system:
        keys = await system.per_key(Writer, Ledger(start=2), mailbox=Mailbox(1))
        keys.tell("a", Writer.add(0, 0))
        system._core.timers.call_after(1, system.drain)
        for _ in ("blocked", "new"):
            with pytest.raises(ActorStopped):
                await getattr(keys, action)("a", Writer.add(0, 1))
        assert trio.current_time() == 1


@pytest.mark.actor_system(unread_failures=OSError)
async def test_a_stale_message_does_not_keep_a_key_restarting(system):
    mailbox = Mailbox(10, drop_stale(10))
    keys = await system.per_key(Unreachable, Ledger(), strategy=keep_restarting(), idle_timeout=60, mailbox=mailbox)
    keys.tell("a", Writer.add(0, 0))
    await trio.sleep(300)
    assert (keys.keys, system.dead_letters.by_reason) == ((), {"stale": 1})
