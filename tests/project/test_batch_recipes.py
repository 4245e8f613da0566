"""The manual's batch programs deliver everything at real size, and do not hide an interruption."""

from __future__ import annotations

import re

import pytest
import trio

from actors import open_system
from actors.testing import run_virtual
from tests.project._recipes import import_program, program_with
from tests.project.tutorial_runner import write_files
from tools.conformance import ROOT


@pytest.mark.parametrize("slowdown", [2.5, 100])
@pytest.mark.parametrize(
    ("page", "file", "expected"),
    [
        ("README.md", "calculator.py", "result: 25\nresult: 20\nshutdown of calculator: healthy"),
        ("docs/tutorial/1-first-actor.md", "hello.py", "Hello, world!"),
        (
            "docs/tutorial/2-state-and-replies.md",
            "clerk.py",
            "Ada, 99 left\na ticket for Ben, 98 left\nshutdown of theater: healthy",
        ),
    ],
    ids=["calculator", "hello", "clerk"],
)
def test_first_programs_deliver_everything_with_slow_handlers(
    tmp_path, monkeypatch, capsys, page, file, expected, slowdown
):
    write_files(ROOT / page, tmp_path)
    program = (tmp_path / file).read_text().replace('print(f"Hello', 'await trio.sleep(1); print(f"Hello')
    program = re.sub("from theater import .+", lambda _: (tmp_path / "theater.py").read_text(), program)
    run_virtual(import_program(program, monkeypatch, {"trio.sleep(": f"trio.sleep({slowdown} * "}).main)
    assert expected in capsys.readouterr().out


@pytest.fixture
def crawl(monkeypatch):
    return import_program(program_with("class Crawler("), monkeypatch, {"trio.sleep(": "trio.sleep(100 * "}).main


async def test_crawler_finishes_with_slow_downloads(autojump_clock, crawl, capsys):
    async with open_system() as system:
        await crawl(system)
    assert capsys.readouterr().out.endswith("the crawl is complete\nvisited 30 of 30 pages\n")


async def test_interrupted_crawl_is_not_complete(autojump_clock, crawl, capsys):
    async def interrupt():
        await trio.sleep(50)
        system.drain()

    with pytest.raises(SystemExit, match="interrupted"):
        async with open_system() as system:
            system.service.spawner.spawn(interrupt)
            await crawl(system)
    assert "complete" not in capsys.readouterr().out


async def test_pool_finishes_its_accepted_files_if_a_shutdown_interrupts_the_sends(
    autojump_clock, tmp_path, monkeypatch
):
    async def interrupt():
        await trio.sleep(1)
        system.drain()

    slow = {
        "in_process(Compressor)": "Compressor",
        "def compress": "async def compress",
        "import sys": "import sys, trio",
    }
    recipe = import_program(
        program_with("class Compressor("), monkeypatch, slow | {"Path(f": "await trio.sleep(5); Path(f"}
    )
    monkeypatch.chdir(tmp_path)
    for number in range(20):
        (tmp_path / f"{number}.py").touch()
    with pytest.raises(SystemExit, match="interrupted"):
        async with open_system() as system:
            system.service.spawner.spawn(interrupt)
            await recipe.main(system)
    assert len(list(tmp_path.glob("*.gz"))) == 6  # Each of the two members had one in progress, and two queued.
