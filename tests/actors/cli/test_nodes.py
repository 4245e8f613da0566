"""`tenure nodes` against etcd: output and exit status."""

import json
from collections.abc import Iterator
from contextlib import AsyncExitStack

import pytest
import trio

from actors.cli import main
from leases import MemberInfo, open_leases
from tests.leases._etcd import EtcdServer


@pytest.fixture(scope="module")
def etcd() -> Iterator[EtcdServer]:
    with EtcdServer("default", name="nodes") as server:
        yield server


async def nodes(*arguments: str) -> int:
    return await trio.to_thread.run_sync(main, ["nodes", *arguments])


async def test_members_are_shown_by_name(etcd: EtcdServer, capsys: pytest.CaptureFixture[str]) -> None:
    url = etcd.url("nodes")
    west = MemberInfo("west", "tcp://10.0.0.2:7", {"greets", "bakes"}, {"zone": "b\x1b[2J", "tenure.run": "17"})
    async with open_leases(url) as leases, AsyncExitStack() as joined:
        for info in (west, MemberInfo("east", "tcp://10.0.0.1:7")):
            await joined.enter_async_context(leases.join(info, cluster="tenure"))
        assert await nodes(url) == 0
        shown = capsys.readouterr()
        assert shown.err == ""
        head, *rows = [line.split() for line in shown.out.splitlines()]
        assert head == ["NODE", "ADDRESS", "CAPABILITIES", "METADATA"]
        assert rows == [
            ["east", "tcp://10.0.0.1:7", "-", "-"],
            ["west", "tcp://10.0.0.2:7", "bakes", "greets", r"zone=b\x1b[2J"],
        ]
        assert await nodes(url, "--json") == 0
        east, other = json.loads(capsys.readouterr().out)
        assert east["name"] == "east"
        assert other.pop("incarnation") > 0
        assert other == {
            "name": "west",
            "address": "tcp://10.0.0.2:7",
            "capabilities": ["bakes", "greets"],
            "metadata": {"zone": "b\x1b[2J"},
        }


async def test_empty_cluster_and_unreadable_record(etcd: EtcdServer, capsys: pytest.CaptureFixture[str]) -> None:
    url = etcd.url("empty")
    assert await nodes(url, "--cluster", "north") == 0
    assert capsys.readouterr().out.startswith("No nodes found in cluster 'north'. Check --cluster")
    async with open_leases(url) as leases, await leases.grant(30) as lease:
        key = f"members/tenure/east/{lease.lease_id:016x}"
        await leases.store.put(key, b"?", lease=lease.lease_id)
        assert await nodes(url) == 1
        errors = capsys.readouterr().err
        assert errors.startswith("tenure nodes: ")
        assert key in errors


@pytest.mark.parametrize(
    ("url", "status", "words"),
    [
        ("embedded:", 2, "`leases.members()`"),
        ("redis://h", 2, "'etcd://HOST:PORT'"),
        ("etcd://me:hunter2@h", 2, "password-file="),
        ("etcd://127.0.0.1:1", 1, "Connection refused"),
    ],
)
def test_store_error_is_one_line(url: str, status: int, words: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["nodes", url]) == status
    shown = capsys.readouterr()
    assert shown.out == ""
    assert shown.err.startswith("tenure nodes: ")
    assert words in shown.err
    assert shown.err.count("\n") == 1
    assert "hunter2" not in shown.err
