"""The rules for imports that Ruff cannot check, and what lazy imports must not cost. See CONTRIBUTING.md."""

import ast
import re
import subprocess
import sys
from functools import cache

import pytest

from tests._subprocess import ROOT, environment

SOURCES = ("actors", "leases", "lifecycle", "transport", "_tenure")
OTHER_CODE = ("tests", "examples", "benchmarks", "tools", "docs")

PLUGIN = "_tenure/pytest_plugin.py"
"""pytest reads every name of a plugin, so it cannot import lazily."""

DIFFERS_FOR_CHECKERS = {"actors/django/_api.py", "actors/testing/_probe.py"}
"""They import names that do not exist at run time, or that come from another package then."""

TESTS_OF_OLD_SPELLINGS = {
    "tests/actors/annotations/test_rules.py",
    "tests/actors/annotations/test_stored_models.py",
    "tests/actors/app/test_unkept_results.py",
    "tests/actors/node/_pickled_actors.py",
    "tests/transport/wire/test_type_check.py",
}
"""Applications still write the future import and `TYPE_CHECKING`, and these check that Tenure reads them."""

EXTRAS = (
    "anyio", "asgiref", "coredis", "cronsim", "cyclopts", "django", "etcd3", "hypothesis", "numpy", "opentelemetry",
    "prometheus_client", "psycopg", "pydantic", "pydantic_core", "pytest", "requests", "rich",
    "structlog", "time_machine",
)  # fmt: skip

WITHOUT_EXTRAS = f"import sys; sys.modules.update(dict.fromkeys({EXTRAS!r}))\n"


def modules_with(text, folders):
    """Yield the path and the syntax tree of each file that contains `text`."""
    for folder in folders:
        for path in sorted((ROOT / folder).rglob("*.py")):
            if text in (source := read(path)):
                yield str(path.relative_to(ROOT)), ast.parse(source)


@cache
def read(path):
    return path.read_text(encoding="utf-8")


