"""Nodes of this version talk to nodes that run the released code, taken from the repository's history."""

from __future__ import annotations

import functools
import json
import os
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests._releases import RELEASES, extract_release
from tools.conformance import ROOT

SINCE_0_3 = RELEASES[RELEASES.index("6c548342") :]


@pytest.fixture(scope="module")
def sources(tmp_path_factory):
    """A function that returns the source folder of a commit, or of "current"."""

    @functools.cache
    def extract(commit):
        return ROOT if commit == "current" else extract_release(commit, tmp_path_factory.mktemp(commit))

    return extract


def run_peers(script, client, *servers):
    """Run `script` from each source folder, and return the client's report.

    The servers start first, in order. Each process gets the addresses of the earlier ones as arguments.
    """

    def environment(source):
        return {**os.environ, "PYTHONPATH": str(source)}

    peer = [sys.executable, "-P", str(Path(__file__).with_name(script))]
    with ExitStack() as stack:
        for server in servers:
            process = subprocess.Popen(peer, env=environment(server), stdin=subprocess.PIPE, stdout=subprocess.PIPE)
            stack.enter_context(process)
            stack.callback(process.kill)
            listening = json.loads(process.stdout.readline())
            assert Path(listening["source"]).parents[1] == server
            peer.append(listening["address"])
        report = json.loads(subprocess.check_output(peer, env=environment(client), timeout=90))
    assert Path(report.pop("source")).parents[1] == client
    return report


@pytest.mark.system
@pytest.mark.parametrize("release", ["859bd7e", "7741e77"])
def test_oversized_messages_of_released_nodes_break_no_refs(sources, release):
    # These two close the link, and only then reveal their limit. They do so reliably in a link's first MiB.
    assert run_peers("_size_limit_peer.py", sources("current"), sources(release)) == {
        "request": ["DeliveryUnknown", "ok", "NotPortable", "ok"],
        "reply": ["NotPortable", "ok", "NotPortable", "ok"],
    }
    assert run_peers("_size_limit_peer.py", sources(release), sources("current")) == {
        "request": ["NotPortable", "ok", "NotPortable", "ok"],
        "reply": ["DeliveryUnknown", "ok", "NotPortable", "ok"],
    }


@pytest.mark.system
@pytest.mark.parametrize("release", RELEASES)
@pytest.mark.parametrize("role", ["client", "server"])
def test_released_and_current_nodes_interoperate(sources, release, role):
    client, server = (release, "current") if role == "client" else ("current", release)
    report = run_peers("_upgrade_peer.py", sources(client), sources(server))
    assert report == {
        "echo": "[Credit(amount=0), Refund(amount=1), Credit(amount=2)]",
        # 0.1.0 without entities sends this without a tag. It could be a Debit, so the server must not guess.
        "credit": "NotPortable" if client == "859bd7e" else "Credit(amount=100)",
        "debit": "Debit(amount=100)",
        "tenure message": "('somewhere',)",
        "spawned": "[Refund(amount=7)]",
        "exit": "stopped",
        "errors": ["NotGranted", "NotExported"],
    }


@pytest.mark.system
@pytest.mark.parametrize("role", ["client", "server"])
def test_a_proxy_forwards_tells_and_asks_beside_a_node_of_0_7(sources, role):
    # Later releases mark the ID of a forwarded tell, and 0.7.0 neither sets nor reads that mark.
    client, server = ("980f4408", "current") if role == "client" else ("current", "980f4408")
    report = run_peers("_proxy_peer.py", sources(client), sources(server))
    assert report == {"numbers": list(range(300)), "generation": 1}


@pytest.mark.system
@pytest.mark.parametrize("release", RELEASES)
def test_no_group_membership_is_ignored_in_silence_beside_a_released_node(sources, release):
    report = run_peers("_group_peer.py", sources(release), sources("current"))
    complete = {"joined": 10_010, "error": None, "reached": 10_010, "logged": []}
    assert report == complete
    report = run_peers("_group_peer.py", sources("current"), sources(release))
    if release in SINCE_0_3:
        assert report == complete
        return
    assert report["joined"] == report["reached"] == 10_000
    assert "Upgrade node 'server'" in report["error"]
    (logged,) = report["logged"]
    assert "accepts only 10000 of this node's 10010 group memberships" in logged


@pytest.mark.system
@pytest.mark.parametrize("old", ["", "owner", "client", "owner client", "registry"])
def test_only_the_node_that_relays_a_ref_must_be_newer_than_0_3(sources, old):
    roles = (sources("6c548342" if role in old else "current") for role in ("client", "owner", "registry"))
    report = run_peers("_relay_peer.py", *roles)
    if old == "registry":
        assert report == {"lookup": "NotPortable"}
        return
    assert report == {
        "in order": True,
        "reply_to": 7,
        "is local at home": "NotPortable" if "client" in old else "owner" not in old,
        "errors": ["MessageRefused", "NotGranted", "ActorCrashed"],
        "owner dies": "RemoteFailure" if "client" in old else "DeliveryUnknown",
        "exit after the crash": "failed",
        "exit without the owner": "lost",
    }


@pytest.mark.system
@pytest.mark.parametrize("is_upgrade", [True, False], ids=["upgrade", "rollback"])
@pytest.mark.parametrize("release", RELEASES[-1:])
def test_parent_talks_to_a_child_of_another_release(sources, tmp_path, release, is_upgrade):
    old, new = (release, "current") if is_upgrade else ("current", release)
    for package in "actors", "leases", "lifecycle", "transport", "_tenure":
        (tmp_path / package).symlink_to(sources(old) / package)
    command = [sys.executable, Path(__file__).with_name("_upgraded_parent.py"), tmp_path, sources(new)]
    assert subprocess.check_output(command, env={**os.environ, "PYTHONPATH": str(tmp_path)}, timeout=90) == b"True\n"
