"""The tutorial and how-to pages, as their reader does them. A part of the tutorial has the files of those before it."""

from __future__ import annotations

import shutil
import socket
import sys
from pathlib import Path

import pytest

from tests.project.tutorial_runner import PORTS, TASKS, TUTORIAL, follow, write_files


def test_there_are_parts() -> None:
    assert [page.stem.partition("-")[0] for page in TUTORIAL] == list("123456789")
    assert TASKS


@pytest.fixture
def ports() -> dict[str, str]:
    """Free ones, in place of those that the pages use."""
    held = [socket.socket() for _ in PORTS]
    for each in held:
        each.bind(("127.0.0.1", 0))
    free = {port: str(each.getsockname()[1]) for port, each in zip(PORTS, held, strict=True)}
    for each in held:
        each.close()
    return free


@pytest.mark.parametrize("page", TUTORIAL + TASKS, ids=lambda page: page.stem)
def test_a_page_does_what_it_says(page: Path, ports: dict[str, str], tmp_path: Path) -> None:
    for program, package in (("etcd", "etcd-server"), ("curl", "curl")):
        if f"$ {program} " in page.read_text():
            assert shutil.which(program), f"there is no {program} here: apt install {package}"
    if page in TUTORIAL:
        for earlier in TUTORIAL[: TUTORIAL.index(page)]:
            write_files(earlier, tmp_path)
    follow(page, tmp_path, ports, Path(sys.executable).parent, ends=page in TUTORIAL)
