"""The import rules, the Makefile, the CI scripts and the test markers."""

import os
import re
import shutil
import subprocess
import sys
from collections import Counter
from pathlib import Path

import pytest

from tests._selection import COMPATIBILITY_PATHS, SAMPLES, SYSTEM_PATHS
from tools.conformance import ROOT, SUITES, MalformedRow, row_of

PACKAGES = ("lifecycle", "leases", "transport", "actors")


def run(*command: str | Path, cwd: Path) -> subprocess.CompletedProcess[str]:
    """Run a command and capture its output, without inheriting pytest's or make's options."""
    outer = ("PYTEST_ADDOPTS", "MAKEFLAGS", "MAKELEVEL", "MFLAGS", "PYTHONPATH")
    env = {name: value for name, value in os.environ.items() if name not in outer}
    return subprocess.run(command, cwd=cwd, env=env, capture_output=True, text=True, timeout=100, check=False)


def copy(target: Path, *names: str) -> Path:
    for name in names:
        source = ROOT / name
        if source.is_dir():
            shutil.copytree(source, target / name, ignore=shutil.ignore_patterns("__pycache__", "*.pyc"))
        else:
            (target / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(source, target / name)
    return target


# -- imports


def lint_imports(root: Path) -> subprocess.CompletedProcess[str]:
    pytest.importorskip("importlinter", reason="import-linter comes with the extra `test`")
    program = "from importlinter.cli import lint_imports_command as main; main()"
    return run(sys.executable, "-c", program, "--no-cache", cwd=root)


FORBIDDEN_IMPORTS = (
    ("lifecycle._util", "leases"),
    ("lifecycle._util", "actors"),
    ("lifecycle._util", "lifecycle._tasks"),
    ("leases._store", "transport"),
    ("leases._store", "actors"),
    ("leases._sql", "leases.sqlite"),
    ("transport.wire", "leases"),
    ("transport._websocket", "transport._http"),
    ("actors._model.core", "actors.mq"),
    ("actors._model.core", "actors._model.supervision"),
    ("actors._model.routing", "actors._workers"),
    ("actors._model.per_key", "leases"),
    ("actors.net", "transport.link"),
    ("actors.mq", "actors.tubes"),
    ("actors.mq", "leases._keepalive"),
    ("actors.cli", "actors.testing"),
    ("actors.entities", "actors.app"),
    ("actors.entities", "actors._jobs.client"),
    ("actors._jobs.table", "actors._model.core"),
    ("actors._jobs.attempt", "actors._jobs.worker"),
    ("actors._jobs.worker", "actors.mq"),
    ("actors._jobs.client", "actors.app"),
    ("actors.app._entities", "actors.app._app"),
)


def test_forbidden_imports_are_detected(tmp_path: Path) -> None:
    copy(tmp_path, "pyproject.toml", "tools", *PACKAGES)
    for number, (package, imported) in enumerate(FORBIDDEN_IMPORTS):
        tmp_path.joinpath(*package.split("."), f"_planted{number}.py").write_text(f"import {imported}\n")
    result = lint_imports(tmp_path)
    output = " ".join(result.stdout.split())  # Long lines are wrapped.
    planted = [f"{package}._planted{n} -> {imported}" for n, (package, imported) in enumerate(FORBIDDEN_IMPORTS)]
    assert (result.returncode, [each for each in planted if each not in output]) == (1, [])


def test_a_part_without_a_row_and_an_unused_exemption_are_detected(tmp_path: Path) -> None:
    copy(tmp_path, "pyproject.toml", "tools", *PACKAGES)
    packages = "lifecycle", "leases", "transport", "actors", "actors._model", "actors._jobs", "actors.app"
    for package in packages:
        tmp_path.joinpath(*package.split("."), "_planted.py").touch()
    config = tmp_path / "pyproject.toml"
    config.write_text(config.read_text().replace("\nshared = [", '\nshared = ["leases._planted",'))
    result = lint_imports(tmp_path)
    assert result.returncode == 1
    assert [package for package in packages if f"- {package}._planted" not in result.stdout] == []
    assert "No other package imports leases._planted." in result.stdout


@pytest.mark.consistency
def test_importing_actors_loads_little() -> None:
    clients = {"trio_websocket", "cattrs", "msgspec", "prometheus_client", "structlog", "opentelemetry"}
    heavy = clients | {"hypothesis", "pytest"}
    program = "import sys, actors; print(*{name.partition('.')[0] for name in sys.modules})"
    result = run(sys.executable, "-c", program, cwd=ROOT)
    assert result.returncode == 0, result.stderr
    assert heavy & set(result.stdout.split()) == set()


# -- the Makefile and the script of CI


@pytest.mark.parametrize(
    ("python", "missing"),
    [
        (None, "Python 3.15 or newer"),
        ("exit 1", "Python 3.15 or newer"),
        ("case $2 in *ensurepip*) exit 1;; esac", "the modules venv and ensurepip"),
    ],
    ids=["no python", "an old python", "no venv"],
)
def test_a_missing_prerequisite_is_named_with_a_remedy(tmp_path: Path, python: str | None, missing: str) -> None:
    copy(tmp_path, "Makefile", "pyproject.toml")
    fake = tmp_path / "python3"
    if python is not None:
        fake.write_text(f"#!/bin/sh\n{python}\n")
        fake.chmod(0o755)
    result = run("make", "test", f"PYTHON={fake}", cwd=tmp_path)
    assert result.returncode != 0
    assert f"Tenure needs {missing}" in result.stderr
    assert "make PYTHON=PATH" in result.stderr
    assert not (tmp_path / ".venv").exists()


@pytest.mark.parametrize("options", [(), ("--without-pip",)])
def test_make_keeps_an_environment_that_the_user_has_created(tmp_path, options):
    copy(tmp_path, "Makefile")
    assert run(sys.executable, "-m", "venv", *options, ".venv", cwd=tmp_path).returncode == 0
    (packages,) = tmp_path.glob(".venv/lib/*/site-packages")
    (packages / "installed.py").touch()
    assert run("make", ".venv/.made", cwd=tmp_path).returncode == 0
    assert run(tmp_path / ".venv/bin/python", "-c", "import installed, pip", cwd=tmp_path).returncode == 0


def test_ruff_skips_what_make_creates_in_a_copy_without_git(tmp_path):
    copy(tmp_path, "pyproject.toml")
    for folder in ".venv", ".servers", ".bench", ".hypothesis", "build", "dist", "actors":
        (tmp_path / folder).mkdir()
        (tmp_path / folder / "module.py").touch()
    shown = run(sys.executable, "-m", "ruff", "check", "--show-files", ".", cwd=tmp_path).stdout.splitlines()
    assert [Path(line).parent.name for line in shown if line.endswith(".py")] == ["actors"]


def test_make_refuses_an_environment_with_an_old_python_and_keeps_it(tmp_path):
    old = copy(tmp_path, "Makefile") / ".venv/bin/python"
    old.parent.mkdir(parents=True)
    old.write_text("#!/bin/sh\ncase $2 in *version_info*) exit 1;; esac\n")
    old.chmod(0o755)
    result = run("make", ".venv/.made", cwd=tmp_path)
    assert result.returncode != 0
    assert "Tenure needs Python 3.15 or newer, with pip, in .venv" in result.stderr
    assert [path.name for path in tmp_path.glob(".venv/**/*")] == ["bin", "python"]


@pytest.mark.consistency
def test_system_test_paths_exist() -> None:
    assert [path for path in SYSTEM_PATHS if not (ROOT / path.partition("::")[0]).exists()] == []


@pytest.mark.consistency
def test_compatibility_paths_exist_and_cover_each_use_of_a_format_fixture() -> None:
    for path, _, name in (each.partition("::") for each in COMPATIBILITY_PATHS):
        assert (ROOT / path).exists()
        assert not name or f"def {name}" in (ROOT / path).read_text()
    listed = tuple(each.partition("::")[0] for each in COMPATIBILITY_PATHS)
    uses_fixture = re.compile(r"""["/]formats["/]""")
    users = {path for path in ROOT.glob("tests/**/test_*.py") if uses_fixture.search(path.read_text())}
    names = [str(path.relative_to(ROOT)) for path in users - {Path(__file__).resolve()}]
    assert [name for name in names if not name.startswith(listed)] == [], "add them to COMPATIBILITY_PATHS"


@pytest.mark.parametrize(("mark", "is_system"), [("slow", True), ("system", True), ("row('runtime:R1')", False)])
def test_markers_select_system_tests(tmp_path: Path, mark: str, is_system: bool) -> None:
    result = run(sys.executable, "-m", "pytest", "-m", "system", "tests", cwd=with_test(tmp_path, mark))
    assert ("2 passed" if is_system else "2 deselected") in result.stdout


def test_a_consistency_test_that_make_check_would_miss_stops_the_run(tmp_path: Path) -> None:
    result = run(sys.executable, "-m", "pytest", "tests", cwd=with_test(tmp_path, "consistency"))
    assert result.returncode == pytest.ExitCode.USAGE_ERROR
    assert "runs consistency tests only in tests/project" in result.stderr


@pytest.mark.consistency
@pytest.mark.parametrize("name", ["run", "programs", "servers", "smoke"])
def test_ci_script_is_executable_and_parses(name: str) -> None:
    script = ROOT / ".ci" / name
    assert os.access(script, os.X_OK)
    assert run("bash", "-n", script, cwd=ROOT).stderr == ""


# -- the row mark and its page


def with_test(place: Path, mark: str, body: str = "pass", complete: str = "") -> Path:
    """Create a minimal project with one marked test. `complete` lists the suites that need full coverage."""
    copy(place, "pyproject.toml", "tests/__init__.py", "tests/conftest.py", "tools/__init__.py", "tools/conformance.py")
    copy(place, "tools/conformance.toml", "tests/_scale.py", "tests/_clocks.py")
    copy(place, "tests/_selection.py", "tests/_repeats.py", "tools/mutations.py")
    (place / "tests/_releases.py").write_text("RELEASES = ('oldest', 'older', 'newest')\n")
    script = place / "tools" / "conformance.py"
    text = script.read_text()
    declared = re.search(r"^COMPLETE: .* = (.*)$", text, re.MULTILINE)
    assert declared is not None
    script.write_text(text.replace(declared[1], f"frozenset({complete.split()})"))
    test = f"import pytest\n\n@pytest.mark.{mark}\n@pytest.mark.parametrize('n', [1, 2])\ndef test_it(n): {body}\n"
    (place / "tests" / "test_planted.py").write_text(test)
    return place


def conformance(place: Path, *options: str) -> subprocess.CompletedProcess[str]:
    return run(sys.executable, "-m", "tools.conformance", *options, cwd=place)


@pytest.mark.parametrize(
    "mark",
    [
        pytest.mark.row(),
        pytest.mark.row(1),
        pytest.mark.row("R1"),
        pytest.mark.row("nothing:R1"),
        pytest.mark.row("runtime:"),
        pytest.mark.row("runtime:r1"),
        pytest.mark.row("runtime:R1", "runtime:R2"),
        pytest.mark.row("runtime:R1", why="so"),
    ],
)
def test_malformed_row_marker_error_shows_the_syntax(mark: pytest.MarkDecorator) -> None:
    with pytest.raises(MalformedRow, match=r'write row\("suite:ID"\)'):
        row_of(mark.mark)


def test_a_malformed_row_stops_the_run(tmp_path: Path) -> None:
    place = with_test(tmp_path, "row('bogus')")
    result = run(sys.executable, "-m", "pytest", "-p", "no:cacheprovider", "tests", cwd=place)
    assert result.returncode == pytest.ExitCode.USAGE_ERROR
    assert "tests/test_planted.py::test_it[1]: row('bogus') is malformed" in result.stderr


def test_an_unknown_mark_is_refused(tmp_path: Path) -> None:
    place = with_test(tmp_path, "rwo('runtime:R1')")
    result = run(sys.executable, "-m", "pytest", "-p", "no:cacheprovider", "tests", cwd=place)
    assert "'rwo' not found in `markers`" in result.stdout


@pytest.mark.parametrize(("limit", "cheap", "costly"), [(4, 4, 1), (0, 6, 6)])
def test_a_short_run_keeps_fewer_parameter_sets_of_costly_tests(tmp_path, limit, cheap, costly):
    place = with_test(tmp_path, "parametrize('m', [1, 2, 3])")
    planted = place / "tests" / "test_planted.py"
    planted.write_text(planted.read_text().replace("test_it(n)", "test_it(n, m)"))
    (place / "tests" / "leases").mkdir()
    shutil.copy(planted, place / "tests" / "leases" / "test_costly.py")
    result = run(sys.executable, "-m", "pytest", "--collect-only", "-q", f"--parameter-sets={limit}", cwd=place)
    assert (result.stdout.count("test_planted.py::"), result.stdout.count("test_costly.py::")) == (cheap, costly)


def with_mutation(place, test):
    (place / "tools/mutations.toml").write_text(f'[fence]\nfile = ""\nold = ""\nnew = ""\ntest = "{test}"\n')
    return place


def test_consecutive_samples_cover_each_test_once_and_all_have_the_required_tests(tmp_path):
    place = with_mutation(with_test(tmp_path, "system"), "tests/test_planted.py::test_it[2]")
    many = "import pytest\n@pytest.mark.parametrize('n', range(25))\ndef test_many(n): pass\n"
    (place / "tests/test_many.py").write_text(many + "".join(f"def test_{n}(): pass\n" for n in range(25)))
    (place / "tests/transport/wire").mkdir(parents=True)
    (place / "tests/transport/wire/test_format.py").write_text("def test_format(): pass\n")
    releases = "@pytest.mark.parametrize('release', ['oldest', 'older', 'newest'])\ndef test_beside(release): pass\n"
    (place / "tests/test_releases.py").write_text(f"import pytest\n{releases}")
    program = f"import pytest\nfor n in range({SAMPLES}): pytest.main(['--collect-only', '-q', f'--sample={{n + 7}}'])"
    counts = Counter(re.findall(r"^tests/\S+::(\S+)$", run(sys.executable, "-c", program, cwd=place).stdout, re.M))
    sampled = ["test_it[1]", *(name for n in range(25) for name in (f"test_many[{n}]", f"test_{n}"))]
    sampled += ["test_beside[oldest]", "test_beside[older]"]
    required = ["test_it[2]", "test_format", "test_beside[newest]"]
    assert counts == dict.fromkeys(sampled, 1) | dict.fromkeys(required, SAMPLES)


def test_only_cases_that_have_run_and_do_the_same_at_every_scale_are_skipped_as_repeats(tmp_path):
    place = with_test(tmp_path, "system")
    files = {
        "helper.py": "from tests._scale import sample\ndef points(count): return sample(range(count), 2)",
        "test_helper.py": "from .helper import points\ndef test_few(): points(2)\ndef test_many(): points(3)",
        "test_constant.py": "from tests._scale import scaled\nCOUNT = scaled(1, 2)\ndef test_constant(): pass",
        "examples.py": "from hypothesis import given, strategies as st\nnumbers = given(st.integers())",
        "test_examples.py": "from .examples import numbers\n@numbers\ndef test_examples(n): pass",
    }
    for name, source in files.items():
        (place / "tests" / name).write_text(source)
    pytest_command = sys.executable, "-m", "pytest", "-q"
    first = run(*pytest_command, "--record-unscaled=build/unscaled", "-k", "not test_it[2]", cwd=place)
    assert first.returncode == 0, first.stdout
    second = run(*pytest_command, "--skip-unscaled=build/unscaled", "--collect-only", cwd=place)
    selected = set(re.findall(r"^tests/\S+::(\S+)$", second.stdout, re.M))
    assert selected == {"test_it[2]", "test_many", "test_constant", "test_examples"}


def test_a_sample_fails_if_it_lacks_a_test_of_the_mutation_table(tmp_path):
    place = with_mutation(with_test(tmp_path, "system"), "tests/test_planted.py::test_it[3]")
    result = run(sys.executable, "-m", "pytest", "--sample=0", cwd=place)
    assert result.returncode == pytest.ExitCode.USAGE_ERROR
    assert "tests/test_planted.py::test_it[3]" in result.stderr


def test_the_conformance_page_shows_each_row_with_its_tests(tmp_path: Path) -> None:
    place = with_test(tmp_path, "row('tubes:G')\n@pytest.mark.row('runtime:R135')")
    assert conformance(place, "--check").returncode == 0
    assert not (place / "build" / "conformance.md").exists()
    assert conformance(place).returncode == 0
    page = (place / "build" / "conformance.md").read_text()
    assert f"| R135 | {SUITES['runtime']['R135']} | `tests/test_planted.py::test_it` |" in page
    assert f"| G | {SUITES['tubes']['G']} | `tests/test_planted.py::test_it` |" in page
    assert f"| A7 | {SUITES['channels']['A7']}<br>**Deliberate difference:** " in page
    assert "1 of 128 rows have tests" in page


@pytest.mark.parametrize(
    ("mark", "message"),
    [
        ("row('runtime:R136')", "tests/test_planted.py::test_it: there is no row runtime:R136"),
        ("row('channels:R1')", "there is no row channels:R1"),
        ("row('bogus')", "row('bogus') is malformed"),
    ],
)
def test_the_conformance_page_refuses_an_unknown_row(tmp_path: Path, mark: str, message: str) -> None:
    result = conformance(with_test(tmp_path, mark))
    assert result.returncode == 1
    assert message in result.stderr
    assert not (tmp_path / "docs").exists()


def test_the_conformance_page_refuses_a_row_without_a_test_in_a_complete_suite(tmp_path: Path) -> None:
    result = conformance(with_test(tmp_path, "row('runtime:R1')", complete="runtime"))
    assert result.returncode == 1
    lines = result.stderr.splitlines()
    assert "runtime:R135 has no test" in lines
    assert len(lines) == 127


@pytest.mark.parametrize("skip", ["skip(reason='so')", "skipif(True, reason='so')", "skipif(condition=1, reason='so')"])
def test_the_conformance_page_refuses_a_test_of_a_row_that_is_skipped(tmp_path: Path, skip: str) -> None:
    result = conformance(with_test(tmp_path, f"row('runtime:R1')\n@pytest.mark.{skip}"))
    assert result.returncode == 1
    assert "test_it[1]: proves runtime:R1 and is skipped" in result.stderr


@pytest.mark.parametrize(
    ("complete", "ci", "status"),
    [
        ("", "", pytest.ExitCode.OK),
        ("", "true", pytest.ExitCode.TESTS_FAILED),
        ("runtime", "", pytest.ExitCode.TESTS_FAILED),
    ],
)
def test_a_test_of_a_row_that_skips_itself_fails_the_run(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, complete: str, ci: str, status: int
) -> None:
    monkeypatch.setenv("CI", ci)
    place = with_test(tmp_path, "row('runtime:R1')", "pytest.skip('no server')", complete)
    result = run(sys.executable, "-m", "pytest", "-p", "no:cacheprovider", "tests", cwd=place)
    assert result.returncode == status
    assert ("test_it[1]: proves runtime:R1 and was skipped" in result.stdout) == (status != 0)
