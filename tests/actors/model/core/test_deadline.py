"""The deadline read from a suspended task matches Trio's for any nesting of cancel scopes."""

from contextlib import ExitStack
from math import inf

import trio
from hypothesis import given, strategies as st

from actors._model.core._deadline import deadline_of
from tests.actors._systems import Doer
from tests.actors._trees import calls, small_system, virtual

scopes = st.lists(st.tuples(st.sampled_from([inf, 5.0, 50.0, 500.0]), st.booleans(), st.booleans()), max_size=5)


@given(scopes)
def test_deadline_matches_trio(scopes: list[tuple[float, bool, bool]]) -> None:
    async def look() -> None:
        with ExitStack() as stack:
            for seconds, shield, cancelled in scopes:
                scope = trio.CancelScope(deadline=trio.current_time() + seconds, shield=shield)
                stack.enter_context(scope)
                if cancelled:
                    scope.cancel()
            assert deadline_of(trio.lowlevel.current_task()) == trio.current_effective_deadline()

    trio.run(look)


@virtual
async def test_deadline_falls_back_to_the_public_trio_api(monkeypatch) -> None:
    monkeypatch.setattr("actors._model.core._deadline._read_cancel_scopes", lambda task: task.renamed_in_a_later_trio)
    async with small_system(inline=False) as system:
        ref = await system.spawn(Doer)
        with trio.fail_after(7):
            assert await ref.ask(calls(lambda actor: actor.context.deadline)) == 7
            assert deadline_of(trio.lowlevel.current_task()) == 7
        assert await ref.ask(calls(lambda actor: actor.context.deadline)) == inf