def run(program, *arguments, folder=ROOT):
    """Run a program in a new interpreter, and return its output."""
    command = (sys.executable, "-c", program, *arguments)
    done = subprocess.run(command, cwd=folder, env=environment(), capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stderr
    return done.stdout


def has_future_import(tree):
    return any(isinstance(node, ast.ImportFrom) and node.module == "__future__" for node in tree.body)


def has_lazy_field(tree):
    imports = [node for node in tree.body if getattr(node, "is_lazy", False)]
    lazy = {(alias.asname or alias.name).partition(".")[0] for node in imports for alias in node.names}
    classes = [node for node in ast.walk(tree) if isinstance(node, ast.ClassDef)]
    body = [node for cls in classes for node in cls.body]
    body += [node for branch in body if isinstance(branch, ast.If) for node in branch.body + branch.orelse]
    fields = [node.annotation for node in body if isinstance(node, ast.AnnAssign)]
    return any(isinstance(node, ast.Name) and node.id in lazy for field in fields for node in ast.walk(field))


@pytest.mark.consistency
def test_the_future_import_only_protects_lazy_imports_in_fields():
    found = modules_with("from __future__", SOURCES)
    assert [path for path, tree in found if has_future_import(tree) and not has_lazy_field(tree)] == [PLUGIN]


@pytest.mark.consistency
def test_tests_and_examples_have_the_annotations_of_a_users_program():
    found = {path for path, tree in modules_with("from __future__", OTHER_CODE) if has_future_import(tree)}
    assert found - TESTS_OF_OLD_SPELLINGS == set()


@pytest.mark.consistency
def test_nothing_is_imported_only_for_type_checkers():
    found = {
        path
        for path, tree in modules_with("TYPE_CHECKING:", SOURCES + OTHER_CODE)
        for block in ast.walk(tree)
        if isinstance(block, ast.If) and ast.unparse(block.test) in ("TYPE_CHECKING", "typing.TYPE_CHECKING")
        if any(isinstance(node, ast.Import | ast.ImportFrom) for node in block.body)
    }
    assert found - TESTS_OF_OLD_SPELLINGS == {PLUGIN, *DIFFERS_FOR_CHECKERS}


RESOLVE_ALL = """
import importlib, pkgutil, sys, django, django.conf
django.conf.settings.configure(INSTALLED_APPS=["actors.django"], DATABASES={}, TASKS={})
django.setup()
for package in map(importlib.import_module, sys.argv[1:]):
    names = [each.name for each in pkgutil.walk_packages(package.__path__, f"{package.__name__}.")]
    for module in [package, *(importlib.import_module(name) for name in names if not name.endswith("__main__"))]:
        for name in list(vars(module)):
            getattr(module, name)
"""


@pytest.mark.system
def test_every_lazy_import_resolves():
    assert run(RESOLVE_ALL, *SOURCES) == ""


SIGNATURES = """
import importlib, inspect, sys, typing

def callables(package):
    module = importlib.import_module(package)
    for name in module.__all__:
        value = getattr(module, name)
        if inspect.isroutine(value):
            yield name, value
        elif inspect.isclass(value):
            yield name, value
            for member in dir(value):
                found = inspect.getattr_static(value, member, None)
                found = found.fget if isinstance(found, property) else getattr(found, "__func__", found)
                found = getattr(found, "func", found)  # of a cached property
                is_public = not member.startswith("_") or member.endswith("__")
                if is_public and inspect.isfunction(found) and found.__module__.partition(".")[0] in SOURCES:
                    yield f"{name}.{member}", found

count = 0
for package in sys.argv[1:]:
    for name, value in callables(package):
        count += 1
        try:
            typing.get_type_hints(value)
            # Python knows no signature for a class that inherits the constructor of a built-in, such as an exception.
            if not inspect.isclass(value) or inspect.isfunction(value.__init__):
                inspect.signature(value)
        except Exception as error:
            print(f"{package}.{name}: {error!r}")
assert count > 1000, count
"""


def public_packages():
    return [line[3:] for line in read(ROOT / "API.md").splitlines() if line.startswith("## ")]


def test_every_public_callable_has_a_signature_and_type_hints():
    assert run(f"SOURCES = {SOURCES}" + SIGNATURES, *public_packages()) == ""


def test_signatures_and_type_hints_need_no_extra():
    """Except where the code exists for an extra: two modules, and the methods that return Prometheus's objects."""
    packages = [name for name in public_packages() if name not in ("actors.django", "actors.tracing")]
    failures = run(f"{WITHOUT_EXTRAS}SOURCES = {SOURCES}" + SIGNATURES, *packages).splitlines()
    assert [line for line in failures if not re.search(r"Metrics\.(collect|describe): .*prometheus", line)] == []


FROZEN = """
import datetime, sys, freezegun
exec(sys.argv[1])
for _ in range(3):  # Each scan would find the modules that the previous one has loaded.
    before = set(sys.modules)
    with freezegun.freeze_time("2020-01-01"):
        print(*(set(sys.modules) - before))
"""


@pytest.mark.parametrize(
    "statement",
    [
        "from actors.app import App",
        "from actors.mq import open_channels",
        "from actors.metadata_io import open_state_file",
        "from lifecycle import RuntimeMetrics",
    ],
)
def test_freezegun_imports_nothing_that_would_keep_its_datetime(statement):
    assert set(run(FROZEN, statement).split()) & {"transport.wire", *EXTRAS} == set()


ACTOR = """
import actors

class Counter(actors.Actor):
    @actors.method
    def get(self) -> int:
        return 1

async def main(system):
    counter = await system.spawn(Counter)
    await counter.ask(Counter.get())

actors.run(main)
"""

ENQUEUE = """
from actors.app import App

app = App("shop", store="sqlite:shop.db")

@app.job
def work(number: int) -> None: ...

work.enqueue_sync(1)
"""

TUBES_HELP = """
from _tenure.script import main

sys.argv = ["tenure", "tubes", "--help"]
main()
"""


@pytest.mark.parametrize(
    ("program", "limit", "unneeded"),
    [
        (ACTOR, 175, {"leases", "transport", "asyncio", *EXTRAS}),
        (ENQUEUE, 250, {"actors.mq", "actors.node", "actors.page", "asyncio", *EXTRAS}),
        (TUBES_HELP, 25, {"trio", "attrs", "typing", "leases", "transport", *EXTRAS}),
    ],
    ids=["actor", "enqueue", "tubes-help"],
)
def test_a_program_loads_only_what_it_needs(tmp_path, program, limit, unneeded):
    """One field of an attrs class that resolves a lazy import can load hundreds of modules."""
    listing = "import atexit, sys; atexit.register(lambda: print('\\n', *sys.modules))\n"
    loaded = set(run(listing + program, folder=tmp_path).splitlines()[-1].split())
    assert loaded & unneeded == set()
    assert len([name for name in loaded if name.partition(".")[0] in SOURCES]) <= limit
