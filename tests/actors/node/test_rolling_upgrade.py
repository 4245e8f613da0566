"""Nodes of this version talk to nodes that run the released code, taken from the repository's history."""

from __future__ import annotations

import io
import json
import os
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

from tools.conformance import ROOT

RELEASE = "859bd7e"
PEER = [sys.executable, "-P", str(Path(__file__).with_name("_upgrade_peer.py"))]


@pytest.fixture(scope="module")
def sources(tmp_path_factory):
    command = ["git", "archive", "--format=zip", RELEASE, "actors", "leases", "lifecycle", "transport"]
    try:
        archive = subprocess.run(command, cwd=ROOT, capture_output=True, check=True).stdout
    except (OSError, subprocess.CalledProcessError):
        pytest.skip(f"needs git and a clone that contains commit {RELEASE}")
    released = tmp_path_factory.mktemp("released")
    with zipfile.ZipFile(io.BytesIO(archive)) as files:
        files.extractall(released)
    return {"released": released, "current": ROOT}


@pytest.mark.parametrize(("client", "server"), [("current", "released"), ("released", "current")])
def test_released_and_current_nodes_interoperate(sources, client, server):
    def environment(version):
        return {**os.environ, "PYTHONPATH": str(sources[version])}

    with subprocess.Popen(PEER, env=environment(server), stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        try:
            listening = json.loads(process.stdout.readline())
            output = subprocess.check_output([*PEER, listening["address"]], env=environment(client), timeout=90)
        finally:
            process.kill()
    report = json.loads(output)
    assert Path(listening["source"]).parents[1] == sources[server]
    assert Path(report.pop("source")).parents[1] == sources[client]
    assert report == {
        "echo": "[Credit(amount=0), Refund(amount=1), Credit(amount=2)]",
        # The released client sends this without a tag. It could be a Debit, so the server must not guess.
        "credit": "NotPortable" if client == "released" else "Credit(amount=100)",
        "debit": "Debit(amount=100)",
        "tenure message": "('somewhere',)",
        "spawned": "[Refund(amount=7)]",
        "exit": "stopped",
        "errors": ["NotGranted", "NotExported"],
    }
