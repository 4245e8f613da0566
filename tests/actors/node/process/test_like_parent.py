"""A program gives the same results whether its actors run in its own process or in child processes."""

import ast
import re

import pytest

from tests._subprocess import collect, start
from tests.project.tutorial_runner import BLOCK, TUTORIAL, File, steps
from tools.conformance import ROOT


def run(folder, *arguments):
    return collect(start(*arguments, cwd=folder, fork=False))


def manual_programs():
    """Yield each program that opens a system, with the files that the reader has at that point."""
    first = next(block for block in BLOCK.finditer((ROOT / "README.md").read_text()) if block["language"] == "python")
    yield "calculator.py", {"calculator.py": first["text"]}
    files = {}
    for step in (step for page in TUTORIAL[:3] for step in steps(page) if isinstance(step, File)):
        files = files | {step.name: step.text}
        if "open_system(" in step.text:
            yield step.name, files


PROGRAMS = dict(manual_programs())


def in_children(source, *, is_guarded=True):
    """Wrap the first argument of each `spawn` and `Child` in `in_process`."""
    source, count = re.subn(r"\b(spawn|Child)\((\w+)", r"\1(in_process(\2)", source)
    assert count
    if is_guarded:
        source = re.sub(r"(?m)^trio\.run", 'if __name__ == "__main__":\n    trio.run', source)
    return f"from actors.node import in_process\n{source}"


def results(output):
    """Return the printed lines, without the traceback of a `RemoteFailure` and the details of a report."""
    lines = re.sub(r"(?s)(shutdown of \w+: \w+).*", r"\1", output).splitlines()
    return [line for line in lines if not re.search(r"(\.py|>):\d+ in ", line)]


def test_programs_of_the_manual_are_found():
    assert {"calculator.py", "hello.py", "ask.py", "clerk.py", "crash.py", "expected.py"} <= PROGRAMS.keys()


@pytest.mark.system
@pytest.mark.parametrize("name", PROGRAMS)
def test_program_of_the_manual_gives_the_same_results_in_child_processes(name, tmp_path):
    for file, text in PROGRAMS[name].items():
        (tmp_path / file).write_text(text)
    status, output, errors = run(tmp_path, name)
    assert (status, bool(output)) == (0, True), errors
    if name == "crash.py":
        # The two documented differences: a crash arrives as a `RemoteFailure`, and each instance gets a new copy of
        # its arguments, so the second booth does not find Ada's booking in the hall.
        output = output.replace("failed: ", "failed: ValueError: ").replace("97 seats", "99 seats")

    (tmp_path / name).write_text(in_children(PROGRAMS[name][name]))
    status, from_children, errors = run(tmp_path, name)
    assert (status, results(from_children)) == (0, results(output)), errors
    assert ("has crashed after changing its Hall argument" in errors) == (name == "crash.py")


WRITES_TO_GLOBAL_FILES = """
import functools, trio
from actors import Actor, Call, method, open_system
from actors.node import in_process

RESULTS = open("results.txt", "a")

@functools.cache
def log_file():
    return open("log.txt", "a")

class Writer(Actor[Call["Writer"]]):
    @method
    def write(self, text: str) -> None:
        RESULTS.write(text)
        log_file().write(text)
        TUNING

async def main():
    async with open_system() as system:
        writer = await system.spawn(in_process(Writer))
        await writer.ask(Writer.write("saved"))

if __name__ == "__main__":
    trio.run(main)
"""


@pytest.mark.system
@pytest.mark.parametrize("tuning", ["pass", "gc.freeze()", "gc.disable()", "gc.freeze(); gc.disable()"])
def test_child_flushes_the_files_of_its_modules_when_it_exits(tmp_path, tuning):
    (tmp_path / "script.py").write_text(WRITES_TO_GLOBAL_FILES.replace("TUNING", f"import gc; {tuning}"))
    assert run(tmp_path, "script.py") == (0, "", "")
    assert [(tmp_path / name).read_text() for name in ("results.txt", "log.txt")] == ["saved", "saved"]


