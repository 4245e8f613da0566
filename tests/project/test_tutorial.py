"""Follow each page that has commands as a reader would. Each tutorial part gets the earlier parts' files."""

from __future__ import annotations

import shutil
import sys
from functools import cache
from pathlib import Path

import pytest

from tests._ports import free_port
from tests.project.tutorial_runner import DATABASE_URL, PORTS, TASKS, TUTORIAL, follow, write_files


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
