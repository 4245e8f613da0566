"""The Sphinx build succeeds, which checks the table of contents, links and API reference coverage."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from tools.conformance import ROOT


def test_docs_build_without_warnings(tmp_path: Path) -> None:
    pytest.importorskip("sphinx", reason="Sphinx comes with the extra `docs`")
    options = ("-q", "-W", "--keep-going", "-b", "dummy", "-d", tmp_path)
    command = [sys.executable, "-m", "sphinx", *options, ROOT / "docs", tmp_path / "site"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=300, check=False)
    assert (done.returncode, done.stderr) == (0, "")
