"""Whole programs that do almost nothing, so that their start dominates. The CPU time is that of all their processes."""

import resource
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Final

from benchmarks._common._harness import CaseFailed, Stopwatch
from benchmarks._common._processes import ROOT, TENURE, with_bytecode_cache
from benchmarks.everyday._use import Side, Use, new_folder

_PROGRAMS: Final = Path(__file__).with_name("_programs")
_TIMEOUT: Final = 120.0


def _children_cpu() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def _run(command: list[str], folder: Path, output: str, watch: Stopwatch, times: int = 1, **variables: str) -> None:
    """Run a command that must print `output`."""
    environment, before = with_bytecode_cache() | variables, _children_cpu()
    with watch:
        for _ in range(times):
            done = subprocess.run(
                command, cwd=folder, env=environment, capture_output=True, text=True, timeout=_TIMEOUT, check=False
            )
            if done.returncode or output not in done.stdout:
                raise CaseFailed(f"{' '.join(command)} did not print {output!r}: {done.stdout}{done.stderr}")
    watch.cpu += _children_cpu() - before


def _starts(output: str, *command: str) -> Side:
    return lambda watch, times: _run([*command], ROOT, output, watch, times)


def _script(name: str, output: str, *arguments: str) -> Side:
    return _starts(output, sys.executable, str(_PROGRAMS / name), *arguments)


def _pool(kind: str) -> Side:
    return _starts('"cpu"', sys.executable, "-m", f"benchmarks.processes._{kind}_pool", "start", "1")


def _tests(name: str, *plugins: str) -> Side:
    def run(watch: Stopwatch, count: int) -> None:
        command = [sys.executable, "-m", "pytest", "-q", *(f"-p{each}" for each in ("no:cacheprovider", *plugins))]
        with new_folder() as folder:  # The repository's own configuration of pytest must not apply.
            shutil.copy(_PROGRAMS / name, folder / "test_copy.py")
            _run(command, folder, f"{count} passed", watch, PYTEST_DISABLE_PLUGIN_AUTOLOAD="1", TESTS=str(count))

    return run


USES: Final = (
    Use(
        "first_system",
        "a program with one actor / with one asyncio task",
        1,
        _script("one_actor.py", "hello"),
        _script("one_task.py", "hello"),
    ),
    Use(
        "help",
        "`tenure --help` / argparse",
        1,
        _starts("tenure", TENURE, "--help"),
        _script("subcommands.py", "usage", "--help"),
    ),
    Use(
        "pytest",
        "100 tests with the plugin / with pytest-trio alone",
        100,
        _tests("actor_tests.py", "trio", "tenure"),
        _tests("task_tests.py", "trio"),
    ),
    Use("process_pool", "a program with four workers / `ProcessPoolExecutor`", 1, _pool("tenure"), _pool("executor")),
)
