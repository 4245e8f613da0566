"""Nodes of this version talk to nodes that run the released code, taken from the repository's history."""

from __future__ import annotations

import functools
import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests._releases import RELEASES, extract_release
from tools.conformance import ROOT


@pytest.fixture(scope="module")
def sources(tmp_path_factory):
    """A function that returns the source folder of a commit, or of "current"."""

    @functools.cache
    def extract(commit):
        return ROOT if commit == "current" else extract_release(commit, tmp_path_factory.mktemp(commit))

    return extract


def run_peers(script, client, server):
    """Run `script` as a server and as a client, from two source folders, and return the client's report."""

    def environment(source):
        return {**os.environ, "PYTHONPATH": str(source)}

    peer = [sys.executable, "-P", str(Path(__file__).with_name(script))]
    with subprocess.Popen(peer, env=environment(server), stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        try:
            listening = json.loads(process.stdout.readline())
            output = subprocess.check_output([*peer, listening["address"]], env=environment(client), timeout=90)
        finally:
            process.kill()
    report = json.loads(output)
    assert Path(listening["source"]).parents[1] == server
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
        # A client of 859bd7e sends this without a tag. It could be a Debit, so the server must not guess.
        "credit": "NotPortable" if client == "859bd7e" else "Credit(amount=100)",
        "debit": "Debit(amount=100)",
        "tenure message": "('somewhere',)",
        "spawned": "[Refund(amount=7)]",
        "exit": "stopped",
        "errors": ["NotGranted", "NotExported"],
    }


@pytest.mark.system
@pytest.mark.parametrize("release", RELEASES)
def test_no_group_membership_is_ignored_in_silence_beside_a_released_node(sources, release):
    report = run_peers("_group_peer.py", sources(release), sources("current"))
    assert report == {"joined": 10_010, "error": None, "reached": 10_010, "logged": []}
    report = run_peers("_group_peer.py", sources("current"), sources(release))
    assert report["joined"] == report["reached"] == 10_000
    assert "Upgrade node 'server'" in report["error"]
    (logged,) = report["logged"]
    assert "accepts only 10000 of this node's 10010 group memberships" in logged
