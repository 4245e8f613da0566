"""Every object that attaches keys to a lease holds a handle to it."""

import ast
import gc
from pathlib import Path

import pytest
import trio
import trio.testing

import leases
from leases import NO_LEASE
from tests.leases._claimants import TTL
from tests.leases._key_tables import GIVEN
from tests.leases.store.test_key_table import KINDS, Kind, ObjectHarness, each_kind

REGISTERS = ("register", "grant")


@pytest.mark.row("channels:B2")
@each_kind
async def test_an_object_keeps_a_handle_while_it_is_in_use(autojump_clock: trio.testing.MockClock, kind: Kind) -> None:
    async with ObjectHarness(kind).open() as scene:
        manager = scene.process.manager
        async with scene.use():
            (item,) = await scene.log.look()
            kept = [(lease.lease_id, lease.labels, lease.contributions) for lease in manager.snapshot().leases]
            assert kept == ([] if item.lease == NO_LEASE else [(item.lease, kind.kept_by, len(kind.kept_by))])
        assert [lease.labels for lease in manager.snapshot().leases] == ([("caller",)] if kind.lease == GIVEN else [])


@pytest.mark.row("channels:B2")
@pytest.mark.parametrize("name", [name for name, kind in KINDS.items() if kind.lease == GIVEN])
async def test_handles_keep_a_lease_alive_and_ids_do_not(autojump_clock: trio.testing.MockClock, name: str) -> None:
    """The caller drops its handle while the object is in use. An allocator receives only a lease ID."""
    async with ObjectHarness(KINDS[name]).open() as scene, scene.use():
        scene.lease = None
        gc.collect()
        await trio.sleep(3 * TTL)
        is_kept = name != "ids, given lease"
        assert len(scene.process.manager.snapshot().leases) == is_kept
        assert len(await scene.log.look()) == is_kept


@pytest.mark.row("channels:B2")
async def test_unregistered_lease_expires(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async with ObjectHarness(KINDS["ids"]).open() as scene:
        known = (await scene.store.grant(TTL)).id
        await scene.store.put("ids/known", b"%d" % known, lease=known)
        await trio.sleep(TTL - 0.1)
        assert (await scene.store.time_to_live(known)).remaining == pytest.approx(0.1)
        await trio.sleep(0.1)
        assert await scene.log.look() == ()
        assert "keep_alive" not in {call for _, call in scene.log.calls}


def dropped(source: str) -> list[int]:
    """Find the lines that create a handle and discard it."""
    return [
        node.lineno
        for node in ast.walk(ast.parse(source))
        if isinstance(node, ast.Expr)
        and isinstance(node.value, ast.Await)
        and isinstance(call := node.value.value, ast.Call)
        and isinstance(call.func, ast.Attribute)
        and call.func.attr in REGISTERS
    ]


@pytest.mark.row("channels:B2")
def test_no_new_handle_is_discarded() -> None:
    assert dropped("async def f():\n    lease = await m.grant(s, 9)\n    await m.register(lease.lease_id, 9, s)") == [3]
    modules = {"/".join(module.parts[-2:]): module.read_text() for module in Path(leases.__file__).parent.rglob("*.py")}
    assert "manager.grant(" in modules["_membership/_membership.py"]
    assert {name: lines for name, source in modules.items() if (lines := dropped(source))} == {}
