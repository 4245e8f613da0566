"""Repeated SIGKILL of a writing process on a real file system."""

import subprocess
import sys
from pathlib import Path

import pytest

from actors.tubes._wal._open import open_log
from actors.tubes._wal._settings import LogSettings
from lifecycle import LocalFiles
from tests._scale import sample, scaled
from tools.conformance import ROOT

from ._writer import LABEL


@pytest.mark.row("tubes:H13")
@pytest.mark.parametrize("policy", sample(["always", "direct", "seconds", "never"], 2))
def test_acknowledged_changes_survive_sigkill(tmp_path: Path, policy: str) -> None:
    kept: set[int] = set()  # put, and never to be deleted
    gone: set[int] = set()
    direct_writes = 0
    for lines in scaled((40, 700), (1, 40, 700, 3000)):
        command = [sys.executable, "-m", "tests.actors.tubes.wal._writer", str(tmp_path), policy]
        with subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE, text=True) as writer:
            assert writer.stdout is not None
            told: list[str] = []
            while len(told) < lines:
                line = writer.stdout.readline()
                if line == "direct 0\n":
                    direct_writes += 1
                else:
                    told.append(line)
            writer.kill()
            told += writer.stdout.readlines()
        for word, number in (line.split() for line in told if line.endswith("\n")):
            if word == "put":
                assert int(number) not in kept | gone  # IDs are never reused
                kept.add(int(number))
            elif word == "deleting":
                kept.discard(int(number))
            elif word == "deleted":
                gone.add(int(number))
        log, saved = open_log(LocalFiles(), tmp_path, LABEL, LogSettings(), now=0.0, wall=0.0)
        log._close_files()
        found = {job.id for job in saved}
        assert kept <= found
        assert not gone & found
        assert log.highest >= max(kept | gone)
    assert len(gone) > scaled(100, 500)
    assert (direct_writes > 100) == (policy == "direct")
