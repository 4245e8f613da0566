"""The unmodified test suites of beanstalkd clients."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from ._suite import fetch, server


@pytest.fixture(scope="module")
def pystalkd(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The sources of the Python client, with its `test.py`."""
    folder = tmp_path_factory.mktemp("pystalkd")
    pip = (sys.executable, "-m", "pip", "--disable-pip-version-check", "-q")
    fetch((*pip, "download", "--no-deps", "--no-binary", ":all:", "pystalkd==1.3.0"), folder)
    shutil.unpack_archive(next(folder.glob("*.tar.gz")), folder)
    return folder / "pystalkd-1.3.0"


@pytest.fixture(scope="module")
def fivebeans(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The Node client's package, with its tests and their dependencies."""
    folder = tmp_path_factory.mktemp("fivebeans")
    install = ("npm", "install", "--ignore-scripts", "--no-audit", "--no-fund", "--no-package-lock")
    fetch((*install, "fivebeans@1.5.0", "mocha@3", "must@0.13"), folder)
    return folder


@pytest.mark.parametrize(("slots", "has_log"), [("1", False), ("4", False), ("1", True)])
def test_pystalkd(pystalkd: Path, slots: str, has_log: bool, tmp_path: Path) -> None:
    with server("--slots", slots, *(("-b", str(tmp_path)) if has_log else ("--in-memory",))):
        done = subprocess.run(
            [sys.executable, "test.py"], cwd=pystalkd, capture_output=True, text=True, check=False, timeout=100
        )
    assert done.returncode == 0, done.stderr
    assert "Ran 10 tests" in done.stderr


def test_fivebeans(fivebeans: Path) -> None:
    suite = fivebeans / "node_modules" / "fivebeans"
    with server("--slots", "4", "--in-memory"):
        done = subprocess.run(
            ["node", fivebeans / "node_modules/mocha/bin/_mocha", "-t", "8000", "-R", "json", "test/"],
            cwd=suite,
            capture_output=True,
            text=True,
            check=False,
            timeout=100,
        )
    result = json.loads(done.stdout[done.stdout.index("{\n") :])
    # It compares the number of an error with its name, and fails with every server.
    known = "FiveBeansWorker starting & stopping emits the error event on failure"
    assert {test["fullTitle"] for test in result["failures"]} <= {known}
    assert result["stats"]["passes"] >= 53
