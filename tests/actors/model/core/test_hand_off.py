"""Tells between `def` handlers, which run in the sender's task if inline dispatch is on. Both paths behave alike."""

from contextvars import ContextVar

import attrs
import pytest
import trio
from hypothesis import given, settings, strategies as st
from trio.lowlevel import current_task
from trio.testing import wait_all_tasks_blocked

from actors import Actor, Child, Request, Terminated, handles, one_for_one, open_system
from actors.testing import explore, run_virtual
from lifecycle import ContractViolation
from tests._scale import scaled

OWNER = ContextVar("owner", default="")


@attrs.frozen
class Do(Request[object]):
    """Calls a function with the actor."""

    step: object


@attrs.frozen
class Await:
    step: object


class Doer(Actor[Do | Await | Terminated]):
    def __init__(self, log=None):
        self.log = log

    @handles(Do)
    def do(self, msg):
        return msg.step(self)

    @handles(Await)
    async def wait(self, msg):
        await trio.lowlevel.checkpoint()
        msg.step(self)

    @handles(Terminated)
    def ended(self, msg):
        self.log.append("terminated")


async def idle(system, count, log=None, **options):
    refs = [await system.spawn(Doer, log, **options) for _ in range(count)]
    for ref in refs:  # The first message allocates the mailbox.
        ref.tell(Do(lambda _: None))
    await wait_all_tasks_blocked()
    return refs


async def supervised(system, count, restart="temporary"):
    children = [Child(Doer, name=str(number), restart=restart) for number in range(count)]
    await system.supervise(one_for_one(max_restarts=1000), *children)
    refs = [system.find(f"/{number}", Doer) for number in range(count)]
    for ref in refs:
        await from_handler(ref, lambda _: None)
    return refs


async def from_handler(ref, step):
    ref.tell(Do(step))
    await wait_all_tasks_blocked()


@pytest.mark.parametrize(("inline", "tasks"), [(None, 1), (False, 2)])
async def test_the_handler_runs_after_that_of_the_sender_and_as_its_own_actor(actor_system, inline, tasks):
    (a, b), log, seen = await idle(actor_system, 2, inline=inline), [], set()
    await b.ask(Do(lambda _: OWNER.set("b")))

    def receive(actor):
        seen.add(current_task())
        log.append((OWNER.get(), actor.context.sender, actor.context.deadline))

    await from_handler(a, lambda _: (OWNER.set("a"), seen.add(current_task()), b.tell(Do(receive)), log.append("told")))
    assert (log, len(seen)) == (["told", ("b", a, float("inf"))], tasks)


@pytest.mark.parametrize("slices", ["count", "time"])
async def test_an_endless_exchange_lets_other_tasks_run(slices):
    async with open_system(slices=slices) as system:
        (a, b), hops = await idle(system, 2), []

        def hop(actor):
            hops.append(None)
            (a if actor.context.ref is b else b).tell(Do(hop))

        a.tell(Do(hop))
        for _ in range(20):
            before = len(hops)
            await trio.lowlevel.checkpoint()
            assert len(hops) - before <= 4 * 64
        assert len(hops) >= 10
        system.stop()


@pytest.mark.actor_system(unread_failures=ZeroDivisionError)
async def test_a_crash_is_that_of_the_receiver(system):
    (a, b), log = await supervised(system, 2, "permanent"), []
    fatal = Do(lambda _: 1 / 0)
    await from_handler(a, lambda _: (b.tell(fatal), b.tell(Do(lambda _: log.append(b.generation)))))
    await b.ask(Do(lambda _: None))
    assert (log, a.generation) == ([2], 1)
    assert [(each.message, each.reason) for each in system.dead_letters.recent] == [(fatal, "crashed")]


@pytest.mark.actor_system(unread_failures=ContractViolation)
async def test_a_scope_that_the_receiver_leaves_open_fails_only_the_receiver(system):
    a, b = await supervised(system, 2)
    await from_handler(a, lambda _: b.tell(Do(lambda _: trio.CancelScope().__enter__())))
    assert isinstance((await b.wait_stopped()).cause, ContractViolation)
    assert await a.ask(Do(lambda _: "alive")) == "alive"


