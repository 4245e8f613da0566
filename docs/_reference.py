"""Sphinx extension that generates the API reference from each package's `__all__`.

In the repository, the reference pages link to API.md. The build replaces each line that has such a link:

* "[Names in `PACKAGE`](...)" expands to the package's public names: the everyday ones, which `reference/index.md`
  lists, the advanced ones, by the folder or module prefix that defines them, and the errors.
* "[Other modules](...)" expands to all public modules that no page mentions.
* Any other line is removed.
"""

from __future__ import annotations

import inspect
import re
import types
from collections import defaultdict
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING, Any

from docutils import nodes
from sphinx.addnodes import pending_xref
from sphinx.domains.python import PyXRefRole
from sphinx.ext.napoleon import Config
from sphinx.ext.napoleon.docstring import GoogleDocstring
from sphinx.util.logging import getLogger

from lifecycle._util._error_classes import defining_module
from tools.api_index import EVERYDAY_ROW, aliases, everyday_names, public_modules

if TYPE_CHECKING:
    from collections.abc import Iterator

    from sphinx.application import Sphinx
    from sphinx.environment import BuildEnvironment

_log = getLogger(__name__)

NAME = re.compile(r"[A-Za-z_][\w.]*(\(\))?")
PLURAL = re.compile(r"(`[^`\n]+`)(\w?)")
FUNCTION = re.compile(r"<(?:built-in )?(?:function|class|method) '?(?:[\w.]+\.)?(\w+)'?[^>]*>")
# With `napoleon_use_param`, the text of "a, b: ..." would be repeated for each argument.
SECTIONS = Config(napoleon_use_ivar=True, napoleon_use_param=False)
PLACEHOLDER = re.compile(r"^\[Names in `([\w.]+)`\]\(\.\./\.\./API\.md#\w+\)$", re.MULTILINE)
ELSEWHERE = "[Other modules](../../API.md)"
REPOSITORY_ONLY = re.compile(r"^.*\]\(\.\./\.\./API\.md\).*$", re.MULTILINE)
REPOSITORY_LINK = re.compile(r"\[([^\]]+)\]\((?:\.\./)+(FORMATS\.md|benchmarks/README\.md)[^)]*\)")
"""A link to a page that is not part of the manual."""
PAGES = Path(__file__).parent / "reference"
MIN_NAMES_FOR_SECTIONS = 12
"""Packages with fewer names than this are not split into sections."""
MEMBERS = """\
:members:
:inherited-members: object, BaseException, Exception, Enum, dict, list, tuple, int, str, Actor, Request"""
"""Autodoc options. Members inherited from the listed classes are omitted."""


class Code(PyXRefRole):
    """Default role: renders single backticks as code, and links them if they name an object."""

    def run(self) -> tuple[list[nodes.Node], list[nodes.system_message]]:
        if NAME.fullmatch(self.text):
            self.name = "py:obj"
            return super().run()
        return [nodes.literal(self.rawtext, self.text, classes=["code"])], []


def setup(app: Sphinx) -> dict[str, Any]:
    for package in public_modules():
        for released, standard in aliases(package).items():
            # Otherwise Sphinx would document the class, and show it in signatures, under its released name.
            value = getattr(import_module(package), released)
            value.__name__ = value.__qualname__ = standard
    app.add_role("code-or-name", Code(innernodeclass=nodes.literal))
    app.connect("autodoc-process-docstring", _read_docstring)
    app.connect("autodoc-process-signature", _name_defaults)
    app.connect("source-read", _expand_placeholders)
    app.connect("autodoc-skip-member", _skip)
    app.connect("doctree-read", _disable_fuzzy_links)
    app.connect("missing-reference", _find)
    app.connect("env-check-consistency", _check)
    return {"parallel_read_safe": True, "parallel_write_safe": True}


def _expand_placeholders(app: Sphinx, page: str, source: list[str]) -> None:
    source[0] = REPOSITORY_LINK.sub(r"\1 (`\2` in the repository)", source[0])
    if not page.startswith("reference/"):
        return
    text = PLACEHOLDER.sub(lambda match: "\n".join(_sections(match[1], _level(match))), source[0])
    source[0] = text = REPOSITORY_ONLY.sub("", text.replace(ELSEWHERE, "\n".join(_elsewhere())))
    if page == "reference/index":  # Its source has no roles, so that it is readable without a build.
        source[0] = EVERYDAY_ROW.sub(
            lambda row: row[1] + re.sub(r"`(\w+)`", rf"{{py:obj}}`~{row[2]}.\1`", row[3]), text
        )


def _level(place: re.Match[str]) -> int:
    """Return the heading level for the sections that replace a placeholder."""
    return 3 if "\n## " in place.string[: place.start()] else 2


def _elsewhere() -> Iterator[str]:
    """Yield sections for the public modules that have no placeholder."""
    placed = {name for page in PAGES.glob("*.md") for name in PLACEHOLDER.findall(page.read_text())}
    for name in public_modules():
        if name not in placed:
            yield f"## {name}\n"
            yield from _sections(name, 3)


