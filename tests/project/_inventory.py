"""List the modules, exports, classes and commands of Tenure."""

import ast
import contextlib
import importlib
import inspect
import io
import pkgutil
import re
from functools import cache
from pathlib import Path

from actors.cli import main

PACKAGES = ("actors", "leases", "lifecycle", "transport")


@cache
def modules():
    """Import and return every module of the distribution."""
    found = [importlib.import_module(name) for name in PACKAGES]
    inner = [info.name for root in found for info in pkgutil.walk_packages(root.__path__, f"{root.__name__}.")]
    return found + [importlib.import_module(name) for name in inner if not name.endswith("__main__")]


@cache
def exports():
    public = [module for module in modules() if "._" not in module.__name__]
    return {f"{module.__name__}.{name}": getattr(module, name) for module in public for name in module.__all__}


def is_ours(cls):
    return cls.__module__.partition(".")[0] in PACKAGES


@cache
def classes():
    return {
        value for module in modules() for value in vars(module).values() if inspect.isclass(value) and is_ours(value)
    }


def syntax_nodes(pattern=""):
    """Yield the syntax nodes of the modules whose source matches `pattern`."""
    for module in modules():
        source = Path(module.__file__).read_text(encoding="utf-8")
        if re.search(pattern, source):
            yield from ast.walk(ast.parse(source))


def cli_flags(*command):
    """Return the flags of a command and its subcommands, as listed by `--help`."""
    with contextlib.redirect_stdout(io.StringIO()) as output:
        assert main([*command, "--help"]) == 0
    text = output.getvalue()
    options = " ".join(re.findall(r"^ {1,6}(-.*?)(?:  |$)", text, re.MULTILINE))
    found = {" ".join(("tenure", *command)): sorted(set(re.findall(r"(?<![\w-])--?\w[\w-]*", options)))}
    section = text.partition("\nCommands")[2].partition("\n\n")[0]
    for name in re.findall(r"^  ([a-z][\w-]*)", section, re.MULTILINE):
        found |= cli_flags(*command, name)
    return found
