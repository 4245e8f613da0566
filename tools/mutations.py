"""Check that the tests fail when a fence, epoch check or fsync is removed (mutation testing).

`python -m tools.mutations [NAME...]` applies each entry of mutations.toml to a temporary copy of the project and runs
the entry's test there. The checkout is never modified. The exit status is 0 only if every test passes without its
mutation and fails with it.
"""

import argparse
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import tomllib
from collections import Counter
from collections.abc import Generator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from fnmatch import fnmatchcase
from importlib.util import cache_from_source
from pathlib import Path
from typing import Literal
from xml.etree import ElementTree

ROOT = Path(__file__).resolve().parent.parent
TABLE = Path(__file__).with_suffix(".toml")
COPIED = ("_tenure", "actors", "leases", "lifecycle", "transport", "tests", "tools")
TIMEOUT = 60.0
"""Seconds that one test may take."""

Outcome = Literal["passed", "failed", "error"]
VERDICTS: dict[Outcome, str] = {"passed": "SURVIVED", "failed": "killed", "error": "ERROR"}


@dataclass(frozen=True)
class Mutation:
    """The replacement of `old` with `new` in `file`. Either `test` detects it, or `equivalent` says why none can."""

    name: str
    file: str
    old: str
    new: str
    test: str = ""
    equivalent: str = ""

    def apply(self, source: str) -> str:
        """Return the mutated source. Raises `ValueError` unless `old` occurs exactly once."""
        if (count := source.count(self.old)) != 1:
            raise ValueError(f"{self.old!r} must occur once in {self.file} (found {count}). Update {TABLE.name}.")
        return source.replace(self.old, self.new)


def load() -> list[Mutation]:
    """Read the table."""
    return [Mutation(name, **entry) for name, entry in tomllib.loads(TABLE.read_text(encoding="utf-8")).items()]


@contextmanager
def project_copy() -> Generator[Path]:
    """Yield a temporary copy of the source and the tests."""
    with tempfile.TemporaryDirectory(prefix="tenure-mutations-") as directory:
        copy = Path(directory)
        for name in COPIED:
            shutil.copytree(ROOT / name, copy / name, ignore=shutil.ignore_patterns("__pycache__"))
        shutil.copy(ROOT / "pyproject.toml", copy)
        (copy / ".servers").symlink_to(ROOT / ".servers")
        yield copy


@contextmanager
def mutated(copy: Path, mutation: Mutation) -> Generator[None]:
    """Apply a mutation to `copy` for the duration of the block. Raises `ValueError` if it does not apply."""
    path = copy / mutation.file
    source = path.read_text(encoding="utf-8")

    def write(text: str) -> None:
        path.write_text(text, encoding="utf-8")
        # Python would reuse the bytecode of a file with the same size that was written in the same second.
        Path(cache_from_source(str(path))).unlink(missing_ok=True)

    write(mutation.apply(source))
    try:
        yield
    finally:
        write(source)


def run_tests(copy: Path, tests: Sequence[str]) -> tuple[Outcome, str]:
    """Run pytest in `copy` until the first failure, and return the outcome with its explanation.

    Only an exception in a test counts as "failed". A collection or fixture error, an unknown test, a skipped test and
    a timeout prove nothing about a mutation, so they count as "error".
    """
    report, output = copy / "report.xml", copy / "output.txt"
    report.unlink(missing_ok=True)
    # PYTHONPATH makes the processes that tests start import the copy too.
    environment = os.environ | {"PYTHONPATH": str(copy), "PYTHONDONTWRITEBYTECODE": ""}
    command = [sys.executable, "-m", "pytest", "-xq", "--tb=line", f"--junitxml={report}", *tests]
    timeout = TIMEOUT * len(tests)
    with (
        output.open("wb") as log,
        subprocess.Popen(command, cwd=copy, env=environment, stdout=log, stderr=log, start_new_session=True) as process,
    ):
        try:
            status = process.wait(timeout)
        except subprocess.TimeoutExpired:
            return "error", f"no result within {timeout:g} s"
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
    if status not in (0, 1) or not report.exists():
        return "error", f"pytest exited with status {status}:\n{output.read_text(errors='replace').strip()}"
    cases = list(ElementTree.parse(report).iter("testcase"))
    for tag in "failure", "error", "skipped":
        for case in cases:
            if (found := case.find(tag)) is not None:
                message = found.get("message", "").partition("\n")[0][:120]
                return "failed" if tag == "failure" else "error", f"{case.get('name')}: {tag}: {message}"
    return ("passed", "") if status == 0 else ("error", output.read_text(errors="replace").strip())


def check(copy: Path, mutation: Mutation) -> tuple[Outcome, str]:
    """Return the outcome of a mutation's test with the mutation applied."""
    try:
        with mutated(copy, mutation):
            return run_tests(copy, [mutation.test])
    except (ValueError, FileNotFoundError) as error:
        return "error", str(error)


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tools.mutations", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="NAME", help="a name or a pattern such as 'mq-*' (default: all)")
    patterns: list[str] = parser.parse_args().names or ["*"]
    table, started = load(), time.monotonic()
    for pattern in patterns:
        if not any(fnmatchcase(each.name, pattern) for each in table):
            parser.error(f"no mutation matches {pattern!r}; the names are in {TABLE.relative_to(ROOT)}")
    selected = [each for each in table if any(fnmatchcase(each.name, pattern) for pattern in patterns)]

    signal.signal(signal.SIGTERM, signal.default_int_handler)  # A mutated test may never end on its own.
    verdicts: Counter[str] = Counter()
    with project_copy() as copy:
        if tests := sorted({each.test for each in selected if each.test}):
            outcome, detail = run_tests(copy, tests)
            if outcome != "passed":
                print(f"The tests must pass without any mutation: {detail}", file=sys.stderr)
                return 1
        for mutation in selected:
            if mutation.equivalent:
                verdict, detail = "equivalent", mutation.equivalent
            else:
                outcome, detail = check(copy, mutation)
                verdict, detail = VERDICTS[outcome], detail or f"{mutation.test} passed"
            verdicts[verdict] += 1
            print(f"{verdict:<10} {mutation.name}: {detail}", flush=True)
    counts = ", ".join(f"{count} {verdict}" for verdict, count in verdicts.most_common())
    print(f"{counts} in {time.monotonic() - started:.0f} s")
    return 1 if verdicts["SURVIVED"] or verdicts["ERROR"] else 0


if __name__ == "__main__":
    sys.exit(main())
