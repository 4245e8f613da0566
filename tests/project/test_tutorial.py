"""Follow each page that has commands as a reader would. Each tutorial part gets the earlier parts' files."""

import os
import re
import shlex
import shutil
import subprocess
import sys
from functools import cache
from pathlib import Path

import pytest
import uv

from tests._ports import free_port
from tests.project.test_exports import copy_cache
from tests.project.tutorial_runner import DATABASE_URL, PORTS, TASKS, TUTORIAL, File, follow, steps, write_files
from tools.conformance import ROOT


def test_tutorial_pages_are_collected() -> None:
    assert [int(page.stem.partition("-")[0]) for page in TUTORIAL] == list(range(1, 9))
    assert TASKS


@pytest.fixture
def ports() -> dict[str, str]:
    """Map each port that the pages use to a free one."""
    return {port: str(free_port()) for port in PORTS}


@pytest.mark.parametrize("page", TUTORIAL + TASKS, ids=lambda page: f"{page.parent.name}-{page.stem}")
def test_page_commands_print_the_documented_output(page, ports, tmp_path, request) -> None:
    for program, package in (("etcd", "etcd-server"), ("curl", "curl")):
        if f"$ {program} " in page.read_text():
            assert shutil.which(program), f"{program} was not found on PATH: apt install {package}"
    if page in TUTORIAL:
        for earlier in TUTORIAL[: TUTORIAL.index(page)]:
            write_files(earlier, tmp_path)
    server = request.getfixturevalue("postgres") if DATABASE_URL.search(page.read_text()) else None
    database = cache(lambda _name: server.create_database())
    follow(page, tmp_path, ports, Path(sys.executable).parent, ends=page in TUTORIAL, database=database)


@pytest.mark.system
def test_tutorial_programs_pass_mypy(tmp_path) -> None:
    """A later part can replace a file, so each module is named after its part, and imports the latest versions."""
    pytest.importorskip("mypy", reason="mypy comes with the extra `test`")
    latest, files = {}, []
    for part, page in enumerate(TUTORIAL, 1):
        for step in steps(page):
            if isinstance(step, File) and step.name.endswith(".py"):
                text = re.sub(r"(?m)(?<=^from )\w+", lambda module: latest.get(module[0], module[0]), step.text)
                files.append(file := tmp_path / f"part{part}_{step.name}")
                file.write_text(text)
                latest[Path(step.name).stem] = file.stem
    settings = "--config-file", ROOT / "pyproject.toml", "--cache-dir", copy_cache(tmp_path / "cache")
    command = sys.executable, "-m", "mypy", "--no-pretty", *settings, *(file.name for file in files)
    result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    output = result.stdout + result.stderr
    assert re.findall(r"(?m)^(\S+):\d+: error", output) == ["part2_wrong.py"] * 2, output
    assert f"checked {len(files)} source files" in output


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.skipif(not os.environ.get("CI"), reason="downloads packages; set CI=true to run it")
def test_pages_install_all_that_they_need(ports, tmp_path, postgres, monkeypatch) -> None:
    """The other test skips install commands. This one runs them in a new environment, in the order of the manual."""
    monkeypatch.delenv("PYTHONPATH", raising=False)
    programs, database = tmp_path / ".venv/bin", cache(lambda _name: postgres.create_database())
    # pip would take minutes. The README's test runs it.
    installer = shlex.join([uv.find_uv_bin(), "pip", "install", "--python", str(programs / "python")])
    install = ROOT / "docs/tutorial/install.md"
    for page in install, *TUTORIAL:
        follow(page, tmp_path, ports, programs, installer=installer)
    for page in TASKS:
        if page != install and "$ pip install" in page.read_text():
            (folder := tmp_path / page.stem).mkdir()
            follow(page, folder, ports, programs, installer=installer, ends=False, database=database)