@pytest.mark.system
def test_script_without_a_main_guard_fails_at_the_start_and_says_why(tmp_path):
    (tmp_path / "hello.py").write_text(in_children(PROGRAMS["hello.py"]["hello.py"], is_guarded=False))
    status, output, errors = run(tmp_path, "hello.py")
    assert (status, output) == (1, "")
    assert '`actors.run(...)` under `if __name__ == "__main__":`' in errors.partition("StartFailed")[2]


STATE = """
import os, sys

def state():
    flags = __debug__, sys.get_int_max_str_digits()
    return ascii([sys.argv, sys.path[-1], flags, os.getcwd(), os.environ["ADDED"]])
"""

CHILDREN = """
import enum, logging, os, pathlib, sys
import trio
from actors import Inbox, Ref, open_system
from actors.node import in_process
from lifecycle import LanePolicy
from state import state

class Color(enum.Enum):
    RED = 1

async def child(inbox: Inbox[Color], output: Ref[Color]) -> None:
    print(state())
    async for color in inbox:
        logging.getLogger("colors").error("is red: %s", color is Color.RED)
        logging.getLogger("private").debug("hidden")
        await output.send(color)

async def main():
    colors = []

    async def collect(inbox):
        async for color in inbox:
            colors.append(color)

    async with open_system() as system:
        print(await system.service.lanes.processes("work", LanePolicy(max_concurrency=1)).run(state))
        (await system.spawn(in_process(child), await system.spawn(collect))).tell(Color.RED)
    if colors != [Color.RED]:
        sys.exit(repr(colors))

if __name__ == "__main__":
    sys.stdout.reconfigure(line_buffering=True)
    logging.basicConfig(format="%(request_id)s %(elapsed).2f %(message)s", level="ERROR")
    logging.root.handlers[0].addFilter(lambda record: vars(record).update(request_id="r1", elapsed=0.5) or True)
    logging.getLogger("private").setLevel("DEBUG")
    logging.getLogger("private").propagate = False
    os.chdir("..")
    os.environ["ADDED"] = "later"
    sys.path.append("/added")
    print(state())
    sys.path.append(pathlib.Path("/ignored"))
    sys.argv[-2:] = pathlib.Path(sys.argv[-2]), int(sys.argv[-1])
    trio.run(main)
"""


@pytest.mark.system
def test_actor_and_pool_worker_have_the_state_of_the_parents_interpreter(tmp_path):
    (tmp_path / "state.py").write_text(STATE)
    (tmp_path / "program.py").write_text(CHILDREN)
    arguments = ["--dry-run", "caf\udce9", "a/b", "7"]
    status, output, errors = run(tmp_path, "-O", "-X", "int_max_str_digits=700", tmp_path / "program.py", *arguments)
    assert (status, errors) == (0, "r1 0.50 is red: True\n")
    parent, worker, actor = map(ast.literal_eval, output.splitlines())
    assert parent == worker == actor
    assert (parent[0][1:], parent[2][:2]) == (arguments, (False, 700))


WARNING_CHILD = """
import warnings
import trio
from actors import open_system
from actors.node import in_process

async def child(inbox):
    warnings.warn("old", UserWarning)
    warnings.warn("noisy", FutureWarning)
    print(str(b"done"))
    async for _ in inbox:
        pass

async def main():
    async with open_system() as system:
        await system.spawn(in_process(child))

if __name__ == "__main__":
    trio.run(main)
"""


@pytest.mark.system
@pytest.mark.parametrize("fatal", ["-Werror", "-We::UserWarning", "-bb"])
def test_option_that_makes_warnings_fatal_does_not_crash_a_child(tmp_path, fatal):
    (tmp_path / "program.py").write_text(WARNING_CHILD)
    status, output, errors = run(tmp_path, fatal, "-Wignore::FutureWarning", "program.py")
    assert (status, output) == (0, "b'done'\n"), errors
    assert ("UserWarning: old" in errors, "noisy" in errors) == (True, False)
