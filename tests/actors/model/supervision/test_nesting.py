"""A child keeps its ref and mailbox when a restart reaches it through nested supervisors."""

import pytest
import trio

from actors import (
    ActorTypeMismatch,
    Backoff,
    Child,
    InvalidSetting,
    Supervision,
    Supervisor,
    one_for_all,
    one_for_one,
    open_system,
)
from tests.actors._systems import Ask, AskSlowly, Break, Crash, Doer, Note, Recorder
from tests.actors._trees import Member, calls, crash, raises, sleeps

pytestmark = pytest.mark.actor_system(unread_failures=Crash)


def nested(depth, *children, strategy=None):
    child = Child(Supervisor, strategy or one_for_one(), *children)
    return child if depth == 1 else nested(depth - 1, child)


@pytest.mark.parametrize("depth", [1, 3])
async def test_group_restart_halts_and_restarts_a_subtree_in_order(system, depth):
    steps, log = [], []

    class Logged(Recorder):
        async def started(self):
            steps.append(f"start {self.context.name}")

        async def restarting(self, cause):
            steps.append(f"halt {self.context.name}")

    first, a, b = (Child(Logged, log, name=name) for name in ("first", "a", "b"))
    await system.supervise(one_for_all(), first, nested(depth, a, b))
    ref = system.find("/a", Logged)
    for n in (1, 2, 3):
        ref.tell(AskSlowly(n))
    await trio.sleep(0.5)
    system.find("/first", Logged).tell(Break())
    await ref.ask(Ask(4))
    await trio.sleep(1)
    assert log == [1, 0, -1, 2, -2, 3, -3, 4]
    assert steps[3:] == ["halt first", "halt b", "halt a", "start first", "start a", "start b"]


@pytest.mark.parametrize(
    ("strategy", "is_kept"), [(one_for_one(on={Crash: "escalate"}), True), (one_for_one(max_restarts=0), False)]
)
async def test_failure_of_a_supervisor_replaces_only_a_child_past_the_limit(system, strategy, is_kept):
    inner = nested(1, Child(Recorder, [], name="a"), Child(Recorder, [], name="b"), strategy=strategy)
    await system.supervise(one_for_one(backoff=Backoff(10)), inner)
    a, b = system.find("/a", Recorder), system.find("/b", Recorder)
    start = trio.current_time()
    a.tell(Break())
    with trio.move_on_after(1):
        assert isinstance((await a.wait_stopped()).cause, Crash)
    await trio.sleep(1)
    assert await b.ask(Ask(1)) == 1
    assert (b.generation, trio.current_time() - start) == (2, 10)
    assert (system.find("/a", Recorder) is a, a.alive) == (is_kept, is_kept)


async def test_children_get_the_arguments_of_the_latest_factory_call(system):
    logs = []

    def make():
        logs.append([])
        return Supervisor(one_for_one(), Child(Recorder, logs[-1], name="a"), Child(Recorder, [], name=f"{len(logs)}"))

    await system.supervise(one_for_all(), Child(Recorder, [], name="first"), Child(make, name="db"))
    kept, obsolete = system.find("/db/a", Recorder), system.find("/db/1", Recorder)
    system.find("/first", Recorder).tell(Break())
    await trio.sleep(1)
    await kept.ask(Ask(7))
    assert logs == [[], [7]]
    assert not obsolete.alive
    assert system.find("/db/2", Recorder).alive


@pytest.mark.parametrize("depth", [1, 3])
@pytest.mark.parametrize("delay", [1, 10, 11])
async def test_drain_during_a_restart_processes_the_kept_mailboxes(autojump_clock, depth, delay):
    log = []
    async with open_system() as system:
        children = Child(Recorder, [], name="first"), nested(depth, Child(Recorder, log, name="a"))
        await system.supervise(one_for_all(backoff=Backoff(10)), *children)
        system.find("/first", Recorder).tell(Break())
        await trio.sleep(delay)
        system.find("/a", Recorder).tell(Note(1))
    assert log == [1]
    assert system.report.is_healthy()


@pytest.mark.parametrize(
    ("arguments", "remedy"),
    [
        ((one_for_one(), Recorder), r"Child\(Recorder\)"),
        ((Child(Recorder, []),), "Pass one first"),
        ((one_for_one, Child(Recorder, [])), r"Call it: one_for_one\(\)"),
    ],
)
async def test_supervise_explains_wrong_arguments(system, arguments, remedy):
    with pytest.raises(InvalidSetting, match=remedy):
        await system.supervise(*arguments)


async def test_restart_that_interrupts_another_still_restarts_every_child(system):
    log = []
    leaves = nested(1, Child(Recorder, log, name="a"), Child(Recorder, log, name="b"))
    middle = nested(1, Child(Recorder, [], name="inner"), leaves, strategy=one_for_all())
    await system.supervise(one_for_all(), Child(Recorder, [], name="outer"), middle)
    a, b = system.find("/a", Recorder), system.find("/b", Recorder)
    b.tell(AskSlowly(1, 3))
    for name in "inner", "outer":  # The second crash comes while the first restart waits for b.
        await trio.sleep(1)
        system.find(f"/{name}", Recorder).tell(Break())
    await trio.sleep(5)
    assert [await ref.ask(Ask(2), timeout=1) for ref in (a, b)] == [2, 2]
    assert (a.generation, b.generation, log) == (2, 2, [1, -1, 2, 2])


