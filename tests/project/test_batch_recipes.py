"""The manual's batch programs deliver everything at real size. `test_run_a_batch.py` interrupts them."""

import re

import pytest

from actors import open_system
from actors.testing import run_virtual
from tests.project._recipes import import_program, program_with
from tests.project.tutorial_runner import write_files
from tools.conformance import ROOT


@pytest.mark.actor_system(unread_failures=ZeroDivisionError)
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
    assert capsys.readouterr().out.endswith("visited 30 of 30 pages\n")
