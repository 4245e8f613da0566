"""A process pool runs the functions and classes of the main script."""

import pytest

from tests._subprocess import ROOT, collect, environment, start

pytestmark = pytest.mark.system

DEFINITIONS = """
import dataclasses, functools, multiprocessing, trio
from lifecycle import ContractViolation, LanePolicy, open_runtime

print("imported", flush=True)

@dataclasses.dataclass
class Box:
    size: int

    def area(self):
        return self.size**2

class TooSmall(Exception):
    pass

def grow(box, by=1):
    if box.size < 0:
        raise TooSmall(box)
    return Box(box.size + by)

async def call_each(*calls):
    async with open_runtime() as context:
        pool = context.lanes.processes("boxes", LanePolicy(max_concurrency=1, task_timeout=60))
        results = []
        for call in calls:
            try:
                results.append(await pool.run(*call))
            except (TooSmall, ContractViolation, ZeroDivisionError) as error:
                results.append(error)
        return results

def grow_in_a_pool(box):
    return trio.run(call_each, (grow, box))[0]
"""
GUARD = 'if __name__ == "__main__":\n'
USES_EVERYTHING = """
    calls = (grow, Box(1)), (functools.partial(grow, by=5), Box(1)), (Box(3).area,), (Box, 4), (grow_in_a_pool, Box(6))
    *results, error = trio.run(call_each, *calls, (grow, Box(-1)))
    assert results == [Box(2), Box(6), 9, Box(4), Box(7)], results
    assert type(error) is TooSmall and error.args == (Box(-1),), error
"""


@pytest.fixture
def run(tmp_path):
    def run(source, *command, file="script.py"):
        (tmp_path / "package").mkdir()
        (tmp_path / "package" / "__init__.py").write_text("NAME = 'package'")
        (tmp_path / file).write_text(source)
        env = environment() | {"PYTHONPATH": str(ROOT)}
        status, output, errors = collect(start(*(command or [file]), cwd=tmp_path, env=env, fork=False))
        assert (status, errors) == (0, "")
        return output

    return run


@pytest.mark.parametrize(
    ("file", "command"),
    [
        ("script.py", "script.py"),
        ("script.py", "-m script"),
        ("package/tool.py", "-m package.tool"),
        ("package/__main__.py", "-m package"),
        ("package/__main__.py", "package"),
    ],
)
def test_functions_classes_and_exceptions_of_the_script_go_both_ways(run, file, command):
    relative_import = "from . import NAME\n" if command.startswith("-m package") else ""
    output = run(relative_import + DEFINITIONS + GUARD + USES_EVERYTHING, *command.split(), file=file)
    assert output == "imported\n" * 3  # The program, its worker, and that worker's own.


def test_script_without_a_guard_runs_once_and_can_still_call_modules(run):
    output = run(DEFINITIONS + "print(*trio.run(call_each, (grow, Box(1)), (repr, Box(1)), (pow, 2, 3)), sep='\\n')")
    imported, function, argument, power = output.splitlines()
    assert (imported, power) == ("imported", "8")
    assert 'under `if __name__ == "__main__":`' in function
    assert argument == function


def test_call_outside_the_guard_starts_no_chain_of_workers(run):
    output = run(DEFINITIONS + "print(*trio.run(call_each, (grow, Box(1))), flush=True)\n" + GUARD + "    pass")
    assert output.count("imported") == 2
    assert 'under `if __name__ == "__main__":`' in output


def test_definition_under_the_guard_is_refused_with_advice(run):
    output = run(DEFINITIONS + GUARD + "    def late(): pass\n    print(*trio.run(call_each, (late,)))")
    assert "defines late only under its `__main__` guard" in output


def test_failed_import_fails_each_call_that_needs_the_script(run):
    main = "    print(*trio.run(call_each, (grow, Box(1)), (grow, Box(1)), (pow, 2, 3)))\nelse:\n    1 / 0"
    assert run(DEFINITIONS + GUARD + main).endswith("division by zero division by zero 8\n")


def test_program_without_a_file_is_refused_with_advice(run):
    output = run("", "-c", DEFINITIONS + GUARD + "    print(*trio.run(call_each, (grow, 1), (repr, Box(1))))")
    assert output.count("has no source file") == 2


LOADS_A_PICKLE = """
import pickle, sys, trio
from lifecycle import LanePolicy, open_runtime

class Model:
    pass

def train():
    return pickle.dumps(Model())

async def main():
    async with open_runtime() as context:
        return await context.lanes.processes("work", LanePolicy(max_concurrency=1, task_timeout=60)).run(train)

if __name__ == "__main__":
    assert "multiprocessing" not in sys.modules  # It would add the same name for the script.
    print(type(pickle.loads(trio.run(main))) is Model)
"""


def test_script_loads_what_a_worker_has_pickled(run):
    assert run(LOADS_A_PICKLE) == "True\n"


FORMATS_A_TRACEBACK = """
import traceback

def failing_line():
    try:
        1 / 0
    except ZeroDivisionError:
        return traceback.format_exc().splitlines()[2].strip()
"""


@pytest.mark.parametrize("command", ["script.py", "-m script"])
@pytest.mark.parametrize("top_level", ["", "failing_line()\n"], ids=["call", "import"])
def test_script_formats_a_traceback_without_a_warning(run, command, top_level):
    main = GUARD + "    print(*trio.run(call_each, (failing_line,)))"
    assert run(DEFINITIONS + FORMATS_A_TRACEBACK + top_level + main, *command.split()) == "imported\nimported\n1 / 0\n"


@pytest.mark.parametrize("top_level", ["", "warnings.simplefilter('error')\n"], ids=["option", "filter"])
def test_script_formats_a_traceback_after_its_cached_lines_are_gone(run, top_level):
    source = f"import linecache, warnings\n{top_level}def clear():\n    linecache.clearcache()\n"
    main = GUARD + "    print(*trio.run(call_each, (clear,), (failing_line,)))"
    assert run(DEFINITIONS + FORMATS_A_TRACEBACK + source + main) == "imported\nimported\nNone 1 / 0\n"


def test_script_keeps_the_name_under_which_a_worker_has_imported_it(run):
    source = "NAME = __name__\ndef has_same_name():\n    return NAME == __name__ == has_same_name.__module__\n"
    main = GUARD + "    print(*trio.run(call_each, (has_same_name,)))"
    assert run(DEFINITIONS + source + main) == "imported\nimported\nTrue\n"
