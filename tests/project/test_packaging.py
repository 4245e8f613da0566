"""The wheel's contents, a standalone installation, and the extras."""

import configparser
import os
import re
import subprocess
import sys
import tarfile
import tomllib
import venv
import zipfile
from importlib.metadata import PackageNotFoundError, version
from pathlib import Path

import pytest
import trio

from actors.cli._program import NO_EXTRA
from actors.tubes import TubeClient
from tests._subprocess import running
from tests.project.test_tooling import PACKAGES, run
from tools.conformance import ROOT

DEVELOPMENT_EXTRAS = {"dev", "docs", "test"}
"""Extras for work on Tenure itself."""


@pytest.fixture(scope="module")
def built(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Build the sdist and the wheel, and return their directory."""
    pytest.importorskip("hatchling", reason="hatchling comes with the extra `test`")
    place = tmp_path_factory.mktemp("built")
    build(ROOT, place)
    return place


def build(source: Path, place: Path, *options: str) -> None:
    done = run(sys.executable, "-m", "hatchling", "build", *options, "-d", place, cwd=source)
    assert done.returncode == 0, done.stderr


@pytest.fixture(scope="module")
def wheel(built: Path) -> zipfile.ZipFile:
    (path,) = built.glob("tenure-*.whl")
    return zipfile.ZipFile(path)


def test_wheel_holds_only_the_four_packages_and_the_entry_points(wheel: zipfile.ZipFile) -> None:
    names = wheel.namelist()
    (info,) = {name.partition("/")[0] for name in names} - {*PACKAGES, "_tenure"}
    assert info.startswith("tenure-")
    assert info.endswith(".dist-info")
    assert {f"{package}/py.typed" for package in PACKAGES} <= set(names)
    assert [name for name in names if "__pycache__" in name] == []


def test_wheel_includes_the_dashboard_assets(wheel: zipfile.ZipFile) -> None:
    place = "actors/page/files/"
    files = {name.removeprefix(place) for name in wheel.namelist() if name.startswith(place)}
    assert {"index.html", "page.css", "main.js", "icon.svg"} <= files
    page = wheel.read(f"{place}index.html").decode()
    assert set(re.findall(r'(?:href|src)="([^"]+\.(?:js|css|svg))"', page)) <= files


def test_wheel_declares_its_entry_points(wheel: zipfile.ZipFile) -> None:
    (name,) = (name for name in wheel.namelist() if name.endswith("entry_points.txt"))
    points = configparser.ConfigParser()
    points.read_string(wheel.read(name).decode())
    assert dict(points["console_scripts"]) == {"tenure": "_tenure.script:main"}
    assert dict(points["pytest11"]) == {"tenure": "_tenure.pytest_plugin"}


def test_the_sdist_makes_the_same_wheel(built: Path, wheel: zipfile.ZipFile, tmp_path: Path) -> None:
    (path,) = built.glob("tenure-*.tar.gz")
    with tarfile.open(path) as sdist:
        sdist.extractall(tmp_path)
    (source,) = tmp_path.iterdir()
    build(source, tmp_path, "-t", "wheel")
    (again,) = tmp_path.glob("tenure-*.whl")
    with zipfile.ZipFile(again) as other:
        assert {item.filename: item.CRC for item in other.infolist()} == {
            item.filename: item.CRC for item in wheel.infolist()
        }


# -- installed alone


@pytest.fixture(scope="module")
def installed_wheel(built: Path) -> Path:
    """Install only the wheel in a new virtual environment, and return its bin directory."""
    (path,) = built.glob("tenure-*.whl")
    place = built / "venv"
    venv.create(place, symlinks=True)
    pip = [sys.executable, "-m", "pip", "--python", place / "bin" / "python", "--disable-pip-version-check"]
    done = subprocess.run(
        [*pip, "install", "-q", "--no-compile", path], capture_output=True, text=True, timeout=300, check=False
    )
    if done.returncode and not os.environ.get("CI"):
        pytest.skip(f"pip cannot install the wheel: {done.stderr.splitlines()[-1]}")
    assert done.returncode == 0, done.stderr
    return place / "bin"


def test_the_wheel_works_without_extras(installed_wheel: Path, tmp_path: Path) -> None:
    def tenure(*arguments: str) -> tuple[int, str, str]:
        done = run(installed_wheel / "tenure", *arguments, cwd=tmp_path)
        return done.returncode, done.stdout, done.stderr

    assert tenure("--version")[:2] == (0, f"tenure {_version()}\n")
    assert tenure("top", "1") == (2, "", f"tenure top: {NO_EXTRA}\n")
    place = tmp_path / "files"
    place.mkdir()
    (place / "file.txt").write_text("some words")
    status, output, errors = tenure("demo", str(place), "--checkpoint", str(tmp_path / "checkpoint"))
    assert (status, "1 files counted" in output) == (0, True), errors

    program = f"import sys, {', '.join(PACKAGES)}; print({{'cyclopts', 'rich', 'pytest'}} & {{*sys.modules}})"
    done = run(installed_wheel / "python", "-c", program, cwd=tmp_path)
    assert (done.stdout, done.stderr) == ("set()\n", "")


async def test_the_tube_server_of_the_wheel_answers(installed_wheel: Path, tmp_path: Path) -> None:
    place = tmp_path / "socket"
    async with running([str(installed_wheel / "tenure"), "tubes", "--in-memory", "-l", f"unix:{place}"]) as server:
        while not place.exists():
            assert server.poll() is None
            await trio.sleep(0.01)
        async with await TubeClient.connect(f"unix:{place}") as client:
            job = await client.put(b"work")
            assert (await client.reserve()).id == job


def _version() -> str:
    text = (ROOT / "pyproject.toml").read_text()
    return str(tomllib.loads(text)["project"]["version"])


# -- extras


def extras() -> dict[str, list[str]]:
    """Return the requirements of each user-facing extra."""
    found = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["optional-dependencies"]
    return {name: wanted for name, wanted in found.items() if name not in DEVELOPMENT_EXTRAS}


@pytest.mark.parametrize("extra", extras())
def test_extra_is_installable_and_documented(extra: str) -> None:
    """The test environment includes every extra, which shows that their versions are compatible."""
    from packaging.requirements import Requirement

    for text in extras()[extra]:
        wanted = Requirement(text)
        try:
            assert wanted.specifier.contains(version(wanted.name)), text
        except PackageNotFoundError:
            pytest.fail(f"{text} is not installed: the extra `test` has to bring the extra `{extra}`")
    page = (ROOT / "docs/tutorial/install.md").read_text()
    assert re.search(rf"^\| `{extra}` \|", page, re.MULTILINE), (
        f"docs/tutorial/install.md does not say what `{extra}` is for"
    )
