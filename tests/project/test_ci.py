"""`.ci/run` and the Makefile on a tiny suite: checks fail early, and failed tests are labeled but still fail."""

import json
import re
import sys

import pytest

from tests.project.test_tooling import copy, run

PRELUDE = """
import os, pathlib, time, pytest

def is_first(name):
    marker = pathlib.Path(f"{name}.ran")
    first = not marker.exists()
    marker.touch()
    return first
"""
SUMMARY = r"=+ .+ in [0-9.]+s.* =+"
CHECKS = ".ci/programs", ".ci/servers", "make .venv/.made", "make .venv/.dev", "make check-fast"
COMMIT = "git -c user.name=test -c user.email=test@example.com -c commit.gpgsign=false commit --allow-empty -m test"


def write(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    path.chmod(0o755)


@pytest.fixture
def project(tmp_path, monkeypatch):
    """A checkout with the real Makefile and `.ci/run`, whose checkers and other scripts succeed at once."""
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    monkeypatch.setenv("PYTEST_PLUGINS", "xdist.plugin,pytest_timeout")
    monkeypatch.setenv("WORKERS", "-n 1 --dist worksteal --timeout-method=thread")
    for name in "ARGS", "SKIP_REPEATS", "TENURE_TEST_FULL":
        monkeypatch.delenv(name, raising=False)
    copy(tmp_path, "Makefile", ".ci/run", "tools/__init__.py", "tools/rerun.py")
    write(tmp_path / "pyproject.toml", '[tool.pytest.ini_options]\nmarkers = ["consistency"]\n')
    write(tmp_path / ".venv/bin/python", f'#!/bin/sh\nexec "{sys.executable}" "$@"\n')
    for name in "programs", "servers":
        write(tmp_path / ".ci" / name, "#!/bin/sh\n")
    write_smoke(tmp_path, 'touch "smoke-$1.ran"')
    options = "--parameter-sets", "--sample", "--record-unscaled", "--skip-unscaled"
    write(tmp_path / "conftest.py", f"def pytest_addoption(parser):\n  for name in {options}: parser.addoption(name)")
    for name in "ruff", "lint-imports", "mypy", "basedpyright":
        write(tmp_path / ".venv/bin" / name, f"#!/bin/sh\ntouch {name}.ran\n")
    write(tmp_path / ".venv/bin/flake8", '#!/bin/sh\nprintf "%s\\n" "$@" >>flake8.log\n')
    write(tmp_path / "tests/__init__.py", "")
    write(tmp_path / "tests/_releases.py", "RELEASES = ('older', 'newest')\n")
    for name in "postgres_scripts", "conformance":
        write(tmp_path / "tools" / f"{name}.py", "")
    for name in "made", "test", "dev", "linted":
        (tmp_path / ".venv" / f".{name}").touch()
    plant(tmp_path, "project/test_check.py", "@pytest.mark.consistency\ndef test_check(): is_first('check')")
    plant(tmp_path, "acceptance/test_scenarios.py", "def test_scenario(): is_first('scenario')")
    return tmp_path


def write_smoke(project, script):
    write(
        project / ".ci/smoke", f'#!/bin/sh\n[ "$1" != list ] || exec printf "%s\\n" newest lowest servers\n{script}\n'
    )


def plant(project, name, source):
    write(project / "tests" / name, f"{PRELUDE}\n{source}\n")


def labels(output):
    return {test: label for label, test in re.findall(r"^(repeatable|intermittent|unknown): (.*)", output, re.M)}


def stages(output):
    return {name for name in re.findall(r"^ +\d+:\d\d  (.*)", output, re.M) if not name.startswith("in all")}


def ci(project, arguments="--full"):
    result = run("bash", "-c", f".ci/run {arguments} 2>&1", cwd=project)
    print(result.stdout)
    return result.returncode, result.stdout


def record_and_rerun(project, *options):
    run(sys.executable, "-m", "pytest", "-p", "tools.rerun", "--record-results=results", "tests/test_a.py", cwd=project)
    result = run(sys.executable, "-m", "tools.rerun", "results", *options, cwd=project)
    assert result.returncode == 0, result.stderr
    return labels(result.stdout)


def test_a_run_that_passes_reruns_nothing(project):
    status, output = ci(project)
    assert status == 0
    assert "Rerunning" not in output
    assert re.fullmatch(SUMMARY, output.splitlines()[-1])
    names = "newest", "lowest", "servers", "newest-sqlite", "oldest-sqlite", "newest-postgres"
    smoke_tests = [f".ci/smoke {name}" for name in names]
    assert stages(output) == {*CHECKS, "make check-slow", *smoke_tests, "make test-all"}
    assert len(list(project.glob("smoke-*.ran"))) == len(names)


@pytest.mark.parametrize(("arguments", "seed", "smoke"), [("", 2, "servers"), ("--seed 010", 10, "lowest")])
def test_the_short_run_takes_its_sample_from_the_seed(project, arguments, seed, smoke):
    assert run("sh", "-c", f"git init && {COMMIT} && {COMMIT}", cwd=project).returncode == 0
    source = "def test_it(request): is_first(f\"{request.config.option.sample}-{os.getenv('TENURE_TEST_FULL')}\")"
    plant(project, "test_a.py", source)
    status, output = ci(project, arguments)
    assert status == 0
    tests = "make test", f"make test-sample SEED={seed} SKIP_REPEATS=1"
    smoke_tests = f".ci/smoke {smoke}", ".ci/smoke newest-sqlite"
    assert stages(output) == {*CHECKS, "make check-slow SINCE=newest", *smoke_tests, *tests}
    assert f"Repeat this run with: .ci/run --seed {seed}\n" in output
    assert {path.stem for path in project.glob("*.ran")} >= {"None-None", f"{seed}-1", "scenario", f"smoke-{smoke}"}


def test_a_failure_of_make_test_is_rerun_at_its_own_scale_and_fails_the_short_run(project):
    plant(project, "test_a.py", "def test_it(): assert os.environ.get('TENURE_TEST_FULL') == '1'")
    status, output = ci(project, "--seed=0")
    assert (status, labels(output)) == (1, {"tests/test_a.py::test_it": "repeatable"})
    assert re.findall(r"^Failed: .*", output, re.M) == ["Failed: make test"] * 2
    assert "make test-sample SEED=0 SKIP_REPEATS=1" in stages(output)


def test_flake8_skips_only_the_files_that_have_not_changed_since_the_commit(project):
    def linted(*variables):
        (project / "flake8.log").write_text("")
        assert run("make", "check-slow", *variables, cwd=project).returncode == 0
        arguments = (project / "flake8.log").read_text().split()
        return {name[7:-3] for name in arguments if name.endswith(".py")} if arguments else None

    for name in "same", "committed", "edited", "deleted":
        write(project / f"actors/{name}.py", "import trio\n")
    assert run("sh", "-c", f"git init && git add actors && {COMMIT} && git tag release", cwd=project).returncode == 0
    assert linted("SINCE=release") is None
    write(project / "actors/committed.py", "import trio.abc\n")
    assert run("sh", "-c", f"git rm actors/deleted.py && {COMMIT} -a", cwd=project).returncode == 0
    for name in "edited", "untracked":
        write(project / f"actors/{name}.py", "import trio.abc\n")
    assert linted("SINCE=release") == {"committed", "edited", "untracked"}
    assert linted("SINCE=unknown") == linted() == {"same", "committed", "edited", "untracked"}


def test_the_results_have_the_duration_of_each_test_with_its_fixtures(project):
    source = """
@pytest.fixture
def slow():
    time.sleep(0.1)
    yield
    time.sleep(0.1)

def test_passes(slow): time.sleep(0.1)
def test_fails(slow): assert time.sleep(0.1)
"""
    plant(project, "test_a.py", source)
    run("make", "test", "ARGS=tests/test_a.py", cwd=project)
    lines = map(json.loads, (project / "build/test-results.jsonl").read_text().splitlines())
    last = {test.partition("::")[2]: (outcome, seconds >= 0.3) for test, outcome, seconds in lines}
    assert last == {"test_passes": ("passed", True), "test_fails": ("failed", True)}


@pytest.mark.parametrize("arguments", ["--ful", "--seed", "--seed x", "--full --seed 1"])
def test_invalid_arguments_run_nothing(project, arguments):
    status, output = ci(project, arguments)
    assert (status, list(project.glob("*.ran"))) == (2, [])
    assert "Usage: .ci/run [--full | --seed N]" in output


def test_failures_of_both_pytest_runs_are_labeled(project):
    plant(project, "acceptance/test_scenarios.py", "def test_crash(): is_first('crash') and os._exit(1)")
    source = """
@pytest.mark.parametrize("text", ["a b [c]::d 'é' $x", "passes"])
def test_id(text): assert text == "passes"

@pytest.mark.timeout(1, func_only=True)
def test_timeout(): time.sleep(60)

def test_race(): assert os.environ["TENURE_TEST_FULL"] and not is_first("race")

@pytest.fixture
def leak():
    yield
    assert not is_first("leak")

def test_teardown(leak): pass
"""
    plant(project, "test_a.py", source)
    status, output = ci(project)
    assert status == 1
    assert labels(output) == {
        "tests/acceptance/test_scenarios.py::test_crash": "intermittent",
        "tests/test_a.py::test_id[a b [c]::d '\\xe9' $x]": "repeatable",
        "tests/test_a.py::test_timeout": "repeatable",
        "tests/test_a.py::test_race": "intermittent",
        "tests/test_a.py::test_teardown": "intermittent",
    }
    assert "crashed while running 'tests/test_a.py::test_timeout'" in output
    assert re.fullmatch(r"=+ 3 failed, 3 passed, 1 error in .* =+", output.splitlines()[-1])


def test_an_intermittent_failure_alone_fails_the_run(project):
    plant(project, "acceptance/test_scenarios.py", "def test_race(): assert not is_first('race')")
    status, output = ci(project)
    assert (status, labels(output)) == (1, {"tests/acceptance/test_scenarios.py::test_race": "intermittent"})
    assert re.search(rf"\nFailed: make test-all\n=+ 1 failed in .*\n{SUMMARY}\n\Z", output)


def test_collection_errors_are_labeled(project):
    plant(project, "test_broken.py", "import missing_module")
    plant(project, "test_race.py", "assert not is_first('race')\ndef test_it(): pass")
    status, output = ci(project)
    assert (status, labels(output)) == (1, {"tests/test_broken.py": "repeatable", "tests/test_race.py": "intermittent"})
    assert re.fullmatch(SUMMARY, output.splitlines()[-1])


def test_a_failed_smoke_test_is_named_before_the_summary(project):
    write_smoke(project, '[ "$1" != lowest ] || { echo "intermittent: test_it"; exit 1; }')
    status, output = ci(project)
    assert status == 1
    assert output.splitlines()[-5:-2] == [".ci/smoke lowest:", "intermittent: test_it", "Failed: .ci/smoke lowest"]
    assert re.fullmatch(SUMMARY, output.splitlines()[-1])


def test_a_failed_consistency_test_ends_the_run_before_the_type_checkers(project):
    plant(project, "project/test_check.py", "@pytest.mark.consistency\ndef test_check(): assert False")
    status, output = ci(project)
    assert (status, output.splitlines()[-1]) == (1, "Failed: make check-fast")
    assert run("make", "check", cwd=project).returncode != 0
    assert {path.stem for path in project.glob("*.ran") if "smoke" not in path.stem} == {"ruff", "lint-imports"}


@pytest.mark.parametrize("checker", ["mypy", "basedpyright"])
def test_a_failed_type_checker_ends_the_run_before_the_tests(project, checker):
    write(project / ".venv/bin" / checker, "#!/bin/sh\nexit 1\n")
    status, output = ci(project)
    assert (status, output.splitlines()[-1]) == (1, "Failed: make check-slow")
    assert not (project / "scenario.ran").exists()


def test_make_test_leaves_out_the_consistency_tests(project):
    assert run("make", "test", "WORKERS=", cwd=project).returncode == 0
    assert {path.stem for path in project.glob("*.ran")} == {"scenario"}


def test_a_test_that_passes_in_its_second_rerun_is_intermittent(project):
    plant(project, "test_a.py", "def test_it(): assert not (is_first('one') or is_first('two'))")
    assert record_and_rerun(project) == {"tests/test_a.py::test_it": "intermittent"}


def test_a_rerun_that_is_skipped_or_not_found_has_no_label(project):
    source = """
def test_skips(): assert not is_first("skips") and pytest.skip()
if is_first("collected"):
    def test_gone(): assert False
"""
    plant(project, "test_a.py", source)
    assert list(record_and_rerun(project).items()) == [
        ("tests/test_a.py::test_skips (its rerun was skipped)", "unknown"),
        ("tests/test_a.py::test_gone (pytest exited with status 4 without a failed test)", "unknown"),
    ]


def test_the_number_and_the_time_of_reruns_are_bounded(project):
    source = "@pytest.mark.parametrize('n', [1, 2, 3])\ndef test_it(n): assert not is_first(n) and time.sleep(600)"
    plant(project, "test_a.py", source)
    assert record_and_rerun(project, "--max-tests=2", "--time-limit=2") == {
        "tests/test_a.py::test_it[1] (the time limit ended its rerun)": "unknown",
        "tests/test_a.py::test_it[2] (no time was left to rerun it)": "unknown",
        "tests/test_a.py::test_it[3] (only 2 tests are rerun)": "unknown",
    }
