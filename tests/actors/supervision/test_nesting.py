"""A child keeps its ref and mailbox when a restart reaches it through nested supervisors."""

from __future__ import annotations

import pytest
import trio

from actors import Backoff, Child, InvalidStrategy, Supervisor, one_for_all, one_for_one, open_system
from tests.actors._systems import Ask, AskSlowly, Break, Crash, Note, Recorder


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
    with pytest.raises(InvalidStrategy, match=remedy):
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