async def test_crash_log_of_a_supervisor_names_no_internal_message(system, caplog):
    inner = nested(1, Child(Recorder, [], name="a"), strategy=one_for_one(on={Crash: "escalate"}))
    await system.supervise(one_for_one(), inner)
    system.find("/a", Recorder).tell(Break())
    await trio.sleep(1)
    crashes = [message.partition("crashed: ")[2] for message in caplog.messages if "crashed" in message]
    assert crashes == ["Crash(0) (while handling Break)", "Crash(0)"]


@pytest.mark.parametrize("depth", [1, 3])
async def test_escalated_failure_that_is_resumed_above_resumes_the_child(system, depth):
    child = Child(Member, [], name="a")
    for _ in range(depth):
        child = nested(1, child, strategy=one_for_one(on={Crash: "escalate"}))
    await system.supervise(one_for_one(on={Crash: "resume"}), child)
    ref = system.find("/a", Member)
    timer = await ref.ask(calls(lambda actor: actor.context.send_after(10, calls(id))))
    for _ in range(2):
        ref.tell(raises())
    assert await ref.ask(calls(lambda _: (ref.generation, timer.active)), timeout=1) == (1, True)


async def test_supervisor_past_its_limit_is_restarted_instead_of_resumed(system):
    inner = nested(1, Child(Doer, name="a"), Child(Doer, name="b"), strategy=one_for_one(max_restarts=0))
    await system.supervise(one_for_one(on={Exception: "resume"}), inner)
    a, b = system.find("/a", Doer), system.find("/b", Doer)
    a.tell(raises())
    assert (await a.wait_stopped()).failed
    await trio.sleep(1)
    assert system.find("/a", Doer).alive
    assert b.generation == 2


@pytest.mark.parametrize(("directive", "generation"), [("restart", 2), ("resume", 1)])
async def test_failure_that_is_escalated_in_a_drain_keeps_the_mailbox(autojump_clock, directive, generation):
    log = []
    async with open_system() as system:
        inner = nested(1, Child(Recorder, log, name="a"), strategy=one_for_one(on={Crash: "escalate"}))
        await system.supervise(one_for_one(on={Crash: directive}), inner)
        ref = system.find("/a", Recorder)
        for message in AskSlowly(1), Break(2), Note(3):
            ref.tell(message)
    assert (log, ref.generation) == ([1, -1, 2, 3], generation)
    assert system.report.is_healthy()


@pytest.mark.parametrize("mode", ["stop", "drain"])
async def test_each_child_of_a_nested_supervisor_gets_its_own_time_to_stop(system, mode):
    journal = []
    children = [Child(Member, journal, 3, name=name) for name in "abc"]
    supervision = await system.supervise(one_for_one(), nested(2, *children))
    exit_ = await getattr(supervision.ref, mode)()
    assert journal[3:] == [f"{exit_.kind} {name}" for name in "cba"]


async def test_drain_reports_the_messages_below_a_supervisor_that_timed_out(autojump_clock, caplog):
    async with open_system() as system:
        inner = Child(Supervisor, one_for_one(), Child(Doer, name="a"), shutdown=1)
        supervision = await system.supervise(one_for_one(), inner)
        for _ in range(2):
            system.find("/a", Doer).tell(sleeps(2))
        await supervision.ref.drain()
    assert "/a did not finish draining (unprocessed messages: 2)" in caplog.text
    assert not system.report.is_healthy()


async def test_restart_stops_added_temporary_children_together_and_keeps_the_others(system):
    journal, supervisors = [], []

    def make():
        supervisors.append(Supervisor(one_for_one()))
        return supervisors[-1]

    await system.supervise(one_for_all(), Child(Doer, name="first"), Child(make, name="connections"))
    kept = await supervisors[0].start_child(Child(Doer))
    for name in "abc":
        await supervisors[0].start_child(Child(Member, journal, 1, name=name, restart="temporary"))
    await crash(system.find("/first", Doer))
    await trio.sleep(1.5)
    assert sorted(journal[3:]) == ["stopped a", "stopped b", "stopped c"]
    assert kept.generation == 2


@pytest.mark.parametrize("body", [(Supervisor, one_for_one()), (lambda: Supervisor(one_for_one()),)])
async def test_children_can_be_added_to_a_nested_supervisor(system, body):
    await system.supervise(one_for_one(), Child(*body, name="db"))
    supervision = Supervision(system.find("/db", Supervisor))
    ref = await supervision.start(Child(Doer, name="reader"))
    assert (ref.path, supervision.children()) == ("/db/reader", (ref,))
    with pytest.raises(ActorTypeMismatch):
        Supervision(ref)
