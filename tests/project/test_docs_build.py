"""The documentation can be made: it has contents with every page, links that lead somewhere, and every public name."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from tools.conformance import ROOT


def test_the_documentation_is_made_without_a_warning(tmp_path: Path) -> None:
    pytest.importorskip("sphinx", reason="Sphinx comes with the extra `docs`")
    options = ("-q", "-W", "--keep-going", "-b", "dummy", "-d", tmp_path)
    command = [sys.executable, "-m", "sphinx", *options, ROOT / "docs", tmp_path / "site"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=300, check=False)
    assert (done.returncode, done.stderr) == (0, "")
