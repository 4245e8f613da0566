"""Generate API.md, an index of the public names that is readable without Sphinx: `python -m tools.api_index`."""

import ast
import re
import sys
from collections.abc import Iterator
from functools import cache
from importlib import import_module
from importlib.util import resolve_name
from itertools import pairwise
from pathlib import Path
from pkgutil import walk_packages
from typing import Final

ROOT: Final = Path(__file__).resolve().parents[1]
PAGE: Final = ROOT / "API.md"
PACKAGES: Final = ("actors", "leases", "lifecycle", "transport")
PROGRAMS: Final = ("actors.cli", "actors.demo", "actors.django.")
EVERYDAY_ROW: Final = re.compile(r"^(\| [^|]+ \| `([\w.]+)` \| )(`.*`)(?= \|$)", re.MULTILINE)
INTRODUCTION: Final = """\
# API index

<!-- Generated from the docstrings by `python -m tools.api_index`. Do not edit. -->

This page lists every public name, with each module's [everyday names](docs/reference/index.md) first. Each name links
to its source file, where the full docstring gives the arguments and errors. Python's `help()` shows the same text.

The [six components](docs/reference/actors.components.md) are the [lease keepalive](#actorskeepalive), the
[metadata writer](#actorsmetadata_io), the [tube owner](#actorstubes), the [producer and the consumer](#actorsmq), and
the [scheduled task](#actorsscheduled).
"""


@cache
def public_modules() -> tuple[str, ...]:
    """Return all public modules, top-level packages first."""
    inner = [
        module.name
        for package in PACKAGES
        for module in walk_packages(import_module(package).__path__, f"{package}.")
        if "._" not in module.name and not module.name.startswith(PROGRAMS)
    ]
    return (*PACKAGES, *inner)


def public_names(package: str) -> list[str]:
    """Return the names that a package exports, except those that only Tenure itself uses."""
    return [name for name in import_module(package).__all__ if not name.endswith("_")]


@cache
def everyday_names() -> tuple[str, ...]:
    """Return the qualified names in the manual's table of everyday names, in order."""
    rows = EVERYDAY_ROW.findall((ROOT / "docs/reference/index.md").read_text(encoding="utf-8"))
    return tuple(f"{package}.{name}" for _, package, names in rows for name in re.findall(r"\w+", names))


@cache
def _source(module: str) -> tuple[Path, ast.Module]:
    path = Path(*module.split("."))
    path = path / "__init__.py" if (ROOT / path).is_dir() else path.with_suffix(".py")
    return path, ast.parse((ROOT / path).read_text(encoding="utf-8"))


def _statements(body: list[ast.stmt]) -> Iterator[ast.stmt]:
    for node in body:
        yield from _statements(node.body + node.orelse) if isinstance(node, ast.If) else [node]


def _definition(module: str, name: str) -> tuple[Path, str]:
    """Return the file that defines a name, and its docstring.

    This follows the imports in the source, because a constant or a type alias records neither at run time.
    """
    path, tree = _source(module)
    for node, following in pairwise([*_statements(tree.body), None]):
        match node:
            case ast.ImportFrom():
                for alias in node.names:
                    if (alias.asname or alias.name) == name:
                        origin = resolve_name("." * node.level + (node.module or ""), ".".join(path.parent.parts))
                        return _definition(origin, alias.name)
            case ast.ClassDef() | ast.FunctionDef() | ast.AsyncFunctionDef() if node.name == name:
                if text := ast.get_docstring(node):  # An overload has none.
                    return path, text
            case (
                ast.Assign(targets=[ast.Name(id=target)])
                | ast.AnnAssign(target=ast.Name(id=target))
                | ast.TypeAlias(name=ast.Name(id=target))
            ) if target == name:
                if isinstance(node.value, ast.Name) and (original := _definition(module, node.value.id))[1]:
                    return original
                if isinstance(following, ast.Expr) and isinstance(following.value, ast.Constant):
                    return path, str(following.value.value)
                return path, f"`{ast.unparse(node.value or node)}`"
            case _:
                pass
    return path, ""


def defining_file(package: str, name: str) -> Path:
    """Return the source file of an exported name, relative to the repository."""
    return _definition(package, name)[0]


def _summary(docstring: str) -> str:
    return " ".join(docstring.partition("\n\n")[0].split())


def _section(package: str) -> Iterator[str]:
    module = import_module(package)
    yield f"## {package}\n\n{_summary(module.__doc__ or '')}\n"
    groups: dict[str, list[str]] = {"Everyday names": [], "Names": [], "Errors": []}
    for name in sorted(public_names(package), key=lambda name: (name.casefold(), name)):
        path, text = _definition(package, name)
        value = getattr(module, name)
        if f"{package}.{name}" in everyday_names():
            group = "Everyday names"
        else:
            group = "Errors" if isinstance(value, type) and issubclass(value, BaseException) else "Names"
        summary = _summary(text).replace("|", r"\|")
        groups[group].append(f"| [`{name}`]({path.as_posix()}) | {summary} |")
    for title, rows in groups.items():
        if rows:
            yield "\n".join([f"| {title} | Summary |", "|---|---|", *rows, ""])


def _documented_modules(stem: str = "index") -> Iterator[str]:
    """Yield the modules that a page of the reference names, and then those of the pages in its table of contents."""
    text = (ROOT / f"docs/reference/{stem}.md").read_text(encoding="utf-8")
    yield from re.findall(r"\[Names in `([\w.]+)`\]", text)
    for entry in re.findall(r"^[\w./]+$", text.partition("{toctree}")[2].partition("```")[0], re.MULTILINE):
        yield from _documented_modules(entry)


def page() -> str:
    """Render API.md."""
    components = _documented_modules("actors.components")  # The manual's front page lists this one.
    modules = dict.fromkeys([*_documented_modules(), *components, *sorted(public_modules())])
    contents = "".join(f"* [`{name}`](#{name.replace('.', '')})\n" for name in modules)
    return "\n".join([INTRODUCTION, contents, *(part for name in modules for part in _section(name))])


def main() -> int:
    PAGE.write_text(page(), encoding="utf-8")
    print(f"Wrote {PAGE.relative_to(ROOT)}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
