"""Erlang baselines, on a single BEAM scheduler to match Trio's single thread."""

import contextlib
import functools
import shutil
import subprocess
import tempfile
from collections.abc import Generator
from pathlib import Path

from benchmarks._common._harness import Case, CaseFailed
from benchmarks._common._processes import Worker

SOURCE = Path(__file__).with_name("beam.erl")


@contextlib.contextmanager
def running() -> Generator[Worker]:
    """Compile `beam.erl` and yield its VM. Raises `CaseFailed` if Erlang is not installed.

    The VM opens no ports. It starts with the first case and stops when the block exits.
    """
    erl, erlc = shutil.which("erl"), shutil.which("erlc")
    if erl is None or erlc is None:
        raise CaseFailed("no `erl` and `erlc` on the PATH; on Debian: apt install erlang-base")
    with tempfile.TemporaryDirectory(prefix="bench-beam-") as folder:
        _compile(erlc, folder)
        no_spinning = "+sbwt", "none", "+sbwtdcpu", "none", "+sbwtdio", "none"  # which would count as CPU time
        command = [
            erl,
            "+S",
            "1:1",
            *no_spinning,
            "-noshell",
            "-start_epmd",
            "false",
            "-pa",
            folder,
            "-s",
            "beam",
            "main",
        ]
        with Worker(command) as node:
            yield node


@contextlib.contextmanager
def cases() -> Generator[list[Case]]:
    """Yield the cases of `benchmarks.actors`. Raises like `running`."""
    with running() as node:

        def case(name: str, family: str, n: int) -> Case:
            return Case(f"beam.{name}", family, n, functools.partial(node.run, name), optional=True)

        yield [case("call", "ask", 150_000), case("cast", "tell", 500_000), case("spawn_stop", "spawn_stop", 100_000)]


def _compile(erlc: str, folder: str) -> None:
    try:
        done = subprocess.run(
            [erlc, "-o", folder, str(SOURCE)], capture_output=True, text=True, timeout=60, check=False
        )
    except (OSError, subprocess.TimeoutExpired) as failure:
        raise CaseFailed(f"erlc: {failure}") from failure
    if done.returncode != 0:
        raise CaseFailed(f"erlc exited with status {done.returncode}: {done.stdout}{done.stderr}")
