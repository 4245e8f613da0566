"""One module reads annotations. Ruff bans the functions that do so elsewhere, but cannot ban an attribute."""

import ast

import pytest

from tests._subprocess import ROOT

from ._inventory import PACKAGES

NAMES = {"__annotations__", "__annotate__", "__annotate_func__", "__annotations_cache__"}
ALLOWED = {
    "lifecycle/_util/_annotation_reader.py",
    # These touch only the annotations that Tenure has written itself.
    "actors/_model/core/_methods/_message_class.py",
    "actors/cli/_commands/_completion.py",
    "lifecycle/_util/_error_classes.py",
}


def names_in(source):
    for node in ast.walk(ast.parse(source)):
        yield node.attr if isinstance(node, ast.Attribute) else node.value if isinstance(node, ast.Constant) else None


@pytest.mark.consistency
def test_only_one_module_reads_annotations():
    sources = {path: path.read_text() for package in (*PACKAGES, "_tenure") for path in (ROOT / package).rglob("*.py")}
    readers = [path for path, text in sources.items() if "__annotat" in text and not NAMES.isdisjoint(names_in(text))]
    assert {path.relative_to(ROOT).as_posix() for path in readers} == ALLOWED