def _sections(package: str, level: int = 2) -> Iterator[str]:
    """Yield the Markdown sections of a package."""
    module = import_module(package)
    names = [name for name in module.__all__ if _is_documented_here(package, name, getattr(module, name))]
    if len(names) < MIN_NAMES_FOR_SECTIONS:
        yield from _section(package, names, "", level)
        return
    everyday, errors, released = [], [], []
    advanced: defaultdict[str, list[str]] = defaultdict(list)
    homes: defaultdict[str, set[str]] = defaultdict(set)
    for name in names:
        value = getattr(module, name)
        if name in aliases(package):
            released.append(name)
        elif isinstance(value, type) and issubclass(value, BaseException):
            errors.append(name)
        elif f"{package}.{name}" in everyday_names():
            everyday.append(name)
        else:
            home = _section_of(package, value)
            noun = home.partition("_")[0]
            advanced[noun].append(name)
            homes[noun].add(home)
    yield from _section(package, everyday, "Everyday names", level)
    if advanced:
        yield f"{'#' * level} Advanced names\n"
    for noun in sorted(advanced, key=lambda noun: (noun == "types", noun)):
        title = homes[noun].pop() if len(homes[noun]) == 1 else noun
        yield from _section(package, advanced[noun], title.replace("_", " ").capitalize(), level + 1)
    yield from _section(package, errors, "Errors", level)
    yield from _section(package, released, "Other names for the same objects", level)


def _section(package: str, names: list[str], title: str, level: int) -> Iterator[str]:
    """Yield one section, unless it has no names."""
    if not names:
        return
    if title:
        yield f"{'#' * level} {title}\n"
    yield "```{eval-rst}"
    names = sorted(names, key=str.casefold)
    if len(names) > 1:
        yield ", ".join(f":py:obj:`{name} <{package}.{name}>`" for name in names) + "\n"
    for name in names:
        yield from _entry(package, name, getattr(import_module(package), name))
    yield "```\n"


def _is_documented_here(package: str, name: str, value: object) -> bool:
    """Return False if the parent package also exports this object, and therefore documents it."""
    above = package.rpartition(".")[0]
    return not above or getattr(import_module(above), name, None) is not value


def _section_of(package: str, value: object) -> str:
    """Return the section for an object: its private folder or module, without the underscore."""
    home = getattr(value, "__module__", "") if inspect.isclass(value) or inspect.isroutine(value) else ""
    if not home.startswith(f"{package}."):
        package = package.partition(".")[0]  # it may come from a folder that several components share
    if not home.startswith(f"{package}."):
        return "types_and_constants"
    return home.removeprefix(f"{package}.").lstrip("_").partition(".")[0]


def _entry(package: str, name: str, value: object) -> Iterator[str]:
    if standard := aliases(package).get(name):
        yield f".. py:data:: {package}.{name}\n\n   The same as `{package}.{standard}`."
    elif inspect.isclass(value) and not isinstance(value, types.GenericAlias):
        kind = "autoexception" if issubclass(value, BaseException) else "autoclass"
        for base in value.__mro__:  # Autodoc reads the docstrings of attributes from the source of `__module__`.
            if defining_module(base) != base.__module__:
                base.__module__ = defining_module(base)
        yield f".. {kind}:: {package}.{name}"
        yield from (f"   {line}" for line in MEMBERS.splitlines())
    else:
        yield f".. {'autofunction' if inspect.isroutine(value) else 'autodata'}:: {package}.{name}"
        if not inspect.isroutine(value):
            yield "   :no-value:"
    yield ""


def _read_docstring(app: Sphinx, what: str, name: str, obj: object, options: object, lines: list[str]) -> None:
    """Convert Google-style sections to reStructuredText, and escape plurals such as "`Ref`s"."""
    if what in ("class", "exception", "function", "method"):
        lines[:] = GoogleDocstring(lines, SECTIONS, app, what, name, obj, options).lines()
    lines[:] = [PLURAL.sub(lambda match: "\\ ".join(filter(None, match.groups())), line) for line in lines]


def _name_defaults(
    app: Sphinx, what: str, name: str, obj: object, options: object, arguments: str | None, returns: str | None
) -> tuple[str | None, str | None]:
    """Replace defaults such as `<function current_time>`, which Sphinx cannot parse, and attrs' `NOTHING`."""
    return (None if arguments is None else FUNCTION.sub(r"\1", arguments).replace("= NOTHING", "= ...")), returns


def _skip(app: Sphinx, what: str, name: str, obj: object, skip: bool, options: object) -> bool | None:
    """Skip names with a trailing underscore, which are internal to the framework."""
    return True if name.endswith("_") and not name.startswith("__") else None


def _disable_fuzzy_links(app: Sphinx, doctree: nodes.document) -> None:
    """Drop false `refspecific` flags. Sphinx only tests their presence, and would link `bytes` to an attribute."""
    for node in doctree.findall(pending_xref):
        if not node.get("refspecific"):
            node.attributes.pop("refspecific", None)


def _find(app: Sphinx, env: BuildEnvironment, node: pending_xref, content: nodes.Element) -> nodes.Element | None:
    """Resolve an unqualified name, such as `Budget`, to the package that exports it."""
    if node.get("refdomain") != "py":
        return None
    target = str(node.get("reftarget", "")).partition("[")[0].strip("()")
    python = env.domains["py"]
    for place in (f"{module}.{target}" for module in public_modules()):
        if place in python.objects:
            return python.resolve_xref(env, node["refdoc"], app.builder, "obj", place, node, content)
    return None


def _check(app: Sphinx, env: BuildEnvironment) -> None:
    """Warn about public names that the reference omits."""
    documented = env.domains["py"].objects
    for package in public_modules():
        module = import_module(package)
        for name in module.__all__:
            if _is_documented_here(package, name, getattr(module, name)) and f"{package}.{name}" not in documented:
                _log.warning("%s.%s is missing from the API reference", package, name)
