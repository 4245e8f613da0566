"""Every block of code in the README runs."""

import os
import re
import shlex
import shutil
import sys
from pathlib import Path

import pytest
import trio

from actors import open_system
from examples import components
from tests._polling import until
from tests.examples.programs import run
from tests.project.tutorial_runner import PORTS, File, follow, steps
from tools.conformance import ROOT

README = (ROOT / "README.md").read_text()
BLOCKS = re.findall(r"^```(\w*)\n(.*?)^```$", README, re.MULTILINE | re.DOTALL)
COMMANDS, INSTALLATION = (block.splitlines() for language, block in BLOCKS if language == "sh")
COMPONENTS = "LeaseKeepalive", "MetadataIo", "TubeServer", "ProducerActor", "ConsumerActor", "ScheduledTask"
PORTS_UNCHANGED = {port: port for port in PORTS}  # The README starts no server.


@pytest.mark.consistency
def test_every_block_is_of_a_kind_that_a_test_runs() -> None:
    languages = [language for language, _ in BLOCKS]
    files = [step.name for step in steps(ROOT / "README.md") if isinstance(step, File)]
    assert languages == ["sh", "sh", "python", "console", "text", "python", "console"]  # `text` is the drawing
    assert files == ["calculator.py", "test_calculator.py"]


@pytest.mark.consistency
def test_first_screen_has_the_two_commands() -> None:
    assert [shlex.split(line, comments=True) for line in COMMANDS] == [["make", "demo"], ["make", "test"]]
    assert set(COMMANDS) <= set(README.splitlines()[:20])


def test_examples_link_to_the_drawing_instead_of_repeating_it() -> None:
    examples = (ROOT / "examples/README.md").read_text()
    assert "[its drawing](../README.md#six-components-in-one-tree)" in examples
    assert "[state file recent]" in README
    assert "[state file recent]" not in examples


async def test_drawing_shows_the_running_example(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    async with open_system() as system, trio.open_nursery() as nursery:
        nursery.start_soon(components.serve, system)
        await until(lambda: {actor.body for actor in system.dump().actors} >= {"ConsumerActor", "ScheduledTask"})
        actors = system.dump().actors
        system.drain()

    # The drawing leaves out what differs between runs, and the actors that the components use internally.
    running = {}
    for actor in actors:
        _, top, *below = re.sub(r"kv [^/]*", "kv HOST:PID", actor.path).split("/")
        if below:
            running.setdefault(top, {})[re.sub(r"-\d+$", "", below[-1])] = actor.body
    numbered = {}
    for top, lines in re.findall(r"^\[(.*)\]\n((?:[├└].*\n)+)", README, re.MULTILINE):
        drawn = dict(re.findall(r"── (\w+) +(\d?)", lines))
        bodies = running.pop(top)
        assert set(drawn) <= set(bodies)
        numbered |= {int(number): bodies[name] for name, number in drawn.items() if number}
    assert running == {}
    assert numbered == dict(enumerate(COMPONENTS, 1))


def test_drawing_shows_the_children_of_the_example_in_order() -> None:
    children = re.findall(r'Child\(.*name="(\w+)"', (ROOT / "examples/components.py").read_text())
    assert re.findall(r"^[├└]── ([a-z]+) ", README.partition("\n[shop]\n")[2], re.MULTILINE) == children


@pytest.mark.system
def test_examples_print_the_documented_output(tmp_path) -> None:
    follow(ROOT / "README.md", tmp_path, PORTS_UNCHANGED, Path(sys.executable).parent)


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.skipif(not os.environ.get("CI"), reason="downloads packages; set CI=true to run it")
def test_install_command_is_enough_for_the_examples(tmp_path, monkeypatch) -> None:
    monkeypatch.setenv("PIP_COMPILE", "false")
    monkeypatch.delenv("PYTHONPATH", raising=False)
    install = "".join(f"$ {line}\n" for line in INSTALLATION).replace("'.[", "'path/to/tenure[")
    (page := tmp_path / "page.md").write_text(f"```console\n{install}```\n\n{README}")
    follow(page, tmp_path, PORTS_UNCHANGED, tmp_path / "venv/bin", installer="pip install")


@pytest.mark.skipif(shutil.which("make") is None, reason="there is no make")
@pytest.mark.parametrize("line", COMMANDS)
def test_readme_make_target_exists(line: str) -> None:
    program, *arguments = shlex.split(line, comments=True)
    assert program == "make"
    status, errors = run(program, "--dry-run", *arguments)[::2]
    assert status == 0, errors
