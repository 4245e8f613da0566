"""Model test of supervisor liveness: operations overlap with backoffs, slow starts and slow hooks."""

from __future__ import annotations

import logging
from contextlib import suppress

import attrs
import trio
from hypothesis import example, given, settings, strategies as st

from actors import (
    ActorStopped,
    Backoff,
    Child,
    RestartLimitExceeded,
    StartFailed,
    SystemStopped,
    one_for_all,
    one_for_one,
    rest_for_one,
)
from actors.testing import run_virtual
from tests._scale import scaled
from tests.actors._systems import Crash, Doer
from tests.actors._trees import calls, raises, sleeps, small_system

OPERATIONS = ["add", "add_temporary", "crash", "crash", "resume", "fail_start", "busy", "stop", "drain", "kill"]
steps = st.tuples(st.sampled_from(OPERATIONS), st.integers(0, 5), st.sampled_from([None, 0, 0, 0.1, 0.5, 3]))


@attrs.define
class ChildModel:
    permanent: bool
    delay: float
    ref: object = None
    removed_by: set = attrs.Factory(set)
    failing_starts: int = 0
    accepted: int = 0
    handled: int = 0

    def handle(self, _):
        self.handled += 1


class Worker(Doer):
    def __init__(self, model):
        self.model = model

    async def started(self):
        await trio.sleep(self.model.delay)
        if self.model.failing_starts:
            self.model.failing_starts -= 1
            raise Crash

    async def restarting(self, cause):
        await trio.sleep(self.model.delay)


async def add(supervision, children, model):
    with suppress(ActorStopped, StartFailed, SystemStopped):  # the supervisor gave up meanwhile
        restart = "permanent" if model.permanent else "temporary"
        model.ref = await supervision.start(Child(Worker, model, restart=restart))
        children.append(model)


async def apply(operation, child):
    if operation in ("stop", "drain", "kill"):
        child.removed_by.add(operation)
        with trio.move_on_after(0):  # request it without waiting
            await getattr(child.ref, operation)()
    elif not child.removed_by:
        child.failing_starts += operation == "fail_start"
        child.ref.tell(sleeps(1) if operation == "busy" else raises(KeyError() if operation == "resume" else None))
        child.ref.tell(calls(child.handle))
        child.accepted += 1


async def run(strategy, script, settle):
    children = []
    async with small_system(shutdown_within=10_000) as system:
        supervision = await system.supervise(strategy)
        for delay in (0, 0.2):
            await add(supervision, children, ChildModel(True, delay))
        async with trio.open_nursery() as nursery:
            for operation, index, pause in script:
                if operation.startswith("add"):
                    nursery.start_soon(add, supervision, children, ChildModel(operation == "add", index % 2 / 5))
                else:
                    await apply(operation, children[index % len(children)])
                if pause is not None:
                    await trio.sleep(pause)
        if settle:
            await trio.sleep(1000)
            for child in children:
                if child.removed_by:
                    assert not child.ref.alive
                elif child.permanent:
                    with trio.fail_after(0.01):
                        await child.ref.ask(calls(id))
        shutdown_at = trio.current_time()
    assert trio.current_time() - shutdown_at < 200
    reported = {node.name for node in system.report.walk() if not node.outcomes.is_healthy()}
    for child in children:
        if child.permanent and child.removed_by <= {"drain"} and child.handled != child.accepted:
            assert strategy.max_restarts < 100
            assert child.ref.name in reported


@settings(max_examples=scaled(30, 200), deadline=None)
@example(rest_for_one, 100, Backoff(5), [("crash", 0, 1), ("add", 0, 0.1), ("add", 0, 0.1), ("crash", 2, 1)], True, 0)
@given(
    st.sampled_from([one_for_one, one_for_all, rest_for_one]),
    st.sampled_from([3, 100, 100]),
    st.sampled_from([None, Backoff(1, max=2)]),
    st.lists(steps, min_size=1, max_size=20),
    st.booleans(),
    st.integers(0, 1000),
)
def test_permanent_children_run_again_or_the_supervisor_escalates(kind, max_restarts, backoff, script, settle, seed):
    strategy = kind(max_restarts, 5, backoff, {KeyError: "resume"})
    logging.disable(logging.ERROR)  # formatting tracebacks would take most of the time
    try:
        run_virtual(lambda: run(strategy, script, settle), seed=seed)
    except RestartLimitExceeded:
        failures = sum({"crash": 1, "fail_start": 2}.get(operation, 0) for operation, _, _ in script)
        assert failures > max_restarts
    finally:
        logging.disable(logging.NOTSET)