@pytest.mark.actor_system(unread_failures=ZeroDivisionError)
async def test_a_crash_of_the_sender_loses_none_of_its_tells(system):
    (a, b), log = await supervised(system, 2), []
    await from_handler(a, lambda _: (b.tell(Do(lambda _: log.append("handled"))), 1 / 0))
    assert (log, (await a.wait_stopped()).failed) == (["handled"], True)


async def test_a_termination_notice_follows_the_last_tell(system):
    log = []
    a, b = await idle(system, 2, log)
    await b.ask(Do(lambda actor: actor.context.watch(a)))
    await from_handler(a, lambda actor: (b.tell(Do(lambda _: log.append("last"))), actor.context.stop()))
    assert log == ["last", "terminated"]


async def test_a_stop_between_the_tell_and_its_handler_discards_the_message(system):
    (a, b), log = await idle(system, 2), []
    context = await b.ask(Do(lambda actor: actor.context))
    await from_handler(a, lambda _: (b.tell(Do(log.append)), context.stop()))
    assert (log, b.alive) == ([], False)


ACTIONS = "tell", "tell", "tell", "tell_async", "stash", "unstash", "crash", "stop"
SCRIPTS = st.recursive(
    st.just(()),
    lambda inner: st.lists(st.tuples(st.sampled_from(ACTIONS), st.integers(0, 3), inner), max_size=4).map(tuple),
    max_leaves=30,
)


async def run_script(system, script):
    """Each message runs a script in its receiver. Every one ends once, and those of one pair keep their order."""
    refs = await supervised(system, 4, "permanent")
    sent, done, running, reordered = {}, [], [], set()

    def message(kind, sender, number, steps):
        key, has_stashed = (sender, number, len(sent)), []

        def step(actor):
            assert (running, actor.context.ref) == ([], refs[number])
            if kind == "stash" and not has_stashed:
                has_stashed.append(reordered.add(key))
                return actor.context.stash()
            running.append(done.append(key))
            for each, target, inner in steps:
                refs[target].tell(message(each, number, target, inner))
            running.clear()
            if kind == "crash":
                raise LookupError
            return {"stop": actor.context.stop, "unstash": actor.context.unstash_all}.get(kind, bool)() and None

        sent[key] = (Await if kind == "tell_async" else Do)(step)
        return sent[key]

    refs[0].tell(message("tell", None, 0, script))
    await trio.sleep(3600)
    for ref in refs:
        assert ref.depth == 0
        await ref.stop()
    dead = [each.message for each in system.dead_letters.recent if each.reason != "crashed"]
    assert sorted([*done, *(key for key, each in sent.items() if each in dead)], key=repr) == sorted(sent, key=repr)
    for pair in {key[:2] for key in done}:
        order = [key[2] for key in done if key[:2] == pair and key not in reordered]
        assert order == sorted(order)


@pytest.mark.actor_system(unread_failures=LookupError)
@settings(max_examples=scaled(40, 300), deadline=None)
@given(SCRIPTS, st.booleans(), st.integers(0, 1000))
def test_messages_end_once_and_keep_their_order(script, inline, seed):
    async def main():
        async with open_system(inline=inline, slices="count") as system:
            await run_script(system, script)

    run_virtual(main, seed=seed)


@pytest.fixture
def explore_hand_offs(monkeypatch):
    """The explorer yields after each message, which covers every order that a hand-off can produce, but makes none."""
    monkeypatch.setattr(
        "actors.testing._explore._schedule_run._yield_often", lambda system: setattr(system._core.slice, "messages", 3)
    )


@pytest.mark.actor_system(unread_failures=LookupError)
def test_the_same_holds_under_every_schedule(explore_hand_offs):
    reply = (("tell", 0, ()), ("crash", 3, ()), ("tell", 3, ()))
    script = (("tell", 1, reply), ("stash", 2, reply), ("tell_async", 1, reply), ("unstash", 2, ()), ("stop", 1, reply))

    async def test(system):
        await run_script(system, script)

    assert explore(test, schedules=scaled(20, 200), inline=True) > 5
