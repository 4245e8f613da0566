"""Each everyday name has an example in its docstring, and every such example runs.

An example is the literal block after `Example::`. It may use `trio`, `attrs`, and the public names of `actors` and of
the package that exports it. One that awaits runs in Trio, with a running `system`.
"""

import ast
import importlib
import inspect
import re
import sys
import textwrap
import types

import attrs
import pytest
import trio

import actors
from actors.testing import open_test_system
from tests.project._inventory import exports
from tools.conformance import ROOT

EXAMPLE = re.compile(r"^Example::\n\n((?:(?: {4}.*)?(?:\n|\Z))+)", re.MULTILINE)
ROWS = re.findall(
    r"^\| [^|]+ \| `([\w.]+)` \| (`.*`) \|$", (ROOT / "docs/reference/index.md").read_text(), re.MULTILINE
)
EVERYDAY = [f"{package}.{name}" for package, names in ROWS for name in re.findall(r"\w+", names)]


def example_of(value):
    is_ours = getattr(value, "__module__", "").partition(".")[0] in ("actors", "leases", "lifecycle", "transport")
    found = EXAMPLE.search(inspect.cleandoc(value.__doc__ or "")) if is_ours else None
    return found and textwrap.dedent(found[1])


EXAMPLES = {example: name for name, value in reversed(exports().items()) if (example := example_of(value))}
EXAMPLES |= {
    example: f"{name}_{member}"
    for name, owner in exports().items()
    if inspect.isclass(owner)
    for member, value in vars(owner).items()
    if inspect.isfunction(value) and (example := example_of(value))
}


def test_every_everyday_name_has_an_example():
    assert len(EVERYDAY) > 40
    values = {name: exports()[name] for name in EVERYDAY}
    errors = {name for name, value in values.items() if inspect.isclass(value) and issubclass(value, BaseException)}
    assert [name for name, value in values.items() if name not in errors and not example_of(value)] == []


@pytest.mark.actor_system(unread_failures=ValueError)
@pytest.mark.parametrize(("example", "name"), EXAMPLES.items(), ids=EXAMPLES.values())
def test_example_runs(example, name, tmp_path, monkeypatch):
    assert "assert " in example, "an example shows its result with an assertion"
    monkeypatch.chdir(tmp_path)
    module = types.ModuleType("example")  # Message and entity classes are looked up by their module.
    monkeypatch.setitem(sys.modules, module.__name__, module)
    for package in actors, importlib.import_module(name.rpartition(".")[0]):
        vars(module).update({public: getattr(package, public) for public in package.__all__})
    vars(module).update(trio=trio, attrs=attrs)
    code = compile(example, f"<example of {name}>", "exec", ast.PyCF_ALLOW_TOP_LEVEL_AWAIT, dont_inherit=True)

    async def run_in_a_system():
        async with open_test_system() as module.system:
            await eval(code, vars(module))

    if code.co_flags & inspect.CO_COROUTINE:
        trio.run(run_in_a_system)
    else:
        exec(code, vars(module))
