"""Virtual environments for the compared libraries (peers), whose dependencies conflict.

They are cached in the Git-ignored `.bench/` directory and rebuilt when a requirement changes.
"""

import os
import shutil
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path
from types import MappingProxyType
from typing import Final

import attrs

from benchmarks._common._harness import CaseFailed, TimeSource
from benchmarks._common._processes import ROOT

CACHE = ROOT / ".bench"
SCRIPTS = Path(__file__).with_name("_peers")

#: Default operation counts, chosen to take about as long as Tenure's cases.
_DEFAULT_COUNTS: Final[Mapping[str, int]] = {"tell": 60_000, "ask": 10_000, "spawn_stop": 3_000}


@attrs.frozen
class Peer:
    """A library to compare with: its requirements and its benchmark script.

    `by` selects the clock for its headline ratios. CPU time is steadier, but wall time is fairer to libraries that use
    several threads or processes. A `costly` peer is skipped by `--quick`.
    """

    name: str
    script: str
    requirement: str
    by: TimeSource = "cpu"
    costly: bool = False
    environment: str = ""
    variables: Mapping[str, str] = MappingProxyType({})
    n: Mapping[str, int] = _DEFAULT_COUNTS

    @property
    def folder(self) -> Path:
        """The path of the virtual environment."""
        return CACHE / (self.environment or self.name)

    @property
    def python(self) -> Path:
        """The environment's interpreter."""
        return self.folder / ("Scripts/python.exe" if os.name == "nt" else "bin/python")

    def ready(self) -> bool:
        """Return whether the environment is complete and matches the current requirement."""
        stamp = self.folder / "requirement.txt"
        return stamp.exists() and stamp.read_text() == self.requirement and self.python.exists()

    def command(self) -> list[str]:
        """Return the command line that runs the script as a worker."""
        return [str(self.python), "-B", str(SCRIPTS / self.script)]


PEERS: Final = (
    Peer("pykka", "pykka_peer.py", "pykka>=4.5,<5", by="wall"),
    Peer("thespian", "thespian_peer.py", "thespian>=4.0.1,<5"),
    Peer(
        "thespian_tcp",
        "thespian_peer.py",
        "thespian>=4.0.1,<5",
        by="wall",
        costly=True,
        environment="thespian",
        variables={"TENURE_BENCH_BASE": "multiprocTCPBase"},
        n={"tell": 512, "ask": 200, "spawn_stop": 10},
    ),
    Peer("xoscar", "xoscar_peer.py", "xoscar>=0.13.2,<0.14", n={"tell": 5_000, "ask": 3_000, "spawn_stop": 1_000}),
    Peer("mode", "mode_peer.py", "mode-streaming>=0.7.1,<0.8", n={**_DEFAULT_COUNTS, "tell": 200_000, "ask": 20_000}),
    Peer("triotp", "triotp_peer.py", "triotp>=0.2.1,<0.4", n={**_DEFAULT_COUNTS, "tell": 10_000, "ask": 4_000}),
    Peer("casty", "casty_peer.py", "casty>=0.30.2,<0.31"),
)


def ensure_environment(peer: Peer, *, within: float = 300.0) -> None:
    """Create the environment unless it is ready, allowing `within` seconds per step. Raises `CaseFailed`."""
    if peer.ready():
        return
    CACHE.mkdir(exist_ok=True)
    (CACHE / ".gitignore").write_text("*\n")
    shutil.rmtree(peer.folder, ignore_errors=True)
    try:
        _run([sys.executable, "-m", "venv", str(peer.folder)], within)
        pip = [str(peer.python), "-m", "pip", "--quiet", "--disable-pip-version-check", "--no-input"]
        _run([*pip, "install", *peer.requirement.split()], within)
    except CaseFailed:
        shutil.rmtree(peer.folder, ignore_errors=True)
        raise
    (peer.folder / "requirement.txt").write_text(peer.requirement)


def _run(command: list[str], within: float) -> None:
    try:
        done = subprocess.run(command, capture_output=True, text=True, timeout=within, check=False)
    except (OSError, subprocess.TimeoutExpired) as failure:
        raise CaseFailed(f"{failure}") from failure
    if done.returncode != 0:
        raise CaseFailed(f"{' '.join(command)} exited with status {done.returncode}: {done.stderr.strip()[-500:]}")
